//! Message delivery: the mailbox of each node and the pending requests of the clients.

pub(crate) mod learned_kinds;
mod open_requests;

use super::maelstrom_services::{BuiltinServices, is_service};
use super::node_program::NodeProtocol;
use super::output_parser::Envelope;
use learned_kinds::LearnedKinds;
use open_requests::OpenRequests;
use schism_sim::host::sim_state::SimState;
use schism_sim::host::{Host, SimStateAccess, current_host, lock};
use schism_sim::network::link_model::DeliveryPolicy;
use schism_sim::network::sim_network::{MessageBody, MessageMeta, OutgoingMessage};
use schism_trace::kv::{Key, RequestId};
use schism_trace::{AttemptId, DropReason, HostId, MessageId, MessageKind};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{Notify, oneshot};

/// The maximum size of a message's description in the trace, in bytes.
const MAX_DESCRIPTION_BYTES: usize = 1024;
/// The maximum size of a field that the description of a larger message keeps, in bytes.
const MAX_FIELD_BYTES: usize = MAX_DESCRIPTION_BYTES / 8;

/// A client request that has been sent to a node.
pub(crate) struct PendingRequest {
    /// The attempt, which identifies the request and its response on the network.
    pub attempt: AttemptId,
    /// The host of the client.
    pub client: HostId,
    /// The ID of the command.
    pub request_id: RequestId,
    /// The key that the request accesses.
    pub key: Key,
    /// The channel for the response, or `None` once a response has been delivered.
    pub response_tx: Option<oneshot::Sender<NodeResponse>>,
}

/// A node's response to a client.
pub(crate) struct NodeResponse {
    /// The message.
    pub envelope: Arc<Envelope>,
    /// The node that sent the response. It may have received the request directly from the client or through another
    /// node.
    pub responder: HostId,
    /// The last term that the node reported before responding.
    pub term: u64,
}

/// The queue of incoming messages for one process.
#[derive(Default)]
pub(crate) struct Mailbox {
    queue: Mutex<VecDeque<(Option<MessageMeta>, Arc<Envelope>)>>,
    changed: Notify,
    /// The requests to which a Raft program has not responded yet.
    pub open_requests: Mutex<OpenRequests>,
}

impl Mailbox {
    /// Removes the oldest message. Its metadata is present if it arrived over the network.
    pub(crate) fn pop(&self) -> Option<(Option<MessageMeta>, Arc<Envelope>)> {
        lock(&self.queue).pop_front()
    }

    /// Removes the oldest message that did not arrive over the network, or that is a response.
    pub(crate) fn pop_local_or_response(&self) -> Option<(Option<MessageMeta>, Arc<Envelope>)> {
        let mut queue = lock(&self.queue);
        let is_response = |envelope: &Envelope| envelope.header.in_reply_to.is_some() || is_service(&envelope.src);
        let index = queue
            .iter()
            .position(|(meta, envelope)| meta.is_none() || is_response(envelope))?;
        queue.remove(index)
    }

    /// Returns the queued messages that did not arrive over the network, oldest first.
    pub(crate) fn local_messages(&self) -> Vec<Arc<Envelope>> {
        let queue = lock(&self.queue);
        let local = queue.iter().filter(|(meta, _)| meta.is_none());
        local.map(|(_, envelope)| envelope.clone()).collect()
    }

    /// Appends a message that does not pass through the network, such as one that the node sent to itself.
    pub(crate) fn push_local(&self, envelope: Envelope) {
        lock(&self.queue).push_back((None, Arc::new(envelope)));
        self.notify();
    }

    /// Ends the current or the next call of [`Mailbox::wait_for_message`].
    pub(crate) fn notify(&self) {
        self.changed.notify_one();
    }

    /// Waits until a message arrives.
    pub(crate) async fn wait_for_message(&self) {
        self.changed.notified().await;
    }
}

/// Delivers messages to node mailboxes, waiting clients and built-in services.
#[derive(Default)]
pub(crate) struct MessageRouter {
    /// The nodes with their names in messages, in the order of `node_ids`.
    nodes: Vec<(HostId, String)>,
    mailboxes: Mutex<BTreeMap<HostId, Arc<Mailbox>>>,
    /// Client requests by client name and message ID.
    requests: Mutex<BTreeMap<(String, u64), PendingRequest>>,
    services: Mutex<BuiltinServices>,
    /// What the messages of a Raft program have turned out to be.
    pub learned_kinds: Mutex<LearnedKinds>,
}

/// The payload of a message on a simulated link.
struct InFlightMessage {
    router: Weak<MessageRouter>,
    envelope: Arc<Envelope>,
    /// For a response to a client, the term that the node last reported.
    term: u64,
}

