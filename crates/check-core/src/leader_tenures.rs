//! Leadership intervals: which node acted as leader for which keys, and when. Used by the split-brain check and for
//! comparing systems.
//!
//! A node acts as leader from its `Role` event until its next `Role` event for the same scope, or until it crashes.
//! This reflects only the node's own belief. Two nodes that both believe they are leader do not by themselves
//! constitute split-brain, since a deposed leader legitimately does so for a while.

use crate::history::{History, Operation};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, KeyScope, Role, Trace};
use std::collections::BTreeMap;
use std::time::Duration;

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
    let mut open: BTreeMap<(HostId, KeyScope), LeaderTenure> = BTreeMap::new();
    let mut tenures = Vec::new();
    let end = trace.events.last().map_or(ScenarioTime::ZERO, |event| event.time);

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
                        until: end,
                    };
                    open.insert((node, scope), tenure);
                }
            }
            EventKind::Crash => {
                for (_, mut tenure) in open.extract_if(.., |_, tenure| tenure.node == node) {
                    tenure.until = event.time;
                    tenures.push(tenure);
                }
            }
            _ => {}
        }
    }

    tenures.extend(open.into_values());
    tenures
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

/// Returns all overlaps between leader tenures in a sorted trace, in chronological order. A new overlap starts whenever
/// the set of nodes changes.
pub fn overlaps(trace: &Trace) -> Vec<LeaderOverlap> {
    tenure_overlaps(tenures(trace))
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

/// Returns the intervals in which two or more of `tenures` have the same scope and different nodes.
fn tenure_overlaps(tenures: impl IntoIterator<Item = LeaderTenure>) -> Vec<LeaderOverlap> {
    let mut edges = Vec::new();
    for tenure in tenures {
        let edge = |time, change| TenureEdge {
            time,
            scope: tenure.scope,
            node: tenure.node,
            change,
        };
        edges.push(edge(tenure.from, 1));
        edges.push(edge(tenure.until, -1));
    }
    edges.sort();

    // Count the open tenures of each node, because a new term may open before or after the old one closes.
    let mut acting: BTreeMap<KeyScope, BTreeMap<HostId, i32>> = BTreeMap::new();
    let mut overlaps: Vec<LeaderOverlap> = Vec::new();
    let mut previous_edge = ScenarioTime::ZERO;
    for edge in edges {
        let nodes = concurrent_leaders(&acting);
        if !nodes.is_empty() && edge.time > previous_edge {
            match overlaps.last_mut() {
                Some(last) if last.until == previous_edge && last.nodes == nodes => last.until = edge.time,
                _ => overlaps.push(LeaderOverlap {
                    from: previous_edge,
                    until: edge.time,
                    nodes,
                }),
            }
        }

        previous_edge = edge.time;
        *acting.entry(edge.scope).or_default().entry(edge.node).or_default() += edge.change;
    }
    overlaps
}

/// Returns the nodes that share leadership of some scope with another node.
fn concurrent_leaders(acting: &BTreeMap<KeyScope, BTreeMap<HostId, i32>>) -> HostSet {
    let active_nodes = |counts: &BTreeMap<HostId, i32>| -> HostSet {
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
pub fn acks_during_overlaps(overlaps: &[LeaderOverlap], history: &History, trace: &Trace) -> BTreeMap<HostId, u64> {
    let mut acknowledged: BTreeMap<HostId, u64> = overlaps
        .iter()
        .flat_map(|overlap| overlap.nodes.iter())
        .map(|node| (node, 0))
        .collect();

    let recorded = trace
        .events
        .iter()
        .filter(|event| matches!(event.kind, EventKind::Acknowledge { .. }));
    let mut acks: Vec<(HostId, ScenarioTime)> = recorded.map(|event| (event.host, event.time)).collect();
    if acks.is_empty() {
        let response = |operation: &Operation| Some((operation.acknowledger()?.node, operation.end));
        acks = history.operations.iter().filter_map(response).collect();
    }

    for (node, time) in acks {
        if overlap_at(overlaps, node, time).is_some() {
            *acknowledged.entry(node).or_insert(0) += 1;
        }
    }
    acknowledged
}

/// Returns the total time during which two nodes both acknowledged writes as leaders for the same keys.
///
/// Within a [`LeaderOverlap`], a node counts as a writer from the completion of its first acknowledged write until the
/// invocation of its last acknowledged write. A deposed Raft leader therefore never adds to the total. It may still
/// respond to an old write, but it cannot commit a write that was invoked after the new leader's first acknowledgement.
pub fn concurrent_writers(overlaps: &[LeaderOverlap], history: &History) -> Duration {
    // The first response and the last invocation for each overlap, node and term.
    let mut spans = BTreeMap::new();
    for write in history
        .operations
        .iter()
        .filter(|operation| operation.is_acknowledged_write())
    {
        let Some(by) = write.acknowledger() else { continue };
        let Some(overlap) = overlap_at(overlaps, by.node, write.end) else {
            continue;
        };

        let span = spans.entry((overlap, by)).or_insert(LeaderTenure {
            node: by.node,
            scope: KeyScope::All,
            term: by.term,
            from: ScenarioTime::NEVER,
            until: ScenarioTime::ZERO,
        });
        span.from = span.from.min(write.end);
        span.until = span.until.max(write.start);
    }

    let writing = spans.into_values().filter(|span| span.from < span.until);
    total_duration(&tenure_overlaps(writing))
}

/// Returns the index of the overlap that involves `node` at `time`.
fn overlap_at(overlaps: &[LeaderOverlap], node: HostId, time: ScenarioTime) -> Option<usize> {
    let index = overlaps.partition_point(|overlap| overlap.until <= time);
    let overlap = overlaps.get(index)?;
    (overlap.from <= time && overlap.nodes.contains(node)).then_some(index)
}

/// Counts how often leadership of a scope moved to a different node. The first leader of a scope does not count.
pub fn count_leader_changes(trace: &Trace) -> u64 {
    let mut last: BTreeMap<KeyScope, HostId> = BTreeMap::new();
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

/// Returns the number of operations that each node acknowledged, keyed by node name. Includes nodes with none.
pub fn acks_by_node(history: &History, trace: &Trace) -> BTreeMap<String, u64> {
    let mut acks: BTreeMap<String, u64> = trace.node_ids().map(|node| (trace.name(node).to_owned(), 0)).collect();
    for by in history
        .operations
        .iter()
        .filter_map(|operation| operation.acknowledger())
    {
        *acks.entry(trace.name(by.node).to_owned()).or_default() += 1;
    }
    acks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, OperationStatus};
    use schism_trace::kv::{Key, Op, Response};

    fn trace(steps: &[(u64, u16, EventKind)]) -> Trace {
        crate::test_trace(3, steps.iter().copied())
    }

    fn overlap_duration(trace: &Trace) -> Duration {
        total_duration(&overlaps(trace))
    }

    fn role(role: Role, shard: u16, term: u64) -> EventKind {
        EventKind::Role {
            role,
            scope: KeyScope::Shard(shard),
            term,
        }
    }

    fn put(node: u16, start: u64, end: u64) -> Operation {
        let by = Some(Acknowledger {
            node: HostId(node),
            term: u64::from(node),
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
            (10, 1, role(Leader, 0, 1)),
            (20, 2, role(Leader, 1, 1)), // another shard
            (30, 2, role(Leader, 0, 2)),
            (40, 1, role(Follower, 0, 1)),
            (50, 1, role(Leader, 0, 3)),
            (55, 2, EventKind::Crash),
            (90, 1, EventKind::Crash),
        ]);
        assert_eq!(overlap_duration(&overlapping), Duration::from_nanos(10 + 5));
        assert_eq!(
            count_leader_changes(&overlapping),
            2,
            "shard 0 moves from n1 to n2 and back; shard 1 never moves"
        );

        let new_term = trace(&[
            (10, 1, role(Leader, 0, 1)),
            (20, 1, role(Leader, 0, 2)),
            (30, 1, EventKind::Crash),
        ]);
        assert_eq!(
            overlap_duration(&new_term),
            Duration::ZERO,
            "a node does not overlap with itself"
        );
        assert_eq!(count_leader_changes(&new_term), 0);

        let handed_over = trace(&[
            (10, 1, role(Leader, 0, 1)),
            (20, 1, role(Follower, 0, 1)),
            (20, 2, role(Leader, 0, 2)),
        ]);
        assert_eq!(overlap_duration(&handed_over), Duration::ZERO);

        let handed_back = trace(&[
            (10, 2, role(Leader, 0, 1)),
            (20, 2, role(Follower, 0, 1)),
            (20, 1, role(Leader, 0, 2)),
            (30, 1, EventKind::Crash),
        ]);
        assert_eq!(overlaps(&handed_back), [], "zero-length overlaps are ignored");
    }

    #[test]
    fn acks_by_node_lists_every_node() {
        let history = History {
            operations: vec![put(3, 0, 1), put(1, 0, 1), put(3, 0, 1)],
        };
        let acks = BTreeMap::from([("n1".to_owned(), 1), ("n2".to_owned(), 0), ("n3".to_owned(), 2)]);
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
            (10, 1, role(Leader, 0, 1)),
            (15, 1, ack),
            (20, 2, role(Leader, 0, 1)),
            (25, 1, ack),
            (26, 2, ack),
            (27, 2, ack),
            (30, 1, role(Follower, 0, 1)),
            (35, 2, ack),
        ]);

        let nodes = [HostId(1), HostId(2)].into_iter().collect();
        assert_eq!(
            overlaps(&trace),
            [LeaderOverlap {
                from: ScenarioTime::from_nanos(20),
                until: ScenarioTime::from_nanos(30),
                nodes
            }]
        );

        let acknowledged = acks_during_overlaps(&overlaps(&trace), &History::default(), &trace);
        assert_eq!(acknowledged, BTreeMap::from([(HostId(1), 1), (HostId(2), 2)]));
    }

    #[test]
    fn concurrent_writers_count_only_while_both_accept_new_writes() {
        let measure = |shard: u16, operations: &[Operation]| {
            let roles = [
                (10, 1, role(Role::Leader, 0, 1)),
                (20, 2, role(Role::Leader, shard, 2)),
                (99, 1, EventKind::Crash),
            ];
            let operations = operations.to_vec();
            concurrent_writers(&overlaps(&trace(&roles)), &History { operations })
        };

        let both = [put(1, 21, 22), put(2, 29, 30), put(1, 70, 71), put(2, 80, 81)];
        assert_eq!(measure(0, &both), Duration::from_nanos(40));
        assert_eq!(measure(1, &both), Duration::ZERO, "the nodes lead different shards");

        let late_response = [put(1, 21, 22), put(2, 29, 30), put(1, 25, 71), put(2, 80, 81)];
        assert_eq!(
            measure(0, &late_response),
            Duration::ZERO,
            "n1 only responds late to an old write"
        );
        assert_eq!(
            measure(0, &[put(2, 29, 30), put(2, 80, 81)]),
            Duration::ZERO,
            "n1 acknowledges no writes"
        );
    }

    #[test]
    fn overlap_ends_when_node_set_changes() {
        use Role::{Follower, Leader};
        let trace = trace(&[
            (10, 1, role(Leader, 0, 1)),
            (20, 2, role(Leader, 0, 1)),
            // Another shard and another term, but the same two nodes.
            (25, 1, role(Leader, 1, 1)),
            (25, 2, role(Leader, 1, 1)),
            (28, 2, role(Leader, 0, 2)),
            (30, 3, role(Leader, 0, 3)),
            (40, 1, role(Follower, 0, 1)),
            (40, 1, role(Follower, 1, 1)),
            (50, 2, EventKind::Crash),
        ]);

        let overlap = |from, until, nodes: &[u16]| LeaderOverlap {
            from: ScenarioTime::from_nanos(from),
            until: ScenarioTime::from_nanos(until),
            nodes: nodes.iter().copied().map(HostId).collect(),
        };
        let expected = [
            overlap(20, 30, &[1, 2]),
            overlap(30, 40, &[1, 2, 3]),
            overlap(40, 50, &[2, 3]),
        ];
        assert_eq!(overlaps(&trace), expected);
    }

    #[test]
    fn crash_ends_overlap_but_pause_does_not() {
        let after = |stop, start| {
            trace(&[
                (10, 1, role(Role::Leader, 0, 1)),
                (20, 1, stop),
                (30, 2, role(Role::Leader, 0, 1)),
                (40, 1, start),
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
