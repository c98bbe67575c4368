//! Coverage points derived from client requests and responses, which apply to any system.

use litemap::LiteMap;
use schism_checks::history::Operation;
use schism_scenario::CoveragePoint;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, MessageId, Role, rng};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tiny_sort::stable::sort_by;

/// A node counts as deposed if another node acknowledges a write at least this long after the node's own last
/// acknowledged write. In a system where every node acknowledges writes, no node is idle for this long.
const DEPOSED_AFTER: Duration = Duration::from_millis(250);

/// An act of a node as the leader: the acknowledgement of a write, or a claim of the role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LeaderAction {
    at: ScenarioTime,
    node: HostId,
}

/// A request or a response. The segments of one message are equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ClientMessage {
    at: ScenarioTime,
    node: HostId,
    client: HostId,
}

/// Tracks the client-visible state of the nodes while a trace is scanned.
#[derive(Default)]
pub(crate) struct ClientCoverage {
    nodes: usize,
    /// The acknowledged writes that have not been processed yet, latest first.
    writes: Vec<LeaderAction>,
    /// The last acknowledged write, or the last leadership claim if the system reports roles.
    last_leader: Option<LeaderAction>,
    reports_roles: bool,
    /// Deposed leaders that have not heard from another node since.
    stale_leaders: HostSet,
    /// For each node, the client hosts that have a pending request to it.
    pending: LiteMap<HostId, HostSet>,
    /// The responses in flight.
    in_flight: BTreeMap<MessageId, ClientMessage>,
    /// Requests to stale leaders. A request that arrives in several segments counts once.
    stale_requests: BTreeSet<ClientMessage>,
    counts: BTreeMap<CoveragePoint, u64>,
}

impl ClientCoverage {
    pub(crate) fn new(nodes: usize, writes_of_leaders: &[&Operation]) -> ClientCoverage {
        let mut writes = Vec::new();
        for operation in writes_of_leaders {
            if let Some(by) = operation.acknowledger() {
                writes.push(LeaderAction {
                    at: operation.end,
                    node: by.node,
                });
            }
        }
        sort_by(&mut writes, |left, right| right.cmp(left));

        ClientCoverage {
            nodes,
            writes,
            ..ClientCoverage::default()
        }
    }

    /// Returns the current leader, or `None` if it is unknown or has crashed. The leader is taken from the roles that
    /// nodes report, or else inferred from acknowledgements.
    pub(crate) fn leader(&self) -> Option<HostId> {
        self.last_leader.map(|last| last.node)
    }

    /// Returns the hit counts. Call this only after the last event, because until then it is not known which responses
    /// were never read.
    pub(crate) fn into_counts(mut self) -> BTreeMap<CoveragePoint, u64> {
        // A response in several segments counts once.
        let mut unread: BTreeSet<ClientMessage> = BTreeSet::new();
        unread.extend(self.in_flight.values());
        self.counts
            .insert(CoveragePoint::ResponseAfterTimeout, unread.len() as u64);
        self.counts
            .insert(CoveragePoint::RequestToDeposedLeader, self.stale_requests.len() as u64);
        self.counts
    }

    fn record_hit(&mut self, point: CoveragePoint) {
        *self.counts.entry(point).or_default() += 1;
    }

    fn is_node(&self, host: HostId) -> bool {
        (1..=self.nodes).contains(&host.index())
    }

    /// Processes the writes that were acknowledged up to the time of `event`, and then the event.
    pub(crate) fn observe(&mut self, event: &Event) {
        let at = event.time;
        self.process_writes_until(at);

        let host = event.host;
        match event.kind {
            EventKind::Role { role: Role::Leader, .. } => {
                self.reports_roles = true;
                self.set_leader(LeaderAction { at, node: host }, Duration::ZERO);
            }
            EventKind::Deliver { from, .. } if self.is_node(host) => self.on_delivery_to_node(at, host, from),
            EventKind::Send {
                to, message, payload, ..
            } if self.is_node(host) && !self.is_node(to) => {
                self.pending.entry(host).or_default().remove(to);
                // The end of a stream is not a response.
                let is_end_of_stream = payload == rng::hash_bytes(0, &[]);
                if !is_end_of_stream {
                    self.on_response(message, at, host, to);
                }
            }
            // A client has read the message, or it is lost.
            EventKind::Deliver { message, .. } | EventKind::Drop { message, .. } => {
                self.in_flight.remove(&message);
            }
            EventKind::Crash => self.on_crash(host),
            _ => {}
        }
    }

    fn on_delivery_to_node(&mut self, at: ScenarioTime, node: HostId, sender: HostId) {
        if self.is_node(sender) {
            // A deposed leader is no longer stale once it hears from another node.
            self.stale_leaders.remove(node);
        } else {
            self.on_request(at, node, sender);
        }
    }

    /// Infers the leader from the writes that were acknowledged up to `at`, unless the nodes report their roles.
    fn process_writes_until(&mut self, at: ScenarioTime) {
        while let Some(write) = self.writes.pop_if(|write| write.at <= at) {
            if !self.reports_roles {
                self.set_leader(write, DEPOSED_AFTER);
            }
        }
    }

