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
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::{Event, EventKind, HostId, LogPosition};
use std::collections::{BTreeMap, BTreeSet};

/// Checker for the state machine safety invariant.
#[derive(Default)]
pub(crate) struct StateMachineSafety {
    /// The first entry that was applied at each index, and the node that applied it.
    applied: BTreeMap<u64, (LogEntry, HostId)>,
    machines: LiteMap<HostId, AppliedPosition>,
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
        self.check_agreement(event, at, payload)
    }

    /// Checks that the entry equals the first one that any node applied at its index.
    fn check_agreement(&mut self, event: &Event, at: LogPosition, payload: u64) -> Option<Violation> {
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
    fn check_restored(&mut self, event: &Event, upto: LogPosition, before: &ReplicaSet) -> Option<Violation> {
        // A leader can send a snapshot that it never finishes writing, and that the trace therefore lacks. A node
        // installs it only if it has not committed that position itself.
        let is_applied_anywhere = self.applied.contains_key(&upto.index);
        let is_committed_here = before.node(event.host).reported >= upto.index;
        let may_be_unrecorded_snapshot = is_applied_anywhere && !is_committed_here;

        let machine = self.machines.entry(event.host).or_default();
        let was_applied_here = upto.index <= machine.max_applied;
        if was_applied_here || self.snapshots.contains(&upto) || may_be_unrecorded_snapshot {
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
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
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
            (N1, apply(at(TERM_1, N1, 1), 1)),
            (N1, apply(at(TERM_1, N1, 2), 2)),
            (N2, apply(at(TERM_1, N1, 1), 1)),
        ];
        let mut again = once.to_vec();
        again.extend([(N1, EventKind::Crash), (N1, EventKind::Start)]);
        again.extend(once);
        assert_eq!(violated(&again[..7]), []);
    }

    #[test]
    fn skipping_an_entry_is_detected_but_resuming_from_snapshot_is_legal() {
        let apply_index = |index| (N1, apply(at(TERM_1, N1, index), 1));
        assert!(violates_state_machine_safety(&[apply_index(1), apply_index(3)]));
        assert!(!violates_state_machine_safety(&[apply_index(1), apply_index(2)]));
        assert!(
            violates_state_machine_safety(&[apply_index(2)]),
            "the first entry was skipped"
        );

        let snapshot_upto_7 = (N1, snapshot_installed(at(TERM_1, N1, 7)));
        assert!(!violates_state_machine_safety(&[snapshot_upto_7, apply_index(8)]));
        assert!(violates_state_machine_safety(&[snapshot_upto_7, apply_index(9)]));

        let restart_and_apply = |index| {
            [
                snapshot_upto_7,
                apply_index(8),
                (N1, EventKind::Crash),
                (N1, EventKind::Start),
                apply_index(index),
            ]
        };
        assert!(!violates_state_machine_safety(&restart_and_apply(8)));
        assert!(
            violates_state_machine_safety(&restart_and_apply(9)),
            "entries after the snapshot were only in memory"
        );
    }

    #[test]
    fn persistent_state_machine_resumes_from_an_index_that_it_applied() {
        let apply_index = |index| (N1, apply(at(TERM_1, N1, index), index));
        let restore_index = |index| {
            let upto = Some(at(TERM_1, N1, index));
            (N1, EventKind::Restored { upto })
        };
        let is_legal = |before: &[(u16, EventKind)], after: &[(u16, EventKind)]| {
            !violates_state_machine_safety(&[before, after].concat())
        };

        let restarted = vec![
            apply_index(1),
            apply_index(2),
            (N1, EventKind::Crash),
            (N1, EventKind::Start),
        ];
        assert!(is_legal(&restarted, &[restore_index(2), apply_index(3)]));
        assert!(
            is_legal(&restarted, &[restore_index(1), apply_index(2)]),
            "unsynced state may be lost"
        );
        assert!(
            !is_legal(&restarted, &[restore_index(1), apply_index(3)]),
            "lost entries must be reapplied"
        );
        assert!(
            !is_legal(&restarted, &[restore_index(3), apply_index(4)]),
            "index 3 was never applied"
        );

        // If n2 has built a snapshot up to index 3 beforehand, n1 may have received it.
        let mut with_snapshot = vec![(N2, snapshot_built(at(TERM_1, N1, 3)))];
        with_snapshot.extend(restarted);
        assert!(is_legal(&with_snapshot, &[restore_index(3), apply_index(4)]));
        assert!(!is_legal(&with_snapshot, &[restore_index(4), apply_index(5)]));
    }

    #[test]
    fn node_may_start_from_a_snapshot_that_its_sender_never_finished_writing() {
        let applied_by_leader = (N2, apply(at(TERM_1, N2, 1), 1));
        let committed = (
            N1,
            EventKind::Commit {
                upto: at(TERM_1, N2, 1),
            },
        );
        let restored = (
            N1,
            EventKind::Restored {
                upto: Some(at(TERM_1, N2, 1)),
            },
        );

        assert!(!violates_state_machine_safety(&[applied_by_leader, restored]));
        assert!(violates_state_machine_safety(&[applied_by_leader, committed, restored]));
    }

    #[test]
    fn different_entries_at_one_index_are_detected() {
        let index = 1;
        let payload = 1;
        let original = apply(at(TERM_1, N1, index), payload);
        let other_leader = apply(at(TERM_2, N2, index), payload);
        let other_payload = apply(at(TERM_1, N1, index), payload + 1);

        assert!(violates_state_machine_safety(&[(N1, original), (N2, other_leader)]));

        let two_nodes = [(N1, original), (N2, other_payload)];
        assert!(violates_state_machine_safety(&two_nodes));

        let restarted = [
            (N1, original),
            (N1, EventKind::Crash),
            (N1, EventKind::Start),
            (N1, other_payload),
        ];
        assert!(violates_state_machine_safety(&restarted), "different incarnation");

        let message = |steps: &[(u16, EventKind)]| check(&trace(steps))[0].certificate.to_string();
        assert!(
            message(&two_nodes).contains("but n1 had applied a different entry"),
            "{}",
            message(&two_nodes)
        );
        assert!(
            message(&restarted).contains("but n1 itself had applied a different entry"),
            "{}",
            message(&restarted)
        );
    }
}
