//! Leadership intervals: which node acted as leader for which keys, and when. Used by the split-brain check and for
//! comparing systems.
//!
//! A node acts as leader from its `Role` event until its next `Role` event for the same scope, or until it crashes.
//! This reflects only the node's own belief. Two nodes that both believe they are leader do not by themselves
//! constitute split-brain, since a deposed leader legitimately does so for a while. A paused node keeps its belief, but
//! cannot act on it: see [`running_tenures`].

use crate::history::{History, Operation};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, KeyScope, Role, Trace};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tiny_sort::stable::{sort, sort_by_key};

/// An interval in which one node acted as leader of one scope in one term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderTenure {
    /// The node that acted as leader.
    pub node: HostId,
    /// The keys for which the node was leader.
    pub scope: KeyScope,
    /// The node's term or epoch.
    pub term: u64,
    /// The start of the tenure.
    pub from: ScenarioTime,
    /// The end of the tenure, or the end of the trace if the node was still leader.
    pub until: ScenarioTime,
}

/// Returns all leader tenures in a sorted trace, ordered by end time.
pub fn tenures(trace: &Trace) -> Vec<LeaderTenure> {
    let mut open: LiteMap<(HostId, KeyScope), LeaderTenure> = LiteMap::new();
    let mut tenures = Vec::new();
    let trace_end = trace.events.last().map_or(ScenarioTime::ZERO, |event| event.time);

    for event in &trace.events {
        let node = event.host;
        match event.kind {
            EventKind::Role { role, scope, term } => {
                if let Some(mut tenure) = open.remove(&(node, scope)) {
                    tenure.until = event.time;
                    tenures.push(tenure);
                }

                if role == Role::Leader {
                    let tenure = LeaderTenure {
                        node,
                        scope,
                        term,
                        from: event.time,
                        until: trace_end,
                    };
                    open.insert((node, scope), tenure);
                }
            }
            EventKind::Crash => {
                for tenure in open.values().filter(|tenure| tenure.node == node) {
                    tenures.push(LeaderTenure {
                        until: event.time,
                        ..*tenure
                    });
                }
                open.retain(|_, tenure| tenure.node != node);
            }
            _ => {}
        }
    }

    tenures.extend(open.values());
    tenures
}

/// Returns the parts of [`tenures`] in which the node was not paused.
pub fn running_tenures(trace: &Trace) -> Vec<LeaderTenure> {
    let mut running = tenures(trace);
    for (node, pause) in pauses(trace) {
        let is_interrupted =
            |tenure: &mut LeaderTenure| tenure.node == node && tenure.from < pause.end && pause.start < tenure.until;
        let interrupted: Vec<LeaderTenure> = running.extract_if(.., is_interrupted).collect();

        for tenure in interrupted {
            let before = LeaderTenure {
                until: pause.start,
                ..tenure
            };
            let after = LeaderTenure {
                from: pause.end,
                ..tenure
            };
            running.extend([before, after].into_iter().filter(|part| part.from < part.until));
        }
    }
    running
}

/// Returns each pause with its node.
fn pauses(trace: &Trace) -> Vec<(HostId, Range<ScenarioTime>)> {
    let mut pauses = Vec::new();
    let mut paused_since = LiteMap::new_vec();
    for event in &trace.events {
        match event.kind {
            EventKind::Pause => {
                paused_since.entry(event.host).or_insert(event.time);
            }
            EventKind::Resume | EventKind::Crash => {
                if let Some(start) = paused_since.remove(&event.host) {
                    pauses.push((event.host, start..event.time));
                }
            }
            _ => {}
        }
    }

    for (node, start) in paused_since {
        pauses.push((node, start..ScenarioTime::NEVER));
    }
    pauses
}

/// The tenures of two nodes that were leader for the same keys at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderPair {
    /// The tenure with the lower term or, if the terms are equal, the earlier start.
    pub older: LeaderTenure,
    /// The other tenure.
    pub newer: LeaderTenure,
    /// The start of the time that they share.
    pub from: ScenarioTime,
    /// The end of that time.
    pub until: ScenarioTime,
}

impl LeaderPair {
    /// Returns whether both nodes were leader at `time`. Both ends count, because a node can act and change its role at
    /// one instant.
    pub fn covers(&self, time: ScenarioTime) -> bool {
        (self.from..=self.until).contains(&time)
    }

    /// Returns the time for which both nodes were leader.
    pub fn duration(&self) -> Duration {
        self.until - self.from
    }
}

