//! Effective membership: a node uses the latest configuration in its log, whether or not that entry is committed (Raft
//! dissertation, section 4.1).
//!
//! A node keeps its configuration in memory, and must update it when it appends or deletes entries, installs a
//! snapshot, or restarts. A mistake would otherwise show only if that node led during a suitable partition.
//!
//! A node's memory may be ahead of its storage, so the two are not compared. By log matching, the last entry of a log
//! determines all earlier ones, and thus the configuration.

use super::replicas::ReplicaState;
use super::{LeaderId, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{EventKind, HostId, HostSet, LogPosition, Trace};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

/// The logs of all leaders of a run. Each continues a prefix of an earlier one.
#[derive(Default)]
struct LogTree {
    /// The entries that any node has stored.
    entries: BTreeSet<LogPosition>,
    /// The entry that precedes the first one of each leader.
    predecessors: BTreeMap<LeaderId, LogPosition>,
    /// The voters of each configuration entry.
    voters: BTreeMap<LogPosition, HostSet>,
}

impl LogTree {
    /// Collects every stored entry and configuration, and the entry from which each leader continued the log.
    fn from_trace(trace: &Trace) -> LogTree {
        let mut tree = LogTree::default();
        let mut cluster = ReplicaSet::default();

        for event in &trace.events {
            match event.kind {
                EventKind::Append { at, .. } => {
                    tree.entries.insert(at);
                    tree.record_predecessor(at, cluster.node(event.host));
                }
                EventKind::Members { at, voters, joint, .. } => {
                    let known = tree.voters.entry(at).or_default();
                    *known = known.union(voters).union(joint);
                }
                _ => {}
            }
            cluster.apply(event);
        }
        tree
    }

    /// Records the entry that precedes `at` in the log of `replica`, if `at` is the first entry of its leader.
    fn record_predecessor(&mut self, at: LogPosition, replica: &ReplicaState) {
        let leader = LeaderId::from(at);
        if let Some(previous_index) = at.index.checked_sub(1)
            && let Some(previous_leader) = replica.leader_at(previous_index)
            && previous_leader < leader
        {
            let predecessor = previous_leader.position(previous_index);
            self.predecessors.entry(leader).or_insert(predecessor);
        }
    }

    /// Returns the index and the voters of the latest configuration in the log that ends at `last`, or `None` if the
    /// trace does not show that log.
    fn latest_configuration(&self, last: LogPosition) -> Option<(u64, HostSet)> {
        let mut end = *self.entries.get(&last)?;
        loop {
            let leader = LeaderId::from(end);
            if let Some((at, voters)) = self.voters.range(leader.position(0)..=end).next_back() {
                return Some((at.index, *voters));
            }
            end = *self.predecessors.get(&leader)?;
        }
    }
}

/// Returns a violation for the first node that reports another configuration than its log holds.
pub(super) fn check(trace: &Trace) -> Option<Violation> {
    // Most systems do not report their effective configuration.
    let tree = LazyCell::new(|| LogTree::from_trace(trace));

    trace.events.iter().find_map(|event| {
        let EventKind::EffectiveMembers { last, index, voters } = event.kind else {
            return None;
        };
        let (latest_index, latest_voters) = tree.latest_configuration(last)?;
        if index == latest_index && voters == latest_voters {
            return None;
        }

        let finding = WrongConfiguration {
            time: Seconds(event.time),
            node: event.host,
            voters,
            index,
            latest_voters,
            latest_index,
        };
        Some(violation(CheckName::Membership, event, &[event.host], &[], finding))
    })
}

/// A configuration in use that is not the latest in the node's log.
#[derive(Debug, thiserror::Error)]
#[error(
    "at {time}, {node} used the voters [{voters}] of index {index}, but the latest configuration in its log has \
     the voters [{latest_voters}], at index {latest_index} (Raft dissertation, section 4.1)"
)]
struct WrongConfiguration {
    time: Seconds,
    node: HostId,
    voters: HostSet,
    index: u64,
    latest_voters: HostSet,
    latest_index: u64,
}

impl Finding for WrongConfiguration {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    /// n1 removes n3 at index 2, and n2 replaces that entry in term 2. Returns whether n3 may then use the given
    /// configuration with a log that ends at `last`.
    fn may_use(last: LogPosition, index: u64, voters: &[u16]) -> bool {
        let voters = voters.iter().copied().map(n).collect();
        let steps = [
            (N1, members(1, &[N1, N2, N3], &[])),
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N2, append(at(TERM_1, N1, 1), 1)),
            (N1, members(2, &[N1, N2], &[])),
            (N1, append(at(TERM_1, N1, 2), 2)),
            (N3, EventKind::EffectiveMembers { last, index, voters }),
            (N2, append(at(TERM_2, N2, 2), 3)),
        ];
        !violated(&steps).contains(&CheckName::Membership)
    }

    #[test]
    fn uncommitted_configuration_takes_effect() {
        assert!(may_use(at(TERM_1, N1, 2), 2, &[N1, N2]));
        assert!(!may_use(at(TERM_1, N1, 2), 1, &[N1, N2, N3]));
        assert!(!may_use(at(TERM_1, N1, 2), 2, &[N1, N2, N3]));
    }

    #[test]
    fn deleted_configuration_no_longer_applies() {
        assert!(may_use(at(TERM_2, N2, 2), 1, &[N1, N2, N3]));
        assert!(!may_use(at(TERM_2, N2, 2), 2, &[N1, N2]));
    }
}
