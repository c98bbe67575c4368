//! Coverage points derived from client requests and responses, which apply to any system.

use crate::history::History;
use crate::rng;
use crate::scenario::CoveragePoint;
use crate::trace::{Event, EventKind, HostId, MessageId, Role};
use std::collections::{BTreeMap, BTreeSet};

/// A node counts as deposed if another node acknowledges a write at least this long after the node's own last
/// acknowledged write. In a system where every node acknowledges writes, no node is idle for this long.
const DEPOSED_AFTER_NS: u64 = 250_000_000;

/// Tracks the client-visible state of the nodes while a trace is scanned.
pub(crate) struct ClientCoverage {
    nodes: usize,
    /// The time and node of each acknowledged write that has not been processed yet, latest first.
    writes: Vec<(u64, HostId)>,
    /// The time and node of the last acknowledged write, or of the last leadership claim if the system reports roles.
    last_leader: Option<(u64, HostId)>,
    reports_roles: bool,
    /// Deposed leaders that have not heard from another node since.
    stale_leaders: BTreeSet<HostId>,
    /// The (node, client host) pairs with a pending request.
    pending: BTreeSet<(HostId, HostId)>,
    /// The send time, recipient and sender of each response in flight.
    in_flight: BTreeMap<MessageId, (u64, HostId, HostId)>,
    /// Requests to stale leaders. A request that arrives in several segments counts once.
    stale_requests: BTreeSet<(u64, HostId, HostId)>,
    counts: BTreeMap<CoveragePoint, u64>,
}

impl ClientCoverage {
    pub(crate) fn new(nodes: usize, history: &History) -> ClientCoverage {
        let writes = history
            .operations
            .iter()
            .filter(|operation| operation.is_acknowledged_write());
        let writes = writes.filter_map(|write| Some((write.end_ns, write.acknowledger()?.node)));
        let mut writes: Vec<(u64, HostId)> = writes.collect();
        writes.sort_unstable_by(|left, right| right.cmp(left));
        let (stale_leaders, pending, in_flight, stale_requests, counts) = Default::default();
        let (last_leader, reports_roles) = (None, false);
        ClientCoverage {
            nodes,
            writes,
            last_leader,
            reports_roles,
            stale_leaders,
            pending,
            in_flight,
            stale_requests,
            counts,
        }
    }

    /// Returns the current leader, or `None` if it is unknown or has crashed. The leader is taken from the roles that
    /// nodes report, or else inferred from acknowledgements.
    pub(crate) fn leader(&self) -> Option<HostId> {
        self.last_leader.map(|(_, node)| node)
    }

