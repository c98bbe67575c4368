//! The client side of the protocol: sends an operation to a node as a message and interprets the response. Error codes
//! follow Maelstrom's `doc/protocol.md`.

use super::ClusterState;
use super::abbreviation::abbreviate;
use super::message_router::{NodeResponse, OutgoingEnvelope, PendingRequest};
use super::node_program::NodeProtocol;
use super::output_parser::Envelope;
use super::workload_trait::{ClientInvocation, NodeWorkload, RequestExchange, ResponseError};
use schism_run::systems::client_protocol::ClientReply;
use schism_run::systems::{AttemptResult, OperationAttempt};
use schism_sim::host::{SimStateAccess, lock};
use schism_trace::kv::Response;
use schism_trace::{HostId, MessageKind};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// The error codes that guarantee that the operation did not and will not take effect.
const DEFINITE_ERROR_CODES: [u64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];
/// The definite errors after which a retry, possibly at another node, may succeed.
const RETRYABLE_ERROR_CODES: [u64; 4] = [1, 11, 14, 30];

/// Sends the client requests of a run and records their responses.
pub(crate) struct RequestTracker {
    workload: Arc<dyn NodeWorkload>,
    state: Mutex<TrackerState>,
}

#[derive(Default)]
struct TrackerState {
    /// The last message ID used by each client.
    last_msg_ids: BTreeMap<u32, u64>,
    /// Requests and responses by operation ID.
    exchanges: BTreeMap<u32, RequestExchange>,
}

impl RequestTracker {
    /// Creates a tracker with no requests.
    pub(crate) fn new(workload: Arc<dyn NodeWorkload>) -> RequestTracker {
        RequestTracker {
            workload,
            state: Mutex::default(),
        }
    }

    /// Returns the workload that generates the requests.
    pub(crate) fn workload(&self) -> &dyn NodeWorkload {
        &*self.workload
    }

    /// Returns `true` if a client has attempted an operation.
    pub(crate) fn has_started(&self) -> bool {
        !lock(&self.state).exchanges.is_empty()
    }

    /// Returns `true` if the operation is safe to execute twice.
    pub(crate) fn is_idempotent(&self, operation: u32) -> bool {
        lock(&self.state)
            .exchanges
            .get(&operation)
            .is_some_and(|exchange| self.workload.is_idempotent(&exchange.request))
    }

    /// Returns the requests and responses so far, by operation ID in the history.
    pub(crate) fn exchanges(&self) -> BTreeMap<u32, RequestExchange> {
        lock(&self.state).exchanges.clone()
    }

    /// Sends one request to a node and waits for the response until the attempt times out.
    pub(crate) async fn attempt(&self, cluster: &ClusterState, attempt: OperationAttempt<'_>) -> AttemptResult {
        let sim_state = attempt.client.sim_state();
        let client = attempt.client.id();
        let node = attempt.node;
        let invocation = ClientInvocation {
            client: attempt.client_id,
            operation: attempt.operation,
            op: attempt.command.op,
        };
        let (msg_id, body) = self.register_attempt(invocation);

        let network = sim_state.network();
        if sim_state.is_down(node) && network.is_link_open(client, node) && network.is_link_open(node, client) {
            // No process is listening, so the connection is refused.
            tokio::time::sleep(network.round_trip_latency(client, node).min(attempt.timeout)).await;
            return ClientReply::Refused { hint: None }.into();
        }

        let request = request_envelope(cluster, &attempt, msg_id, body);
        let request_type = request.header.kind.clone();
        let response_rx = send_request(cluster, &attempt, msg_id, request);
        let Ok(Ok(response)) = tokio::time::timeout(attempt.timeout, response_rx).await else {
            return ClientReply::Unknown.into();
        };

        match self.interpret_response(invocation, response.responder, &response.envelope) {
            Ok(outcome) => outcome.into_result(cluster, &response),
            Err(reason) => {
                let message = format!(
                    "`{}` responded to {}'s `{request_type}` with a message that {reason}: `{}`",
                    cluster.program.argv.join(" "),
                    response.envelope.dest,
                    abbreviate(response.envelope.body.get())
                );
                sim_state.report_program_panic(response.responder, message);
                ClientReply::Unknown.into()
            }
        }
    }