impl MessageRouter {
    /// Creates a router for `nodes`, which must be in ascending order.
    ///
    /// Maelstrom numbers nodes from `n0`, and scenarios from `n1`. For its programs, the last node is therefore `n0`.
    /// Shifting all names instead would make each name in a report refer to a different node than in the program's log.
    pub(crate) fn new(nodes: impl Iterator<Item = HostId>, protocol: NodeProtocol) -> MessageRouter {
        let mut nodes: Vec<(HostId, String)> = nodes.map(|node| (node, node.to_string())).collect();
        if protocol == NodeProtocol::Maelstrom
            && let Some((last, _)) = nodes.pop()
        {
            nodes.insert(0, (last, "n0".to_owned()));
        }
        MessageRouter {
            nodes,
            ..MessageRouter::default()
        }
    }

    /// Returns the names of all nodes, in the order of `node_ids`.
    pub(crate) fn node_names(&self) -> Vec<&str> {
        self.nodes.iter().map(|(_, name)| name.as_str()).collect()
    }

    /// Returns the name that `node` has in messages.
    pub(crate) fn node_name(&self, node: HostId) -> &str {
        self.nodes
            .iter()
            .find(|(known, _)| *known == node)
            .map_or("?", |(_, name)| name)
    }

    /// Returns the node that has `name` in messages.
    pub(crate) fn node_by_name(&self, name: &str) -> Option<HostId> {
        self.nodes
            .iter()
            .find(|(_, known)| known == name)
            .map(|(node, _)| *node)
    }

    /// Returns the name of `node` in reports, followed by its name in messages if that differs.
    pub(crate) fn describe_node(&self, node: HostId) -> String {
        let name = self.node_name(node);
        if name == node.to_string() {
            name.to_owned()
        } else {
            format!("{node} (the program's {name})")
        }
    }

    /// Creates an empty mailbox for a starting process. Messages left by the previous process are dropped.
    pub(crate) fn open_mailbox(&self, node: &Host) -> Arc<Mailbox> {
        let mailbox = Arc::<Mailbox>::default();
        let previous = lock(&self.mailboxes).insert(node.id(), mailbox.clone());
        let Some(previous) = previous else { return mailbox };

        let undelivered = std::mem::take(&mut *lock(&previous.queue));
        for meta in undelivered.into_iter().filter_map(|(meta, _)| meta) {
            node.sim_state()
                .recorder()
                .record(meta.from, meta.drop_event(DropReason::Crash));
        }
        mailbox
    }

    /// Registers a client request. Must be called before the request is sent.
    pub(crate) fn register_request(&self, client: &str, msg_id: u64, request: PendingRequest) {
        lock(&self.requests).insert((client.to_owned(), msg_id), request);
    }

    /// Calls `f` on the registered request, if there is one.
    pub(crate) fn with_request<T>(
        &self,
        client: &str,
        msg_id: u64,
        f: impl FnOnce(&mut PendingRequest) -> T,
    ) -> Option<T> {
        lock(&self.requests).get_mut(&(client.to_owned(), msg_id)).map(f)
    }

    /// Returns the host of the named client, if it has ever sent a request.
    pub(crate) fn client_host(&self, name: &str) -> Option<HostId> {
        let requests = lock(&self.requests);
        requests
            .range((name.to_owned(), 0)..=(name.to_owned(), u64::MAX))
            .next()
            .map(|(_, request)| request.client)
    }

    /// Sends a message as a datagram, which may be delayed, duplicated or lost. Messages to `HostId::WORLD` go to a
    /// built-in service.
    pub(crate) fn send(self: &Arc<Self>, sim_state: &SimState, from: HostId, to: HostId, outgoing: OutgoingEnvelope) {
        let envelope = outgoing.envelope;
        let payload = envelope.body.get().as_bytes();
        let sent = sim_state.network().record_send(OutgoingMessage {
            from,
            to,
            class: outgoing.class,
            cause: outgoing.cause,
            payload,
            attempt_number: outgoing.attempt_number,
        });

        sim_state.recorder().label_last_event(from, &envelope.header.kind);
        if sim_state.describes_messages() {
            sim_state
                .recorder()
                .describe_message(payload, || describe_body(envelope.body.get()));
        }

        let message = InFlightMessage {
            router: Arc::downgrade(self),
            envelope: Arc::new(envelope),
            term: outgoing.term,
        };
        // No process runs on `HostId::WORLD` to receive a datagram.
        let policy = if to == HostId::WORLD {
            DeliveryPolicy::AwaitedDatagram
        } else {
            DeliveryPolicy::Datagram
        };
        sim_state.network().transmit_custom(sent, policy, Arc::new(message));
    }

