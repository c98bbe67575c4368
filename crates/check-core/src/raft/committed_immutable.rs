//! Committed entries are immutable: no node commits, applies or snapshots a different entry, or discards a committed
//! one.
//!
//! See the Raft paper, section 5.4, and `CommittedLogReplicaConsistency` and `CommittedLogDurability` in TLA+ models of
//! Raft. The invariant is violated if:
//!
//! 1. A node learns of a commit at an index where a different entry is known to be committed.
//! 2. A snapshot or purge ends at a committed index with an entry from a different leader.
//! 3. A node truncates or overwrites an entry that is known to be committed.
//!
//! The following truncations are legal:
//!
//! * An *uncommitted* suffix may be truncated at any time, even if a different entry is committed at the same index.
//! * A delayed message from an earlier leader may replace a committed entry on a node whose vote is lower than the ID
//!   of the leader that committed the entry. Votes only increase, so such a node cannot have been part of the commit
//!   quorum.
//! * A node may truncate entries that it does not yet know to be committed, provided that its next event installs a
//!   snapshot that covers them. This is needed for openraft, which clears everything above its commit index before it
//!   installs a snapshot over a conflicting suffix. If that suffix conflicts with a committed entry, a quorum without
//!   this node has all earlier entries. The installation may then take time or end in a crash, but no append may
//!   precede it.

use super::replicas::CommittedEntry;
use super::{ClusterState, LeaderId, Property, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, HostId, LogPosition};
use std::collections::BTreeMap;

/// Checker for the immutability of the committed entries tracked in [`ClusterState`].
#[derive(Default)]
pub(crate) struct CommittedImmutable {
    uncovered: BTreeMap<HostId, Truncation>,
}

/// A truncation that is legal only if the node installs a snapshot that covers it.
struct Truncation {
    /// The last committed index that was removed.
    last: u64,
    /// Whether the removed suffix may have conflicted with a later committed entry.
    had_conflict: bool,
    /// The violation to report if no such snapshot follows.
    violation: Violation,
}

impl CommittedImmutable {
    /// Returns the violation of the node's earlier truncation, if `event` shows that no snapshot covers it.
    fn check_pending_truncation(&mut self, event: &Event) -> Option<Violation> {
        let truncation = self.uncovered.remove(&event.host)?;
        match event.kind {
            EventKind::Purge { upto } | EventKind::SnapshotInstalled { upto: Some(upto), .. }
                if upto.index >= truncation.last =>
            {
                None
            }
            EventKind::Append { .. } => Some(truncation.violation),
            // After a conflict, the installation may end in a crash, or take time.
            EventKind::Crash if truncation.had_conflict => None,
            _ if truncation.had_conflict => {
                self.uncovered.insert(event.host, truncation);
                None
            }
            _ => Some(truncation.violation),
        }
    }

    /// Returns a violation if the node truncates entries that it knows to be committed. If only other nodes know that,
    /// the violation is kept until the node's next events show whether a snapshot covers the entries.
    fn observe_truncation(&mut self, event: &Event, from: u64, before: &ClusterState) -> Option<Violation> {
        let (last, violation) = check_removal(event, before, from, LogAction::Truncate)?;
        if before.node(event.host).commit.is_some_and(|commit| from <= commit) {
            return Some(violation);
        }

        let had_conflict = may_conflict_with_committed(before, event.host, last + 1);
        let truncation = Truncation {
            last,
            had_conflict,
            violation,
        };
        self.uncovered.insert(event.host, truncation);
        None
    }
}

impl Property for CommittedImmutable {
    fn observe(&mut self, event: &Event, before: &ClusterState) -> Option<Violation> {
        if let Some(violation) = self.check_pending_truncation(event) {
            return Some(violation);
        }

        match event.kind {
            EventKind::Commit { upto } => before
                .newly_committed(event.host, upto)
                .find_map(|(at, payload)| check_same_entry(event, before, at, payload, LogAction::Commit)),
            EventKind::ApplyEntry { at, payload, .. } => {
                check_same_entry(event, before, at, Some(payload), LogAction::Apply)
            }
            EventKind::SnapshotBuilt { upto: Some(upto), .. } => {
                check_snapshot_end(event, before, upto, LogAction::BuildSnapshot)
            }
            EventKind::SnapshotInstalled { upto: Some(upto), .. } => {
                check_snapshot_end(event, before, upto, LogAction::InstallSnapshot)
            }
            EventKind::Purge { upto } => check_snapshot_end(event, before, upto, LogAction::Purge),
            EventKind::Truncate { from } => self.observe_truncation(event, from, before),
            EventKind::Append { at, payload, .. } => {
                let held = before.node(event.host).log.get(&at.index)?;
                if held.leader == LeaderId::from(at) && held.payload == payload {
                    return None;
                }
                let (_, violation) = check_removal(event, before, at.index, LogAction::Overwrite)?;
                Some(violation)
            }
            _ => None,
        }
    }
}