/// Returns all pairs among `tenures`, in the order in which they began.
pub fn pairs(mut tenures: Vec<LeaderTenure>) -> Vec<LeaderPair> {
    sort_by_key(&mut tenures, |tenure| (tenure.term, tenure.from));

    let mut pairs = Vec::new();
    for (index, &older) in tenures.iter().enumerate() {
        for &newer in &tenures[index + 1..] {
            let from = older.from.max(newer.from);
            let until = older.until.min(newer.until);
            if older.node != newer.node && older.scope == newer.scope && from < until {
                pairs.push(LeaderPair {
                    older,
                    newer,
                    from,
                    until,
                });
            }
        }
    }
    sort_by_key(&mut pairs, |pair| pair.from);
    pairs
}

/// An interval in which two or more nodes acted as leader for the same keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderOverlap {
    /// The start of the overlap.
    pub from: ScenarioTime,
    /// The end of the overlap.
    pub until: ScenarioTime,
    /// The nodes that acted as leader.
    pub nodes: HostSet,
}

/// The start or end of a tenure.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TenureEdge {
    time: ScenarioTime,
    scope: KeyScope,
    node: HostId,
    /// 1 for a start, and -1 for an end.
    change: i32,
}

/// Returns all overlaps between leader tenures in a sorted trace, in chronological order. A new overlap starts whenever
/// the set of nodes changes.
pub fn overlaps(trace: &Trace) -> Vec<LeaderOverlap> {
    let mut edges = Vec::new();
    for tenure in tenures(trace) {
        let edge = |time, change| TenureEdge {
            time,
            scope: tenure.scope,
            node: tenure.node,
            change,
        };
        edges.push(edge(tenure.from, 1));
        edges.push(edge(tenure.until, -1));
    }
    sort(&mut edges);

    // Count the open tenures of each node, because a new term may open before or after the old one closes.
    let mut acting: LiteMap<KeyScope, LiteMap<HostId, i32>> = LiteMap::new();
    let mut overlaps: Vec<LeaderOverlap> = Vec::new();
    let mut previous_edge = ScenarioTime::ZERO;
    for edge in edges {
        // `acting` describes the time between the previous edge and this one.
        let nodes = concurrent_leaders(&acting);
        if !nodes.is_empty() && edge.time > previous_edge {
            push_or_extend(
                &mut overlaps,
                LeaderOverlap {
                    from: previous_edge,
                    until: edge.time,
                    nodes,
                },
            );
        }

        previous_edge = edge.time;
        let open_tenures = acting.entry(edge.scope).or_default().entry(edge.node).or_default();
        *open_tenures += edge.change;
    }
    overlaps
}

/// Appends `overlap`, or merges it into the last one if that is adjacent and has the same nodes.
fn push_or_extend(overlaps: &mut Vec<LeaderOverlap>, overlap: LeaderOverlap) {
    match overlaps.last_mut() {
        Some(last) if last.until == overlap.from && last.nodes == overlap.nodes => last.until = overlap.until,
        _ => overlaps.push(overlap),
    }
}

/// Returns the nodes that share leadership of some scope with another node.
fn concurrent_leaders(acting: &LiteMap<KeyScope, LiteMap<HostId, i32>>) -> HostSet {
    let active_nodes = |counts: &LiteMap<HostId, i32>| -> HostSet {
        counts
            .iter()
            .filter(|(_, count)| **count > 0)
            .map(|(node, _)| *node)
            .collect()
    };
    acting
        .values()
        .map(active_nodes)
        .filter(|nodes| nodes.len() > 1)
        .fold(HostSet::EMPTY, HostSet::union)
}

/// Returns the total duration of `overlaps`.
pub fn total_duration(overlaps: &[LeaderOverlap]) -> Duration {
    overlaps.iter().map(|overlap| overlap.until - overlap.from).sum()
}

/// Counts the operations that each node acknowledged during the overlaps in which it took part.
///
/// Third-party nodes do not record acknowledgements. For them, this counts the responses that clients received, at the
/// time of receipt.
pub fn acks_during_overlaps(overlaps: &[LeaderOverlap], history: &History, trace: &Trace) -> LiteMap<HostId, u64> {
    let mut counts = LiteMap::new_vec();
    for node in overlaps.iter().flat_map(|overlap| overlap.nodes.iter()) {
        counts.insert(node, 0);
    }

    for (node, time) in acknowledgements(history, trace) {
        if overlap_at(overlaps, node, time).is_some() {
            *counts.entry(node).or_insert(0) += 1;
        }
    }
    counts
}

/// Returns the node and time of each acknowledgement in `trace` or, if it has none, of each response in `history`.
fn acknowledgements(history: &History, trace: &Trace) -> Vec<(HostId, ScenarioTime)> {
    let recorded: Vec<_> = trace
        .events
        .iter()
        .filter(|event| matches!(event.kind, EventKind::Acknowledge { .. }))
        .map(|event| (event.host, event.time))
        .collect();
    if !recorded.is_empty() {
        return recorded;
    }

    let response = |operation: &Operation| Some((operation.acknowledger()?.node, operation.end));
    history.operations.iter().filter_map(response).collect()
}

