//! State-machine safety: no two nodes, and no two incarnations of one node, apply different entries at one index.
//!
//! See the Raft paper, section 5.4.3 and figure 3, and `StateMachineSafety` in `raft.tla`. A restarted node reapplies
//! the entries whose effects it had not persisted, and must apply the same entries as before. A node must not skip an
//! entry.
//!
//! A node also must not restart with a state machine at a position that it never applied. The exception is a position
//! at which some node may have a snapshot, because the restarted node may have crashed while installing that snapshot.
//! Snapshot contents are compared by the snapshot agreement check.

use super::replicas::LogEntry;
use super::{ClusterState, LeaderId, Property, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, HostId, LogPosition};
use std::collections::{BTreeMap, BTreeSet};

/// Checker for the state machine safety invariant.
#[derive(Default)]
pub(crate) struct StateMachineSafety {
    /// The first entry that was applied at each index, and the node that applied it.
    applied: BTreeMap<u64, (LogEntry, HostId)>,
    machines: BTreeMap<HostId, AppliedPosition>,
    /// The positions at which some node has built a snapshot.
    snapshots: BTreeSet<LogPosition>,
}

/// The position of one node's state machine.
#[derive(Default)]
struct AppliedPosition {
    /// The last index applied in this incarnation; `None` after a start.
    last: Option<u64>,
    /// The last index covered by the node's newest snapshot, from which a new incarnation may resume.
    snapshot: Option<u64>,
    /// The highest index applied in any incarnation.
    max_applied: u64,
}

impl AppliedPosition {
    /// Returns whether applying `index` next would skip an entry. A log starts at index 0 or 1.
    fn skips(&self, index: u64) -> bool {
        index > self.last.or(self.snapshot).map_or(1, |last| last + 1)
    }
}

impl StateMachineSafety {
    /// Checks that the node skips no entry, and applies the same one as every other node did at this index.
    fn observe_apply(&mut self, event: &Event, at: LogPosition, payload: u64) -> Option<Violation> {
        let machine = self.machines.entry(event.host).or_default();
        if machine.skips(at.index) {
            let finding = ApplyViolation::SkippedEntries {
                node: event.host,
                index: at.index,
                time: Seconds(event.time),
            };
            return Some(violation(
                CheckName::StateMachineSafety,
                event,
                &[event.host],
                &[at.term],
                finding,
            ));
        }
        machine.last = Some(at.index);
        machine.max_applied = machine.max_applied.max(at.index);

        let leader = LeaderId::from(at);
        let entry = LogEntry { leader, payload };
        let (first, first_node) = *self.applied.entry(at.index).or_insert((entry, event.host));
        if first == entry {
            return None;
        }

        let finding = ApplyViolation::DifferentEntry {
            node: event.host,
            leader,
            index: at.index,
            time: Seconds(event.time),
            first_node,
            first_leader: first.leader,
        };
        let nodes = [first_node, event.host];
        let terms = [first.leader.term, at.term];
        Some(violation(CheckName::StateMachineSafety, event, &nodes, &terms, finding))
    }

    /// Checks that the node may start with a state machine at `upto`.
    fn check_restored(&mut self, event: &Event, upto: LogPosition, before: &ClusterState) -> Option<Violation> {
        // A leader can send a snapshot that it never finishes writing, and that the trace therefore lacks. A node
        // installs it only if it has not committed that position itself.
        let may_be_unrecorded = self.applied.contains_key(&upto.index) && before.node(event.host).reported < upto.index;

        let machine = self.machines.entry(event.host).or_default();
        if upto.index <= machine.max_applied || self.snapshots.contains(&upto) || may_be_unrecorded {
            machine.max_applied = machine.max_applied.max(upto.index);
            return None;
        }

        let finding = ApplyViolation::RestoredAhead {
            node: event.host,
            time: Seconds(event.time),
            index: upto.index,
            max_applied: machine.max_applied,
        };
        Some(violation(
            CheckName::StateMachineSafety,
            event,
            &[event.host],
            &[upto.term],
            finding,
        ))
    }
}

impl Property for StateMachineSafety {
    fn observe(&mut self, event: &Event, before: &ClusterState) -> Option<Violation> {
        let machine = self.machines.entry(event.host).or_default();
        match event.kind {
            EventKind::ApplyEntry { at, payload, .. } => return self.observe_apply(event, at, payload),
            EventKind::SnapshotBuilt { upto: Some(upto), .. } => {
                machine.snapshot = Some(upto.index);
                self.snapshots.insert(upto);
            }
            EventKind::SnapshotInstalled { upto: Some(upto), .. } => {
                machine.snapshot = Some(upto.index);
                machine.last = Some(upto.index);
                machine.max_applied = machine.max_applied.max(upto.index);
            }
            EventKind::Restored { upto } => {
                machine.last = upto.map(|upto| upto.index);
                return self.check_restored(event, upto?, before);
            }
            EventKind::Start => machine.last = None,
            _ => {}
        }
        None
    }
}

/// A violation of state machine safety.
#[derive(Debug, thiserror::Error)]
enum ApplyViolation {
    #[error(
        "{node} started at {time} with a state machine at index {index}, but had never applied an index above \
         {max_applied}"
    )]
    RestoredAhead {
        node: HostId,
        time: Seconds,
        index: u64,
        max_applied: u64,
    },
    #[error("{node} applied index {index} at {time} without applying all preceding entries")]
    SkippedEntries { node: HostId, index: u64, time: Seconds },
    #[error(
        "{node} applied an entry from {leader} at index {index} at {time}, but {} had applied a different entry from \
         {first_leader}",
        if .first_node == .node { format!("{first_node} itself") } else { .first_node.to_string() }
    )]
    DifferentEntry {
        node: HostId,
        leader: LeaderId,
        index: u64,
        time: Seconds,
        first_node: HostId,
        first_leader: LeaderId,
    },
}