    fn on_request(&mut self, at: ScenarioTime, node: HostId, client: HostId) {
        self.pending.entry(node).or_default().insert(client);
        if self.stale_leaders.contains(node) {
            self.stale_requests.insert(ClientMessage { at, node, client });
        }
    }

    fn on_response(&mut self, message: MessageId, at: ScenarioTime, node: HostId, client: HostId) {
        self.in_flight.insert(message, ClientMessage { at, node, client });
    }

    fn on_crash(&mut self, host: HostId) {
        if self.pending.get(&host).is_some_and(|clients| !clients.is_empty()) {
            self.record_hit(CoveragePoint::CrashWithRequestInFlight);
        }

        self.pending.remove(&host);
        self.stale_leaders.remove(host);
        self.last_leader.take_if(|last| last.node == host);
    }

    /// Records that a node has acted as the leader. The previous one is deposed if it has been idle for at least `min_idle`.
    fn set_leader(&mut self, action: LeaderAction, min_idle: Duration) {
        self.stale_leaders.remove(action.node);

        if let Some(previous) = self.last_leader
            && previous.node != action.node
            && previous.at + min_idle <= action.at
        {
            self.stale_leaders.insert(previous.node);
            self.record_hit(CoveragePoint::LeaderReplaced);
        }
        self.last_leader = Some(action);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CoveragePoint::{CrashWithRequestInFlight, LeaderReplaced, RequestToDeposedLeader, ResponseAfterTimeout};
    use schism_checks::history::{Acknowledger, OperationStatus};
    use schism_trace::kv::{Key, Op, Response};
    use schism_trace::{KeyScope, MessageKind};

    const CLIENT: HostId = HostId(3);

    fn write(end_ms: u64, node: u16) -> Operation {
        let by = Some(Acknowledger {
            node: HostId(node),
            term: 0,
        });
        let op = Op::Put {
            key: Key(0),
            value: end_ms,
        };
        let status = OperationStatus::Ok {
            outcome: Response::Done,
            by,
        };

        Operation {
            id: end_ms as u32,
            ..Operation::new(0, op, ScenarioTime::ZERO..ScenarioTime::from_millis(end_ms), status)
        }
    }

    /// Returns each coverage point as often as it is hit. Writes and events start with their time in milliseconds.
    fn hits(writes: &[(u64, u16)], events: &[(u64, HostId, EventKind)]) -> Vec<CoveragePoint> {
        let operations: Vec<Operation> = writes.iter().map(|(end_ms, node)| write(*end_ms, *node)).collect();
        let mut tracker = ClientCoverage::new(2, &operations.iter().collect::<Vec<_>>());
        for (seq, (ms, host, kind)) in (0..).zip(events) {
            tracker.observe(&Event {
                time: ScenarioTime::from_millis(*ms),
                host: *host,
                seq,
                kind: *kind,
            });
        }

        let counts = tracker.into_counts().into_iter();
        counts.flat_map(|(point, count)| vec![point; count as usize]).collect()
    }

    fn message(host: HostId, number: u32) -> MessageId {
        MessageId { host, number }
    }

    fn delivery(from: HostId) -> EventKind {
        EventKind::Deliver {
            from,
            message: message(from, 1),
            class: MessageKind::Segment,
        }
    }

    fn send(to: HostId, from: HostId) -> EventKind {
        EventKind::Send {
            to,
            message: message(from, 1),
            class: MessageKind::Segment,
            cause: None,
            payload: 5,
        }
    }

    #[test]
    fn deposed_leader_is_stale_until_it_hears_from_another_node() {
        let n1 = HostId(1);
        let n2 = HostId(2);
        let events = [
            (600, n1, delivery(CLIENT)),
            (700, n1, delivery(n2)),
            (800, n1, delivery(CLIENT)),
        ];

        assert_eq!(
            hits(&[(100, 1), (500, 2)], &events),
            [LeaderReplaced, RequestToDeposedLeader]
        );
        assert_eq!(
            hits(&[(100, 1), (200, 2), (300, 1), (500, 2)], &events),
            [],
            "every node acknowledges writes"
        );
    }

    #[test]
    fn reported_roles_take_precedence_over_acknowledgements() {
        let claims = |ms, node| {
            let role = EventKind::Role {
                role: Role::Leader,
                scope: KeyScope::All,
                term: ms,
            };
            (ms, HostId(node), role)
        };
        let forwarded = [(100, 1), (500, 2), (900, 1), (1300, 2)];

        assert_eq!(
            hits(&forwarded, &[claims(1, 1), claims(1400, 1)]),
            [],
            "a follower that forwards responses is not a leader"
        );
        assert_eq!(hits(&forwarded, &[claims(1, 1), claims(2, 2)]), [LeaderReplaced]);
    }

    #[test]
    fn requests_are_pending_until_response_and_responses_in_flight_until_read() {
        let node = HostId(1);
        let request = (1, node, delivery(CLIENT));
        let response = (2, node, send(CLIENT, node));
        let delivered = (3, CLIENT, delivery(node));
        let crash_at = |ms| (ms, node, EventKind::Crash);

        assert_eq!(hits(&[], &[request, crash_at(2)]), [CrashWithRequestInFlight]);
        assert_eq!(hits(&[], &[request, response, delivered, crash_at(4)]), []);
        assert_eq!(hits(&[], &[request, response]), [ResponseAfterTimeout]);
    }
}