    /// Returns the hit counts. Call this only after the last event, because until then it is not known which responses
    /// were never read.
    pub(crate) fn into_counts(mut self) -> BTreeMap<CoveragePoint, u64> {
        // A response in several segments counts once.
        let unread: BTreeSet<(u64, HostId, HostId)> = self.in_flight.values().copied().collect();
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

    pub(crate) fn observe(&mut self, event: &Event) {
        while let Some(write) = self.writes.pop_if(|(end_ns, _)| *end_ns <= event.t_ns) {
            if !self.reports_roles {
                self.set_leader(write, DEPOSED_AFTER_NS);
            }
        }
        let host = event.host;
        match event.kind {
            EventKind::Role { role: Role::Leader, .. } => {
                self.reports_roles = true;
                self.set_leader((event.t_ns, host), 0);
            }
            EventKind::Deliver { from, .. } if self.is_node(host) && self.is_node(from) => {
                self.stale_leaders.remove(&host);
            }
            EventKind::Deliver { from, .. } if self.is_node(host) => {
                self.pending.insert((host, from));
                if self.stale_leaders.contains(&host) {
                    self.stale_requests.insert((event.t_ns, host, from));
                }
            }
            EventKind::Send {
                to, message, payload, ..
            } if self.is_node(host) && !self.is_node(to) => {
                self.pending.remove(&(host, to));
                // The end of a stream is not a response.
                if payload != rng::hash_bytes(0, &[]) {
                    self.in_flight.insert(message, (event.t_ns, to, host));
                }
            }
            EventKind::Deliver { message, .. } | EventKind::Drop { message, .. } => {
                self.in_flight.remove(&message);
            }
            EventKind::Crash => {
                if self.pending.iter().any(|(node, _)| *node == host) {
                    self.record_hit(CoveragePoint::CrashWithRequestInFlight);
                }
                self.pending.retain(|(node, _)| *node != host);
                self.stale_leaders.remove(&host);
                self.last_leader.take_if(|(_, node)| *node == host);
            }
            _ => {}
        }
    }

    /// Records that `node` is the leader. The previous leader is deposed if it has been idle for at least `idle_ns`.
    fn set_leader(&mut self, (at_ns, node): (u64, HostId), idle_ns: u64) {
        self.stale_leaders.remove(&node);
        let before = self.last_leader.replace((at_ns, node));
        let replaced = before.filter(|(last_ns, previous)| *previous != node && last_ns + idle_ns <= at_ns);
        if let Some((_, replaced)) = replaced {
            self.stale_leaders.insert(replaced);
            self.record_hit(CoveragePoint::LeaderReplaced);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, Operation, OperationStatus};
    use crate::kv::{Key, Op, Response};
    use crate::trace::{KeyScope, MessageKind};

    const CLIENT: HostId = HostId(3);

    fn write(end_ms: u64, node: u16) -> Operation {
        let by = Some(Acknowledger {
            node: HostId(node),
            term: 0,
        });
        let (op, status) = (
            Op::Put {
                key: Key(0),
                value: end_ms,
            },
            OperationStatus::Ok {
                outcome: Response::Done,
                by,
            },
        );
        Operation {
            id: end_ms as u32,
            ..Operation::new(0, op, 0..end_ms * 1_000_000, status)
        }
    }

    fn counts(writes: &[(u64, u16)], events: &[(u64, HostId, EventKind)]) -> Vec<u64> {
        let operations = writes.iter().map(|(end_ms, node)| write(*end_ms, *node)).collect();
        let mut tracker = ClientCoverage::new(2, &History { operations });
        for (seq, (ms, host, kind)) in (0..).zip(events) {
            tracker.observe(&Event {
                t_ns: ms * 1_000_000,
                host: *host,
                seq,
                kind: *kind,
            });
        }
        let counts = tracker.into_counts();
        let count = |point| counts.get(&point).copied().unwrap_or(0);
        use CoveragePoint::{CrashWithRequestInFlight, LeaderReplaced, RequestToDeposedLeader, ResponseAfterTimeout};
        [
            LeaderReplaced,
            RequestToDeposedLeader,
            CrashWithRequestInFlight,
            ResponseAfterTimeout,
        ]
        .map(count)
        .to_vec()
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
        let [n1, n2] = [HostId(1), HostId(2)];
        let events = [
            (600, n1, delivery(CLIENT)),
            (700, n1, delivery(n2)),
            (800, n1, delivery(CLIENT)),
        ];
        assert_eq!(counts(&[(100, 1), (500, 2)], &events), [1, 1, 0, 0]);
        assert_eq!(
            counts(&[(100, 1), (200, 2), (300, 1), (500, 2)], &events),
            [0, 0, 0, 0],
            "every node acknowledges writes"
        );
    }

    #[test]
    fn reported_roles_take_precedence_over_acknowledgements() {
        let claims = |ms, node| {
            (
                ms,
                HostId(node),
                EventKind::Role {
                    role: Role::Leader,
                    scope: KeyScope::All,
                    term: ms,
                },
            )
        };
        let forwarded = [(100, 1), (500, 2), (900, 1), (1300, 2)];
        assert_eq!(
            counts(&forwarded, &[claims(1, 1), claims(1400, 1)]),
            [0, 0, 0, 0],
            "a follower that forwards responses is not a leader"
        );
        assert_eq!(counts(&forwarded, &[claims(1, 1), claims(2, 2)]), [1, 0, 0, 0]);
    }

    #[test]
    fn requests_are_pending_until_response_and_responses_in_flight_until_read() {
        let node = HostId(1);
        let (request, response, delivered) = (
            (1, node, delivery(CLIENT)),
            (2, node, send(CLIENT, node)),
            (3, CLIENT, delivery(node)),
        );
        assert_eq!(counts(&[], &[request, (2, node, EventKind::Crash)]), [0, 0, 1, 0]);
        assert_eq!(
            counts(&[], &[request, response, delivered, (4, node, EventKind::Crash)]),
            [0, 0, 0, 0]
        );
        assert_eq!(counts(&[], &[request, response]), [0, 0, 0, 1]);
    }
}
