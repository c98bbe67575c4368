//! The client side of the protocol: sends an operation to a node as a message and interprets the response. Error codes
//! follow Maelstrom's `doc/protocol.md`.

use super::SharedState;
use super::abbreviation::abbreviate;
use super::call_messages::CallMessages;
use super::lin_kv_messages;
use super::message_router::{NodeResponse, OutgoingEnvelope, PendingRequest};
use super::node_program::NodeProtocol;
use super::output_parser::Envelope;
use super::response_error::ResponseError;
use schism_checks::history::{Call, Reply};
use schism_checks::workload::Workload;
use schism_run::KeyValueWorkload;
use schism_run::systems::client_protocol::ClientReply;
use schism_run::systems::{AttemptResult, OperationAttempt};
use schism_sim::host::{SimStateAccess, lock};
use schism_trace::MessageKind;
use schism_trace::kv::{Op, Response};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Mutex;
use tokio::sync::oneshot;

/// The error codes that guarantee that the operation did not and will not take effect.
const DEFINITE_ERROR_CODES: [u64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];
/// The definite errors after which a retry, possibly at another node, may succeed.
const RETRYABLE_ERROR_CODES: [u64; 4] = [1, 11, 14, 30];

/// Sends the client requests of a run and interprets their responses.
pub(crate) struct RequestTracker {
    /// The messages of the service, or `None` for `lin-kv`.
    messages: Option<CallMessages>,
    /// The last message ID used by each client.
    last_msg_ids: Mutex<BTreeMap<u32, u64>>,
}

/// A request, in the terms of its service.
#[derive(Clone, Copy)]
enum Request<'a> {
    KeyValue(Op),
    Call(&'a Call, &'a CallMessages),
}

impl RequestTracker {
    /// Creates a tracker with no requests.
    pub(crate) fn new(messages: Option<CallMessages>) -> RequestTracker {
        RequestTracker {
            messages,
            last_msg_ids: Mutex::default(),
        }
    }

    /// Returns the workload that generates the requests.
    pub(crate) fn workload(&self) -> &dyn Workload {
        match &self.messages {
            Some(messages) => &*messages.workload,
            None => &KeyValueWorkload,
        }
    }

    /// Returns `true` if a client has attempted an operation.
    pub(crate) fn has_started(&self) -> bool {
        !lock(&self.last_msg_ids).is_empty()
    }

    /// Sends one request to a node and waits for the response until the attempt times out.
    pub(crate) async fn attempt(&self, cluster: &SharedState, attempt: OperationAttempt<'_>) -> AttemptResult {
        let sim_state = attempt.client.sim_state();
        let client = attempt.client.id();
        let node = attempt.node;
        let msg_id = self.next_msg_id(attempt.client_id);
        let request = match attempt.call.zip(self.messages.as_ref()) {
            Some((call, messages)) => Request::Call(call, messages),
            None => Request::KeyValue(attempt.command.op),
        };

        let network = sim_state.network();
        if sim_state.is_down(node) && network.is_link_open(client, node) && network.is_link_open(node, client) {
            // No process is listening, so the connection is refused.
            tokio::time::sleep(network.round_trip_latency(client, node).min(attempt.timeout)).await;
            return ClientReply::Refused { hint: None }.into();
        }

        let envelope = request_envelope(cluster, &attempt, msg_id, request.encode());
        let request_type = envelope.header.kind.clone();
        let response_rx = send_request(cluster, &attempt, msg_id, envelope);
        let Ok(Ok(response)) = tokio::time::timeout(attempt.timeout, response_rx).await else {
            return ClientReply::Unknown.into();
        };

        match request.interpret_response(&request_type, &response.envelope) {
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

    fn next_msg_id(&self, client: u32) -> u64 {
        let mut last_msg_ids = lock(&self.last_msg_ids);
        let msg_id = last_msg_ids.entry(client).or_default();
        *msg_id += 1;
        *msg_id
    }
}

impl Request<'_> {
    fn encode(self) -> Value {
        match self {
            Request::KeyValue(op) => lin_kv_messages::encode(op),
            Request::Call(call, messages) => messages.encode(call),
        }
    }

    /// Interprets the response to this request, which has `request_type`, or returns the reason why it is invalid.
    fn interpret_response(self, request_type: &str, envelope: &Envelope) -> Result<AttemptOutcome, ResponseError> {
        let kind = envelope.header.kind.as_str();
        let text = envelope.body.get();
        let body: Value = serde_json::from_str(text).map_err(|error| ResponseError::Json(error.to_string()))?;

        if kind == "error" {
            // Maelstrom's Go library omits code 0, a timeout.
            let code = body["code"].as_u64().unwrap_or(0);

            // In `lin-kv`, some errors complete the operation, such as the read of a missing key.
            if let Request::KeyValue(op) = self
                && let Some(response) = lin_kv_messages::decode_error(op, code, &body)?
            {
                return Ok(AttemptOutcome::Completed(response));
            }
            return Ok(classify_error(code, &body));
        }

        if kind.strip_suffix("_ok") != Some(request_type) {
            return Err(ResponseError::WrongType {
                request_type: request_type.to_owned(),
            });
        }
        match self {
            Request::KeyValue(op) => lin_kv_messages::decode(op, &body).map(AttemptOutcome::Completed),
            Request::Call(call, messages) => messages.decode(call, text).map(AttemptOutcome::Replied),
        }
    }
}

fn request_envelope(cluster: &SharedState, attempt: &OperationAttempt, msg_id: u64, mut body: Value) -> Envelope {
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
    cluster: &SharedState,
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
    /// The operation of a key-value store completed with this response.
    Completed(Response),
    /// The call of another service completed with this response.
    Replied(Reply),
    /// The operation did not take effect, but a retry may succeed. Carries an optional leader hint.
    Retry(Option<String>),
    /// The operation definitely failed and must not be retried.
    Failed,
    /// The operation may have taken effect, or may do so later.
    Indeterminate,
}

impl AttemptOutcome {
    fn into_result(self, cluster: &SharedState, response: &NodeResponse) -> AttemptResult {
        match self {
            AttemptOutcome::Completed(outcome) => AttemptResult {
                reply: ClientReply::Ok {
                    outcome,
                    acknowledged_by: response.responder,
                    term: response.term,
                },
                hash: schism_trace::rng::hash_bytes(0, response.envelope.body.get().as_bytes()),
                call_reply: None,
            },
            AttemptOutcome::Replied(reply) => {
                AttemptResult::from_call_reply(reply, Response::Done, response.responder, response.term)
            }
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
    use super::*;
    use schism_trace::kv::Key;

    #[test]
    fn error_codes_are_classified_as_in_maelstrom() {
        let request = Request::KeyValue(Op::Put { key: Key(3), value: 1 });
        let parse_reply = |body: &str| {
            let envelope = Envelope::new("n1", "c1", &serde_json::from_str(body).unwrap());
            request.interpret_response("write", &envelope)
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
    }
}