/// Returns the index of the overlap that involves `node` at `time`.
fn overlap_at(overlaps: &[LeaderOverlap], node: HostId, time: ScenarioTime) -> Option<usize> {
    let index = overlaps.partition_point(|overlap| overlap.until <= time);
    let overlap = overlaps.get(index)?;
    (overlap.from <= time && overlap.nodes.contains(node)).then_some(index)
}

/// Counts how often leadership of a scope moved to a different node. The first leader of a scope does not count.
pub fn count_leader_changes(trace: &Trace) -> u64 {
    let mut last: LiteMap<KeyScope, HostId> = LiteMap::new();
    let mut changes = 0;
    for event in &trace.events {
        if let EventKind::Role {
            role: Role::Leader,
            scope,
            ..
        } = event.kind
        {
            let previous = last.insert(scope, event.host);
            if previous.is_some_and(|previous| previous != event.host) {
                changes += 1;
            }
        }
    }
    changes
}

/// Returns the number of operations that each node acknowledged. Includes nodes with none.
pub fn acks_by_node(history: &History, trace: &Trace) -> BTreeMap<HostId, u64> {
    let mut acks = BTreeMap::new();
    acks.extend(trace.node_ids().map(|node| (node, 0)));
    for by in history
        .operations
        .iter()
        .filter_map(|operation| operation.acknowledger())
    {
        *acks.entry(by.node).or_default() += 1;
    }
    acks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, OperationStatus};
    use crate::test_steps::{N1, N2, N3, at_ns};
    use schism_trace::KeyScope::Shard;
    use schism_trace::kv::{Key, Op, Response};

    struct Term(u64);

    fn trace(steps: &[(u64, u16, EventKind)]) -> Trace {
        crate::test_trace(3, steps.iter().copied())
    }

    fn overlap_duration(trace: &Trace) -> Duration {
        total_duration(&overlaps(trace))
    }

    fn role(role: Role, scope: KeyScope, Term(term): Term) -> EventKind {
        EventKind::Role { role, scope, term }
    }

    /// Creates a put that `node` acknowledges.
    fn put(node: HostId, Range { start, end }: Range<u64>) -> Operation {
        let by = Some(Acknowledger {
            node,
            term: u64::from(node.0),
        });
        let status = OperationStatus::Ok {
            outcome: Response::Done,
            by,
        };
        Operation::new(
            0,
            Op::Put {
                key: Key(1),
                value: start,
            },
            crate::test_interval(start..end),
            status,
        )
    }

    #[test]
    fn overlap_requires_same_scope_and_ends_on_crash() {
        use Role::{Follower, Leader};
        let overlapping = trace(&[
            at_ns(10, N1, role(Leader, Shard(0), Term(1))),
            at_ns(20, N2, role(Leader, Shard(1), Term(1))), // another shard
            at_ns(30, N2, role(Leader, Shard(0), Term(2))),
            at_ns(40, N1, role(Follower, Shard(0), Term(1))),
            at_ns(50, N1, role(Leader, Shard(0), Term(3))),
            at_ns(55, N2, EventKind::Crash),
            at_ns(90, N1, EventKind::Crash),
        ]);

        // Both nodes lead shard 0 from 30 to 40, and from 50 to 55.
        assert_eq!(overlap_duration(&overlapping), Duration::from_nanos(10 + 5));
        assert_eq!(
            count_leader_changes(&overlapping),
            2,
            "shard 0 moves from n1 to n2 and back; shard 1 never moves"
        );
    }

    #[test]
    fn new_term_of_same_leader_is_no_overlap() {
        use Role::Leader;
        let new_term = trace(&[
            at_ns(10, N1, role(Leader, Shard(0), Term(1))),
            at_ns(20, N1, role(Leader, Shard(0), Term(2))),
            at_ns(30, N1, EventKind::Crash),
        ]);
        assert_eq!(
            overlap_duration(&new_term),
            Duration::ZERO,
            "a node does not overlap with itself"
        );
        assert_eq!(count_leader_changes(&new_term), 0);
    }

    #[test]
    fn instant_handover_is_no_overlap() {
        use Role::{Follower, Leader};
        let handed_over = trace(&[
            at_ns(10, N1, role(Leader, Shard(0), Term(1))),
            at_ns(20, N1, role(Follower, Shard(0), Term(1))),
            at_ns(20, N2, role(Leader, Shard(0), Term(2))),
        ]);
        assert_eq!(overlap_duration(&handed_over), Duration::ZERO);

        let handed_back = trace(&[
            at_ns(10, N2, role(Leader, Shard(0), Term(1))),
            at_ns(20, N2, role(Follower, Shard(0), Term(1))),
            at_ns(20, N1, role(Leader, Shard(0), Term(2))),
            at_ns(30, N1, EventKind::Crash),
        ]);
        assert_eq!(overlaps(&handed_back), [], "zero-length overlaps are ignored");
    }

    #[test]
    fn acks_by_node_lists_every_node() {
        let history = History {
            operations: vec![put(N3, 0..1), put(N1, 0..1), put(N3, 0..1)],
        };
        let acks = BTreeMap::from([(N1, 1), (N2, 0), (N3, 2)]);
        assert_eq!(acks_by_node(&history, &trace(&[])), acks);
    }

    #[test]
    fn acknowledgements_count_only_during_overlap() {
        use Role::{Follower, Leader};
        let request_id = schism_trace::kv::RequestId {
            session: 1,
            sequence: 1,
        };
        let ack = EventKind::Acknowledge {
            request_id,
            key: schism_trace::kv::Key(1),
            term: 1,
        };
        let trace = trace(&[
            at_ns(10, N1, role(Leader, Shard(0), Term(1))),
            at_ns(15, N1, ack),
            at_ns(20, N2, role(Leader, Shard(0), Term(1))),
            at_ns(25, N1, ack),
            at_ns(26, N2, ack),
            at_ns(27, N2, ack),
            at_ns(30, N1, role(Follower, Shard(0), Term(1))),
            at_ns(35, N2, ack),
        ]);

        let nodes = [N1, N2].into_iter().collect();
        assert_eq!(
            overlaps(&trace),
            [LeaderOverlap {
                from: ScenarioTime::from_nanos(20),
                until: ScenarioTime::from_nanos(30),
                nodes
            }]
        );

        let acknowledged = acks_during_overlaps(&overlaps(&trace), &History::default(), &trace);
        assert_eq!(acknowledged.as_slice(), [(N1, 1), (N2, 2)]);
    }

    #[test]
    fn paused_leader_forms_no_pair() {
        let shared_periods = |end_of_pause| {
            let trace = trace(&[
                at_ns(10, N1, role(Role::Leader, Shard(0), Term(1))),
                at_ns(20, N2, role(Role::Leader, Shard(0), Term(2))),
                at_ns(30, N1, EventKind::Pause),
                at_ns(50, N1, end_of_pause),
                at_ns(60, N2, EventKind::Crash),
            ]);
            let pairs = pairs(running_tenures(&trace));
            assert!(pairs.iter().all(|pair| pair.older.node == N1), "{pairs:?}");

            let periods = pairs.iter().map(|pair| (pair.from.as_nanos(), pair.until.as_nanos()));
            periods.collect::<Vec<_>>()
        };

        assert_eq!(shared_periods(EventKind::Resume), [(20, 30), (50, 60)]);
        assert_eq!(shared_periods(EventKind::Crash), [(20, 30)]);
        assert_eq!(shared_periods(EventKind::Rename), [(20, 30)], "the pause never ends");
    }

    #[test]
    fn overlap_ends_when_node_set_changes() {
        use Role::{Follower, Leader};
        let trace = trace(&[
            at_ns(10, N1, role(Leader, Shard(0), Term(1))),
            at_ns(20, N2, role(Leader, Shard(0), Term(1))),
            // Another shard and another term, but the same two nodes.
            at_ns(25, N1, role(Leader, Shard(1), Term(1))),
            at_ns(25, N2, role(Leader, Shard(1), Term(1))),
            at_ns(28, N2, role(Leader, Shard(0), Term(2))),
            at_ns(30, N3, role(Leader, Shard(0), Term(3))),
            at_ns(40, N1, role(Follower, Shard(0), Term(1))),
            at_ns(40, N1, role(Follower, Shard(1), Term(1))),
            at_ns(50, N2, EventKind::Crash),
        ]);

        let overlap = |nanos: Range<u64>, nodes: &[HostId]| LeaderOverlap {
            from: ScenarioTime::from_nanos(nanos.start),
            until: ScenarioTime::from_nanos(nanos.end),
            nodes: nodes.iter().copied().collect(),
        };
        let expected = [
            overlap(20..30, &[N1, N2]),
            overlap(30..40, &[N1, N2, N3]),
            overlap(40..50, &[N2, N3]),
        ];
        assert_eq!(overlaps(&trace), expected);
    }

    #[test]
    fn crash_ends_overlap_but_pause_does_not() {
        let after = |stop, start| {
            trace(&[
                at_ns(10, N1, role(Role::Leader, Shard(0), Term(1))),
                at_ns(20, N1, stop),
                at_ns(30, N2, role(Role::Leader, Shard(0), Term(1))),
                at_ns(40, N1, start),
            ])
        };

        assert_eq!(
            overlap_duration(&after(EventKind::Crash, EventKind::Start)),
            Duration::ZERO
        );
        assert_eq!(
            overlap_duration(&after(EventKind::Pause, EventKind::Resume)),
            Duration::from_nanos(10)
        );
    }
}