/// Returns whether the log of `host` may differ from the committed entries at index `from` or later.
fn may_conflict_with_committed(cluster: &ClusterState, host: HostId, from: u64) -> bool {
    let node = cluster.node(host);
    cluster.committed.range(from..).any(|(index, known)| {
        node.may_hold(*index) || node.log.get(index).is_some_and(|held| held.leader != known.leader)
    })
}

fn check_snapshot_end(event: &Event, before: &ClusterState, upto: LogPosition, action: LogAction) -> Option<Violation> {
    check_same_entry(event, before, upto, None, action)
}

/// Returns a violation if an entry other than the one at `at` is known to be committed at its index.
fn check_same_entry(
    event: &Event,
    before: &ClusterState,
    at: LogPosition,
    payload: Option<u64>,
    action: LogAction,
) -> Option<Violation> {
    let known = before.committed.get(&at.index)?;
    let leader = LeaderId::from(at);
    let may_have_same_payload = payload.is_none() || known.payload.is_none() || payload == known.payload;
    if known.leader == leader && may_have_same_payload {
        return None;
    }

    let finding = CommittedEntryChange::Replaced {
        node: event.host,
        action,
        index: at.index,
        leader,
        time: Seconds(event.time),
        known: *known,
    };
    let nodes = [event.host, known.reported_by];
    let terms = [leader.term, known.leader.term];
    Some(violation(CheckName::CommittedImmutable, event, &nodes, &terms, finding))
}

/// Checks the removal of all entries starting at `from`. If any is committed, returns the last such index and a
/// violation.
fn check_removal(event: &Event, before: &ClusterState, from: u64, action: LogAction) -> Option<(u64, Violation)> {
    let node = before.node(event.host);
    let mut removed = node.log.range(from..).filter_map(|(index, held)| {
        let known = before.committed.get(index)?;
        // A node whose vote is lower than the committing leader cannot have been part of the quorum.
        let is_behind = match (node.vote, known.committed_under) {
            (Some(vote), Some(committed_under)) => vote.leader < committed_under,
            _ => false,
        };
        (known.leader == held.leader && !is_behind).then_some((*index, known))
    });
    let (index, known) = removed.next()?;
    let last = removed.next_back().map_or(index, |(last, _)| last);

    let finding = CommittedEntryChange::Removed {
        time: Seconds(event.time),
        node: event.host,
        action,
        index,
        known: *known,
    };
    let nodes = [event.host, known.reported_by];
    let terms = [known.leader.term];
    let violation = violation(CheckName::CommittedImmutable, event, &nodes, &terms, finding);
    Some((last, violation))
}

/// An action that contradicts an entry which is known to be committed.
#[derive(Debug, thiserror::Error)]
enum CommittedEntryChange {
    #[error(
        "{node} {action} index {index} from {leader} at {time}, but {} knew that a different entry, from {}, was \
         committed at that index as of {}",
        .known.reported_by,
        .known.leader,
        Seconds(.known.at)
    )]
    Replaced {
        node: HostId,
        action: LogAction,
        index: u64,
        leader: LeaderId,
        time: Seconds,
        known: CommittedEntry,
    },
    #[error(
        "at {time}, {node} {action} {}'s entry of term {} at index {index}, although {} knew that this entry was \
         committed as of {}",
        .known.leader.node,
        .known.leader.term,
        .known.reported_by,
        Seconds(.known.at)
    )]
    Removed {
        time: Seconds,
        node: HostId,
        action: LogAction,
        index: u64,
        known: CommittedEntry,
    },
}

impl Finding for CommittedEntryChange {}

/// An action of a node on an entry.
#[derive(Debug, Clone, Copy, strum::Display)]
enum LogAction {
    #[strum(to_string = "committed")]
    Commit,
    #[strum(to_string = "applied")]
    Apply,
    #[strum(to_string = "built a snapshot up to")]
    BuildSnapshot,
    #[strum(to_string = "installed a snapshot up to")]
    InstallSnapshot,
    #[strum(to_string = "purged its log up to")]
    Purge,
    #[strum(to_string = "truncated")]
    Truncate,
    #[strum(to_string = "overwrote")]
    Overwrite,
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    fn is_violated(steps: &[(u16, EventKind)]) -> bool {
        violated(steps).contains(&CheckName::CommittedImmutable)
    }

    fn two_entries_first_committed() -> Vec<(u16, EventKind)> {
        vec![
            (1, append(at(1, 1, 1), 1)),
            (1, append(at(1, 1, 2), 2)),
            (2, append(at(1, 1, 1), 1)),
            (1, EventKind::Commit { upto: at(1, 1, 1) }),
        ]
    }