impl Finding for ApplyViolation {}

#[cfg(test)]
mod tests {
    use super::super::{check, testing::*};
    use super::*;

    fn violates_state_machine_safety(steps: &[(u16, EventKind)]) -> bool {
        violated(steps).contains(&CheckName::StateMachineSafety)
    }

    #[test]
    fn reapplying_after_restart_is_legal() {
        let once = [
            (1, apply(at(1, 1, 1), 1)),
            (1, apply(at(1, 1, 2), 2)),
            (2, apply(at(1, 1, 1), 1)),
        ];
        let mut again = once.to_vec();
        again.extend([(1, EventKind::Crash), (1, EventKind::Start)]);
        again.extend(once);
        assert_eq!(violated(&again[..7]), []);
    }

    #[test]
    fn skipping_an_entry_is_detected_but_resuming_from_snapshot_is_legal() {
        let resume = |from: EventKind, at_index| [(1, from), (1, apply(at(1, 1, at_index), 1))];
        assert!(violates_state_machine_safety(&resume(apply(at(1, 1, 1), 1), 3)));
        assert!(!violates_state_machine_safety(&resume(apply(at(1, 1, 1), 1), 2)));
        assert!(
            violates_state_machine_safety(&[(1, apply(at(1, 1, 2), 1))]),
            "the first entry was skipped"
        );

        let installed = snapshot_installed(at(1, 1, 7));
        assert!(!violates_state_machine_safety(&resume(installed, 8)));
        assert!(violates_state_machine_safety(&resume(installed, 9)));

        let restarted = [
            (1, installed),
            (1, apply(at(1, 1, 8), 1)),
            (1, EventKind::Crash),
            (1, EventKind::Start),
        ];
        let again = |index| [&restarted[..], &[(1, apply(at(1, 1, index), 1))]].concat();
        assert!(!violates_state_machine_safety(&again(8)));
        assert!(
            violates_state_machine_safety(&again(9)),
            "entries after the snapshot were only in memory"
        );
    }

    #[test]
    fn persistent_state_machine_resumes_from_an_index_that_it_applied() {
        let restart = |claims: u64, next: u64| {
            let restored = EventKind::Restored {
                upto: Some(at(1, 1, claims)),
            };
            let first = [
                (1, apply(at(1, 1, 1), 1)),
                (1, apply(at(1, 1, 2), 2)),
                (1, EventKind::Crash),
                (1, EventKind::Start),
            ];
            [&first[..], &[(1, restored), (1, apply(at(1, 1, next), next))]].concat()
        };

        assert!(!violates_state_machine_safety(&restart(2, 3)));
        assert!(
            !violates_state_machine_safety(&restart(1, 2)),
            "unsynced state may be lost"
        );
        assert!(
            violates_state_machine_safety(&restart(1, 3)),
            "lost entries must be reapplied"
        );
        assert!(
            violates_state_machine_safety(&restart(3, 4)),
            "index 3 was never applied"
        );

        let snapshot = (2, snapshot_built(at(1, 1, 3)));
        assert!(
            !violates_state_machine_safety(&[&[snapshot][..], &restart(3, 4)].concat()),
            "n1 received n2's snapshot"
        );
        assert!(violates_state_machine_safety(
            &[&[snapshot][..], &restart(4, 5)].concat()
        ));
    }

    #[test]
    fn node_may_start_from_a_snapshot_that_its_sender_never_finished_writing() {
        let applied_by_leader = (2, apply(at(1, 2, 1), 1));
        let committed = (1, EventKind::Commit { upto: at(1, 2, 1) });
        let restored = (
            1,
            EventKind::Restored {
                upto: Some(at(1, 2, 1)),
            },
        );

        assert!(!violates_state_machine_safety(&[applied_by_leader, restored]));
        assert!(violates_state_machine_safety(&[applied_by_leader, committed, restored]));
    }

    #[test]
    fn different_entries_at_one_index_are_detected() {
        assert!(
            violates_state_machine_safety(&[(1, apply(at(1, 1, 1), 1)), (2, apply(at(2, 2, 1), 1))]),
            "different leader"
        );
        assert!(
            violates_state_machine_safety(&[(1, apply(at(1, 1, 1), 1)), (2, apply(at(1, 1, 1), 2))]),
            "different payload"
        );

        let restarted = [
            (1, apply(at(1, 1, 1), 1)),
            (1, EventKind::Crash),
            (1, EventKind::Start),
            (1, apply(at(1, 1, 1), 2)),
        ];
        assert!(violates_state_machine_safety(&restarted), "different incarnation");

        let message = |steps: &[(u16, EventKind)]| check(&trace(steps))[0].certificate.to_string();
        let others = [(1, apply(at(1, 1, 1), 1)), (2, apply(at(1, 1, 1), 2))];
        assert!(
            message(&others).contains("but n1 had applied a different entry"),
            "{}",
            message(&others)
        );
        assert!(
            message(&restarted).contains("but n1 itself had applied a different entry"),
            "{}",
            message(&restarted)
        );
    }
}
