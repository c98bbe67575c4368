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
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::{Event, EventKind, HostId, LogPosition};

/// Checker for the immutability of the committed entries tracked in [`ReplicaSet`].
#[derive(Default)]
pub(crate) struct CommittedImmutable {
    uncovered: LiteMap<HostId, Truncation>,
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
    fn observe_truncation(&mut self, event: &Event, from: u64, before: &ReplicaSet) -> Option<Violation> {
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
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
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
                let is_same_entry = held.leader == LeaderId::from(at) && held.payload == payload;
                if is_same_entry {
                    return None;
                }

                // Overwriting an entry also removes all later ones.
                let (_, violation) = check_removal(event, before, at.index, LogAction::Overwrite)?;
                Some(violation)
            }
            _ => None,
        }
    }
}

/// Returns whether the log of `host` may differ from the committed entries at index `from` or later.
fn may_conflict_with_committed(cluster: &ReplicaSet, host: HostId, from: u64) -> bool {
    let node = cluster.node(host);
    cluster.committed.range(from..).any(|(index, known)| {
        node.may_hold(*index) || node.log.get(index).is_some_and(|held| held.leader != known.leader)
    })
}

fn check_snapshot_end(event: &Event, before: &ReplicaSet, upto: LogPosition, action: LogAction) -> Option<Violation> {
    check_same_entry(event, before, upto, None, action)
}