    /// Registers an attempt and returns a fresh message ID and the request body. All attempts at an operation use the
    /// same body.
    fn register_attempt(&self, invocation: ClientInvocation) -> (u64, Value) {
        let mut state = lock(&self.state);
        let msg_id = state.last_msg_ids.entry(invocation.client).or_default();
        *msg_id += 1;
        let msg_id = *msg_id;

        let exchange = state.exchanges.entry(invocation.operation);
        let exchange = exchange.or_insert_with(|| RequestExchange {
            request: self.workload.request(invocation),
            outcome: None,
            response: None,
        });
        (msg_id, exchange.request.clone())
    }

    /// Interprets a response and stores its outcome with the operation, or returns the reason why it is invalid.
    fn interpret_response(
        &self,
        invocation: ClientInvocation,
        responder: HostId,
        envelope: &Envelope,
    ) -> Result<AttemptOutcome, ResponseError> {
        let kind = envelope.header.kind.as_str();
        let text = envelope.body.get();
        let body: Value = serde_json::from_str(text).map_err(|error| ResponseError::Json(error.to_string()))?;
        let mut state = lock(&self.state);
        let exchange = state
            .exchanges
            .get_mut(&invocation.operation)
            .ok_or(ResponseError::UnknownRequest)?;

        if kind == "error" {
            // Maelstrom's Go library omits code 0, a timeout.
            let code = body["code"].as_u64().unwrap_or(0);

            // To the workload, some errors complete the operation, such as the read of a missing key.
            exchange.outcome = self.workload.parse_error(invocation, code, &body)?;
            return Ok(match exchange.outcome {
                Some(response) => AttemptOutcome::Completed(response),
                None => classify_error(code, &body),
            });
        }

        let request_type = exchange.request_type();
        if kind.strip_suffix("_ok") != Some(request_type) {
            return Err(ResponseError::WrongType {
                request_type: request_type.to_owned(),
            });
        }

        let response = self.workload.parse_response(invocation, &exchange.request, &body)?;
        exchange.outcome = Some(response);
        exchange.response = Some((responder, text.into()));
        Ok(AttemptOutcome::Completed(response))
    }
}

fn request_envelope(cluster: &ClusterState, attempt: &OperationAttempt, msg_id: u64, mut body: Value) -> Envelope {
    body["msg_id"] = msg_id.into();
    // Maelstrom has no such field, and a strict parser would reject it.
    if cluster.program.protocol == NodeProtocol::Lockstep {
        body["op"] = attempt.operation.into();
    }

    let client = format!("c{}", attempt.client_id);
    Envelope::new(client, cluster.router.node_name(attempt.node), &body)
}

/// Returns the outcome of an attempt whose error response, `body`, does not complete the operation.
fn classify_error(code: u64, body: &Value) -> AttemptOutcome {
    if RETRYABLE_ERROR_CODES.contains(&code) {
        let leader_hint = body["leader"].as_str().map(str::to_owned);
        AttemptOutcome::Retry(leader_hint)
    } else if DEFINITE_ERROR_CODES.contains(&code) {
        AttemptOutcome::Failed
    } else {
        AttemptOutcome::Indeterminate
    }
}

/// Sends the request of an attempt, and returns the channel on which its response arrives.
fn send_request(
    cluster: &ClusterState,
    attempt: &OperationAttempt,
    msg_id: u64,
    envelope: Envelope,
) -> oneshot::Receiver<NodeResponse> {
    let client = attempt.client;
    let (response_tx, response_rx) = oneshot::channel();
    let pending = PendingRequest {
        attempt: attempt.id(),
        client: client.id(),
        request_id: attempt.command.request_id,
        key: attempt.command.op.key(),
        response_tx: Some(response_tx),
    };
    cluster.router.register_request(&envelope.src, msg_id, pending);

    let outgoing = OutgoingEnvelope {
        envelope,
        class: MessageKind::Request,
        cause: None,
        attempt_number: Some(attempt.id().to_message_number()),
        // Only nodes have terms.
        term: 0,
    };
    cluster
        .router
        .send(client.sim_state(), client.id(), attempt.node, outgoing);
    response_rx
}

