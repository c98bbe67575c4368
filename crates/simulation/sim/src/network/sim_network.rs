//! The state of a run's network, and the sending of messages, which is the same for all protocols.
//!
//! The modules of the protocols add their own methods to `Network`.

pub use super::message::{MessageBody, MessageMeta, OutgoingMessage, SentMessage};

use super::connection_table::ConnectionTable;
use super::datagram_table::DatagramTable;
use super::delivery_decisions::DeliveryDecider;
use super::link_model::{ConnectionId, DeliveryPolicy};
use super::links::Links;
use super::protocol_message::ProtocolMessage;
use super::stream_table::StreamTable;
use crate::context::RunContext;
use crate::executor::process_table::ProcessTable;
use crate::mutex::lock;
use schism_faults::active_faults::{LinkStatus, ProcessState};
use schism_faults::message_chaos::{DeliveryDecision, MessageFault, MessageKey};
use schism_trace::time::TrueTime;
use schism_trace::{AttemptId, EventKind, HostId, MessageKind, rng};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The traffic between a node and the clients.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClientTraffic {
    /// The number of messages and connection attempts that clients have sent.
    pub contacts: u64,
    /// The number of messages with a payload that the node has sent.
    pub responses: u64,
}

/// The links, connections and ports of a run.
pub struct Network {
    pub(super) context: Arc<RunContext>,
    pub(super) processes: Arc<ProcessTable>,
    pub(crate) links: Links,
    pub(super) connections: Mutex<ConnectionTable>,
    pub(super) streams: StreamTable,
    pub(super) datagrams: Mutex<DatagramTable>,
    latency: Vec<Duration>,
    decider: Mutex<DeliveryDecider>,
    /// The number of payload bytes sent between nodes.
    bytes_between_nodes: AtomicU64,
    client_traffic: Mutex<Vec<ClientTraffic>>,
    /// Whether requests and replies travel on an external network.
    has_external_network: bool,
}

impl Network {
    /// Creates the network from a square matrix of latencies with one row per sender. `message_faults`, if set, replace
    /// the hashed delivery decisions.
    pub(crate) fn new(
        context: Arc<RunContext>,
        processes: Arc<ProcessTable>,
        latency: Vec<Duration>,
        message_faults: Option<Vec<MessageFault>>,
        has_external_network: bool,
    ) -> Network {
        let hosts = context.host_names().len();
        assert_eq!(
            latency.len(),
            hosts * hosts,
            "expected one latency for each ordered pair of hosts"
        );

        Network {
            links: Links::new(context.clone(), &latency),
            connections: Mutex::default(),
            streams: StreamTable::default(),
            datagrams: Mutex::default(),
            decider: Mutex::new(DeliveryDecider::new(context.seed(), message_faults)),
            bytes_between_nodes: AtomicU64::new(0),
            client_traffic: Mutex::new(vec![ClientTraffic::default(); hosts]),
            context,
            processes,
            latency,
            has_external_network,
        }
    }

    /// Returns the delivery policy for requests and replies on `connection`.
    pub(crate) fn frame_policy(&self, connection: ConnectionId) -> DeliveryPolicy {
        if self.has_external_network {
            DeliveryPolicy::External(connection)
        } else {
            DeliveryPolicy::Frame(connection)
        }
    }

    /// Returns the one-way latency of a link, without faults or jitter.
    pub fn one_way_latency(&self, from: HostId, to: HostId) -> Duration {
        self.latency[from.index() * self.context.host_names().len() + to.index()]
    }

    /// Returns the round-trip latency between two hosts, without faults or jitter.
    pub fn round_trip_latency(&self, a: HostId, b: HostId) -> Duration {
        self.one_way_latency(a, b) + self.one_way_latency(b, a)
    }

    /// Returns whether the link from `from` to `to` is partitioned.
    pub(crate) fn is_partitioned(&self, from: HostId, to: HostId) -> bool {
        self.context
            .with_active_faults(|active| active.link_state(from, to).partitioned)
    }

    /// Returns whether `host` has power, so that its kernel responds even if its process is down.
    pub(super) fn has_power(&self, host: HostId) -> bool {
        self.context
            .with_active_faults(|active| active.process_state(host) != ProcessState::PoweredOff)
    }

    /// Returns whether the link from `from` to `to` is neither partitioned nor held.
    pub fn is_link_open(&self, from: HostId, to: HostId) -> bool {
        self.context
            .with_active_faults(|active| matches!(active.link_state(from, to).status(), LinkStatus::Open { .. }))
    }