    #[test]
    fn uncommitted_or_conflicting_suffix_may_be_truncated() {
        let mut steps = two_entries_first_committed();
        steps.push((1, EventKind::Truncate { from: 2 }));
        steps.extend([(3, append(at(0, 3, 1), 9)), (3, EventKind::Truncate { from: 1 })]);
        steps.extend([
            (2, EventKind::Commit { upto: at(1, 1, 1) }),
            (2, snapshot_built(at(1, 1, 1))),
        ]);
        steps.push((2, EventKind::Purge { upto: at(1, 1, 1) }));

        assert_eq!(violated(&steps), []);
    }

    #[test]
    fn truncating_or_overwriting_committed_entry_is_detected() {
        for last in [
            vec![(1, EventKind::Truncate { from: 1 })],
            vec![(2, EventKind::Truncate { from: 1 }), (2, append(at(2, 2, 1), 5))], // only n1 knows of the commit
            vec![(2, EventKind::Truncate { from: 1 }), (2, EventKind::Crash)],
            vec![(1, append(at(2, 2, 1), 5))],
            vec![(1, append(at(2, 2, 1), 1))], // the same payload
        ] {
            let steps = [two_entries_first_committed(), last].concat();
            assert_eq!(violated(&steps), [CheckName::CommittedImmutable], "{steps:?}");
        }

        assert!(
            is_violated(&[two_entries_first_committed(), vec![(1, append(at(1, 1, 1), 5))]].concat()),
            "different payload"
        );
    }

    /// n2 commits n1's entry in term 3. n3 also holds the entry, and then receives a delayed entry from n4, an earlier
    /// leader.
    #[test]
    fn earlier_leader_may_overwrite_entry_outside_commit_quorum() {
        let truncates = |term, candidate| {
            let entry = append(at(1, 1, 1), 1);
            is_violated(&[
                (2, entry),
                (3, entry),
                (2, committed_vote(3, 2)),
                (2, EventKind::Commit { upto: at(1, 1, 1) }),
                (3, committed_vote(term, candidate)),
                (3, EventKind::Truncate { from: 1 }),
                (3, EventKind::Crash),
            ])
        };

        assert!(!truncates(2, 4));
        assert!(truncates(3, 2));
        assert!(truncates(4, 4));
    }

    #[test]
    fn snapshot_may_replace_entries_not_locally_known_as_committed() {
        let snapshot = |index| snapshot_installed(at(1, 1, index));
        let steps = |node, index| {
            let replaced = vec![
                (node, EventKind::Truncate { from: 1 }),
                (3, EventKind::Start),
                (node, snapshot(index)),
            ];
            [two_entries_first_committed(), replaced].concat()
        };

        assert_eq!(violated(&steps(2, 1)), []);
        assert!(is_violated(&steps(2, 0)), "the snapshot does not cover the entry");
        assert!(is_violated(&steps(1, 1)), "n1 knew of the commit");
    }

    #[test]
    fn snapshot_over_a_conflicting_suffix_may_be_late_or_interrupted() {
        let is_violated_by = |second_committed, next| {
            let steps = vec![
                (2, append(at(1, 1, 1), 1)),
                (2, append(at(1, 1, 2), 2)),
                (3, apply(at(1, 1, 1), 1)),
                (3, apply(second_committed, 2)),
                (2, EventKind::Truncate { from: 1 }),
                (2, committed_vote(3, 3)),
                (2, next),
                (2, append(at(3, 3, 3), 3)),
            ];
            is_violated(&steps)
        };
        let conflicting = at(2, 3, 2);
        let matching = at(1, 1, 2);

        assert!(!is_violated_by(conflicting, snapshot_installed(conflicting)));
        assert!(!is_violated_by(conflicting, EventKind::Crash));
        assert!(
            is_violated_by(conflicting, append(at(1, 1, 1), 1)),
            "there was no snapshot"
        );
        assert!(
            is_violated_by(matching, EventKind::Crash),
            "the node may have been part of the quorum"
        );
    }

    #[test]
    fn committing_or_snapshotting_different_entry_is_detected() {
        for step in [
            EventKind::Commit { upto: at(2, 3, 1) },
            apply(at(2, 3, 1), 1),
            apply(at(1, 1, 1), 5),
            EventKind::Purge { upto: at(2, 3, 1) },
            snapshot_built(at(2, 3, 1)),
            snapshot_installed(at(2, 3, 1)),
        ] {
            let mut steps = two_entries_first_committed();
            steps.push((3, step));
            assert!(is_violated(&steps), "{step:?}");
        }
    }

    #[test]
    fn mismatch_below_commit_index_is_detected() {
        let mut steps = two_entries_first_committed();
        steps.extend([
            (3, append(at(0, 3, 1), 9)),
            (3, append(at(2, 2, 2), 3)),
            (3, EventKind::Commit { upto: at(2, 2, 2) }),
        ]);
        assert!(is_violated(&steps));
    }
}