/// The outcome of an attempt, as indicated by the node's response.
#[derive(Debug, PartialEq)]
enum AttemptOutcome {
    /// The operation completed with this response.
    Completed(Response),
    /// The operation did not take effect, but a retry may succeed. Carries an optional leader hint.
    Retry(Option<String>),
    /// The operation definitely failed and must not be retried.
    Failed,
    /// The operation may have taken effect, or may do so later.
    Indeterminate,
}

impl AttemptOutcome {
    fn into_result(self, cluster: &ClusterState, response: &NodeResponse) -> AttemptResult {
        match self {
            AttemptOutcome::Completed(outcome) => AttemptResult {
                reply: ClientReply::Ok {
                    outcome,
                    acknowledged_by: response.responder,
                    term: response.term,
                },
                hash: schism_trace::rng::hash_bytes(0, response.envelope.body.get().as_bytes()),
            },
            AttemptOutcome::Retry(leader) => {
                let hint = leader.and_then(|name| cluster.router.node_by_name(&name));
                ClientReply::Refused { hint }.into()
            }
            AttemptOutcome::Failed => ClientReply::Failed.into(),
            AttemptOutcome::Indeterminate => ClientReply::Unknown.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::lin_kv_workload::LinKvWorkload;
    use super::*;
    use schism_trace::kv::{Key, Op};

    #[test]
    fn error_codes_are_classified_as_in_maelstrom() {
        let requests = RequestTracker::new(Arc::new(LinKvWorkload));
        let invocation = ClientInvocation {
            client: 1,
            operation: 5,
            op: Op::Put { key: Key(3), value: 1 },
        };
        let (msg_id, _) = requests.register_attempt(invocation);
        assert_eq!(msg_id, 1);

        let responder = HostId(1);
        let parse_reply = |body: &str| {
            let envelope = Envelope::new("n1", "c1", &serde_json::from_str(body).unwrap());
            requests.interpret_response(invocation, responder, &envelope)
        };
        let error = |code: u64| parse_reply(&format!(r#"{{"type":"error","code":{code}}}"#)).unwrap();

        let definite_failures = [10, 12, 20, 21, 22];
        for code in definite_failures {
            assert_eq!(error(code), AttemptOutcome::Failed, "{code}");
        }
        let retryable_failures = [1, 11, 14, 30];
        for code in retryable_failures {
            assert_eq!(error(code), AttemptOutcome::Retry(None), "{code}");
        }
        let timeout_crash_and_custom = [0, 13, 1000];
        for code in timeout_crash_and_custom {
            assert_eq!(error(code), AttemptOutcome::Indeterminate, "{code}");
        }

        let hint = parse_reply(r#"{"type":"error","code":11,"leader":"n2"}"#).unwrap();
        assert_eq!(hint, AttemptOutcome::Retry(Some("n2".to_owned())));

        let without_code = parse_reply(r#"{"type":"error","text":"no"}"#);
        assert_eq!(without_code, Ok(AttemptOutcome::Indeterminate));

        let wrong_type = parse_reply(r#"{"type":"read_ok","value":1}"#).unwrap_err();
        assert!(wrong_type.to_string().contains("neither `write_ok` nor `error`"));

        assert_eq!(
            parse_reply(r#"{"type":"write_ok"}"#),
            Ok(AttemptOutcome::Completed(Response::Done))
        );
        assert_eq!(
            requests.exchanges()[&invocation.operation].response,
            Some((responder, r#"{"type":"write_ok"}"#.into()))
        );
    }
}