    /// Takes the message faults applied so far, in the order in which they were decided.
    pub fn take_message_faults(&self) -> Vec<MessageFault> {
        lock(&self.decider).take_message_faults()
    }

    /// Returns whether the network duplicated the request of a client's attempt.
    pub fn is_request_duplicated(&self, from: HostId, to: HostId, attempt: AttemptId) -> bool {
        let key = MessageKey {
            from,
            to,
            kind: MessageKind::Request,
            n: attempt.to_message_number(),
        };
        lock(&self.decider).is_duplicated(&key)
    }

    /// Returns the delivery decision and the jitter for the next message of `kind` on a link. On
    /// client links, `key` identifies the message.
    pub(crate) fn decide(
        &self,
        from: HostId,
        to: HostId,
        kind: MessageKind,
        key: Option<u64>,
    ) -> (DeliveryDecision, Duration) {
        let chaos = self
            .context
            .with_active_faults(|active| active.message_chaos(from, to, kind));

        let mut decider = lock(&self.decider);
        let may_recur = key.is_some();
        let key = decider.next_key(from, to, kind, key);
        decider.decide(key, may_recur, &chaos)
    }

    /// Records a message as sent and decides its delivery. This is step 1 in [`super::link_model`].
    /// [`Network::transmit_custom`] performs the remaining steps.
    pub fn record_send(&self, outgoing: OutgoingMessage<'_>) -> SentMessage {
        let OutgoingMessage {
            from,
            to,
            class,
            cause,
            payload,
            attempt_number,
        } = outgoing;
        self.count_traffic(from, to, payload);

        let message = self.context.recorder().next_message_id(from);
        self.context.recorder().record(
            from,
            EventKind::Send {
                to,
                message,
                class,
                cause,
                payload: rng::hash_bytes(0, payload),
            },
        );

        let (decision, jitter) = self.decide(from, to, class, attempt_number);
        SentMessage {
            meta: MessageMeta {
                from,
                to,
                message,
                class,
            },
            decision,
            jitter,
        }
    }

    fn count_traffic(&self, from: HostId, to: HostId, payload: &[u8]) {
        if self.context.is_node(from) && self.context.is_node(to) {
            self.bytes_between_nodes
                .fetch_add(payload.len() as u64, Ordering::Relaxed);
        } else if self.context.is_node(to) {
            self.count_contact(from, to);
        } else if to != HostId::WORLD && !payload.is_empty() {
            lock(&self.client_traffic)[from.index()].responses += 1;
        }
    }

    /// Counts a message or a connection attempt, if it comes from a client.
    pub(crate) fn count_contact(&self, from: HostId, to: HostId) {
        if !self.context.is_node(from) {
            lock(&self.client_traffic)[to.index()].contacts += 1;
        }
    }

    /// Returns what `node` has exchanged with clients so far.
    pub fn client_traffic(&self, node: HostId) -> ClientTraffic {
        lock(&self.client_traffic)[node.index()]
    }

    /// Returns the number of payload bytes sent between nodes.
    pub fn bytes_between_nodes(&self) -> u64 {
        self.bytes_between_nodes.load(Ordering::Relaxed)
    }

    /// Puts a message returned by [`Network::record_send`] on its link. Its protocol is defined outside this crate.
    ///
    /// # Panics
    /// Panics on turmoil, because the message would bypass turmoil's network.
    pub fn transmit_custom(&self, sent: SentMessage, policy: DeliveryPolicy, body: Arc<dyn MessageBody>) {
        self.transmit(sent, policy, ProtocolMessage::Custom(body));
    }

    /// Puts a message returned by [`Network::record_send`] on its link.
    ///
    /// # Panics
    /// Panics on turmoil if the message is not a request or a reply, because it would bypass turmoil's network.
    pub(crate) fn transmit(&self, sent: SentMessage, policy: DeliveryPolicy, body: ProtocolMessage) {
        assert!(
            !self.has_external_network || matches!(policy, DeliveryPolicy::External(_)),
            "turmoil carries only RPCs sent through `Host::transport`; use `--sim fast`, or set \
             `SystemProperties::executor` to `Fast`"
        );
        self.links.transmit(sent, policy, body);
    }

    /// Returns the time at which the next delayed message or timer of a kernel is due.
    pub(crate) fn next_departure(&self) -> Option<TrueTime> {
        let due = [self.links.next_departure(), self.streams.next_timer()];
        due.into_iter().flatten().min()
    }
}