    /// Returns the response of a built-in service, without passing through the network.
    pub(crate) fn handle_service_request(&self, sim_state: &SimState, request: &Envelope) -> Envelope {
        lock(&self.services).handle(sim_state.seed(), request)
    }

    /// Delivers a response to the client that is waiting for it. Returns `false` if no client is waiting.
    fn deliver_response(&self, responder: HostId, envelope: &Arc<Envelope>, term: u64) -> bool {
        let Some(msg_id) = envelope.header.in_reply_to else {
            return false;
        };
        let response_tx = self.with_request(&envelope.dest, msg_id, |request| request.response_tx.take());
        let Some(response_tx) = response_tx.flatten() else {
            return false;
        };

        let reply = NodeResponse {
            envelope: envelope.clone(),
            responder,
            term,
        };
        response_tx.send(reply).is_ok()
    }

    /// Passes a request to a built-in service and sends its response.
    fn call_service(self: &Arc<Self>, sim_state: &SimState, meta: &MessageMeta, request: &Envelope) {
        sim_state.recorder().record(HostId::WORLD, meta.deliver_event());
        let envelope = self.handle_service_request(sim_state, request);

        let Some(to) = self
            .node_by_name(&envelope.dest)
            .or_else(|| self.client_host(&envelope.dest))
        else {
            return;
        };
        let outgoing = OutgoingEnvelope {
            envelope,
            class: meta.class.reply(),
            cause: Some(meta.message),
            attempt_number: None,
            term: 0,
        };
        self.send(sim_state, HostId::WORLD, to, outgoing);
    }
}

/// Returns `body` if it is short enough. Otherwise, replaces its large fields with their sizes.
fn describe_body(body: &str) -> String {
    if body.len() <= MAX_DESCRIPTION_BYTES {
        return body.to_owned();
    }

    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(body).unwrap_or_default();
    let fields: Map<_, _> = fields
        .into_iter()
        .map(|(name, value)| (name, summarize_field(value.get())))
        .collect();
    let summary = Value::Object(fields).to_string();
    if summary.len() <= MAX_DESCRIPTION_BYTES {
        summary
    } else {
        format!(r#"{{"body":"{} bytes"}}"#, body.len())
    }
}

fn summarize_field(text: &str) -> Value {
    if text.len() <= MAX_FIELD_BYTES {
        return serde_json::from_str(text).unwrap_or_default();
    }
    Value::String(match serde_json::from_str::<Vec<&RawValue>>(text) {
        Ok(items) => format!("{} items", items.len()),
        Err(_) => format!("{} bytes", text.len()),
    })
}

/// A message to send, with its routing metadata.
pub(crate) struct OutgoingEnvelope {
    /// The message.
    pub envelope: Envelope,
    /// The message kind, for faults that target specific kinds.
    pub class: MessageKind,
    /// The message whose handling caused this one.
    pub cause: Option<MessageId>,
    /// The number that identifies the client's attempt on the network. Set only for client requests and their
    /// responses.
    pub attempt_number: Option<u64>,
    /// For a response, the term that the sender last reported.
    pub term: u64,
}

impl MessageBody for InFlightMessage {
    fn on_delivery(&self, meta: &MessageMeta) {
        let Some(router) = self.router.upgrade() else { return };
        let host = current_host();
        let recorder = host.sim_state().recorder();
        let is_for_service = meta.to == HostId::WORLD;
        if is_for_service {
            return router.call_service(host.sim_state(), meta, &self.envelope);
        }

        let is_client = !host.sim_state().is_node(host.id());
        if is_client {
            let is_delivered = router.deliver_response(meta.from, &self.envelope, self.term);
            let event = if is_delivered {
                meta.deliver_event()
            } else {
                schism_trace::EventKind::Discard {
                    from: meta.from,
                    message: meta.message,
                    class: meta.class,
                }
            };
            recorder.record(meta.to, event);
            return;
        }

        let mailbox = lock(&router.mailboxes).get(&host.id()).cloned();
        match mailbox {
            Some(mailbox) => {
                lock(&mailbox.queue).push_back((Some(*meta), self.envelope.clone()));
                mailbox.notify();
            }
            None => recorder.record(meta.from, meta.drop_event(DropReason::Connection)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn descriptions_of_messages_are_bounded() {
        assert_eq!(
            describe_body(r#"{"type":"a","entries":[1]}"#),
            r#"{"type":"a","entries":[1]}"#
        );
        let large = json!({ "entries": vec![1; 600], "data": "x".repeat(998), "term": 3 });
        assert_eq!(
            describe_body(&large.to_string()),
            r#"{"data":"1000 bytes","entries":"600 items","term":3}"#
        );
        assert_eq!(
            describe_body(&json!({ "x".repeat(1994): 1 }).to_string()),
            r#"{"body":"2000 bytes"}"#
        );
    }
}