/// Returns a violation if an entry other than the one at `at` is known to be committed at its index.
fn check_same_entry(
    event: &Event,
    before: &ReplicaSet,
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

/// Returns the committed entries from index `from` onwards that `host` holds and must keep, with their indices.
fn protected_entries(
    cluster: &ReplicaSet,
    host: HostId,
    from: u64,
) -> impl DoubleEndedIterator<Item = (u64, &CommittedEntry)> {
    let node = cluster.node(host);
    node.log.range(from..).filter_map(move |(index, held)| {
        let known = cluster.committed.get(index)?;
        // A node whose vote is lower than the committing leader cannot have been part of the quorum.
        let is_behind = match (node.vote, known.committed_under) {
            (Some(vote), Some(committed_under)) => vote.leader < committed_under,
            _ => false,
        };
        (known.leader == held.leader && !is_behind).then_some((*index, known))
    })
}

/// Checks the removal of all entries starting at `from`. If any is committed, returns the last such index and a
/// violation.
fn check_removal(event: &Event, before: &ReplicaSet, from: u64, action: LogAction) -> Option<(u64, Violation)> {
    let mut removed = protected_entries(before, event.host, from);
    let (first_index, known) = removed.next()?;
    let last_index = removed.next_back().map_or(first_index, |(index, _)| index);

    let finding = CommittedEntryChange::Removed {
        time: Seconds(event.time),
        node: event.host,
        action,
        index: first_index,
        known: *known,
    };
    let nodes = [event.host, known.reported_by];
    let terms = [known.leader.term];
    let violation = violation(CheckName::CommittedImmutable, event, &nodes, &terms, finding);
    Some((last_index, violation))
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
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N1, append(at(TERM_1, N1, 2), 2)),
            (N2, append(at(TERM_1, N1, 1), 1)),
            (
                N1,
                EventKind::Commit {
                    upto: at(TERM_1, N1, 1),
                },
            ),
        ]
    }

    #[test]
    fn uncommitted_or_conflicting_suffix_may_be_truncated() {
        let committed = at(TERM_1, N1, 1);
        let mut steps = two_entries_first_committed();
        steps.extend([
            // n1 truncates the uncommitted entry.
            (N1, EventKind::Truncate { from: 2 }),
            // n3 truncates an entry that conflicts with the committed one.
            (N3, append(at(TERM_0, N3, 1), 9)),
            (N3, EventKind::Truncate { from: 1 }),
            // n2 replaces the committed entry with a snapshot.
            (N2, EventKind::Commit { upto: committed }),
            (N2, snapshot_built(committed)),
            (N2, EventKind::Purge { upto: committed }),
        ]);

        assert_eq!(violated(&steps), []);
    }

    #[test]
    fn truncating_or_overwriting_committed_entry_is_detected() {
        for last in [
            vec![(N1, EventKind::Truncate { from: 1 })],
            vec![
                (N2, EventKind::Truncate { from: 1 }),
                (N2, append(at(TERM_2, N2, 1), 5)),
            ], // only n1 knows of the commit
            vec![(N2, EventKind::Truncate { from: 1 }), (N2, EventKind::Crash)],
            vec![(N1, append(at(TERM_2, N2, 1), 5))],
            vec![(N1, append(at(TERM_2, N2, 1), 1))], // the same payload
        ] {
            let steps = [two_entries_first_committed(), last].concat();
            assert_eq!(violated(&steps), [CheckName::CommittedImmutable], "{steps:?}");
        }

        assert!(
            is_violated(&[two_entries_first_committed(), vec![(N1, append(at(TERM_1, N1, 1), 5))]].concat()),
            "different payload"
        );
    }

    /// n2 commits n1's entry in term 3. n3 also holds the entry, and then receives a delayed entry from n4, an earlier
    /// leader.
    #[test]
    fn earlier_leader_may_overwrite_entry_outside_commit_quorum() {
        let is_violation_under_leader = |term, candidate| {
            let entry = append(at(TERM_1, N1, 1), 1);
            is_violated(&[
                (N2, entry),
                (N3, entry),
                (N2, committed_vote(TERM_3, N2)),
                (
                    N2,
                    EventKind::Commit {
                        upto: at(TERM_1, N1, 1),
                    },
                ),
                (N3, committed_vote(term, candidate)),
                (N3, EventKind::Truncate { from: 1 }),
                (N3, EventKind::Crash),
            ])
        };

        assert!(!is_violation_under_leader(TERM_2, N4), "an earlier leader");
        assert!(is_violation_under_leader(TERM_3, N2), "the leader that committed");
        assert!(is_violation_under_leader(TERM_3 + 1, N4), "a later leader");
    }

    #[test]
    fn snapshot_may_replace_entries_not_locally_known_as_committed() {
        let snapshot = |index| snapshot_installed(at(TERM_1, N1, index));
        let steps = |node, index| {
            let replaced = vec![
                (node, EventKind::Truncate { from: 1 }),
                (N3, EventKind::Start),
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
        let first = at(TERM_1, N1, 1);
        let matching = at(TERM_1, N1, 2);
        let conflicting = at(TERM_2, N3, 2);

        let is_violated_by = |second_committed, after_truncation| {
            let steps = vec![
                // n2 holds two entries, and only n3 knows which entries are committed.
                (N2, append(first, 1)),
                (N2, append(matching, 2)),
                (N3, apply(first, 1)),
                (N3, apply(second_committed, 2)),
                // n2 clears its log, including the committed first entry, and follows n3.
                (N2, EventKind::Truncate { from: 1 }),
                (N2, committed_vote(TERM_3, N3)),
                (N2, after_truncation),
                (N2, append(at(TERM_3, N3, 3), 3)),
            ];
            is_violated(&steps)
        };

        assert!(!is_violated_by(conflicting, snapshot_installed(conflicting)));
        assert!(!is_violated_by(conflicting, EventKind::Crash));
        assert!(is_violated_by(conflicting, append(first, 1)), "there was no snapshot");
        assert!(
            is_violated_by(matching, EventKind::Crash),
            "the node may have been part of the quorum"
        );
    }

    #[test]
    fn committing_or_snapshotting_different_entry_is_detected() {
        for step in [
            EventKind::Commit {
                upto: at(TERM_2, N3, 1),
            },
            apply(at(TERM_2, N3, 1), 1),
            apply(at(TERM_1, N1, 1), 5),
            EventKind::Purge {
                upto: at(TERM_2, N3, 1),
            },
            snapshot_built(at(TERM_2, N3, 1)),
            snapshot_installed(at(TERM_2, N3, 1)),
        ] {
            let mut steps = two_entries_first_committed();
            steps.push((N3, step));
            assert!(is_violated(&steps), "{step:?}");
        }
    }

    #[test]
    fn mismatch_below_commit_index_is_detected() {
        let mut steps = two_entries_first_committed();
        steps.extend([
            (N3, append(at(TERM_0, N3, 1), 9)),
            (N3, append(at(TERM_2, N2, 2), 3)),
            (
                N3,
                EventKind::Commit {
                    upto: at(TERM_2, N2, 2),
                },
            ),
        ]);
        assert!(is_violated(&steps));
    }
}
