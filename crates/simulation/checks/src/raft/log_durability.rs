//! Log durability: every entry that was reported durable survives a restart.
//!
//! The log is persistent state, "updated on stable storage before responding to RPCs" (Raft paper, figure 2). An append
//! is recorded in the trace only when the storage reports it durable. The recovered log may therefore be longer than
//! the recorded log: an unrecorded append may have reached the disk, or a recorded truncation may have been lost.
//!
//! The recovered log must not be shorter than the recorded log, end in a different entry at the same index, or end in
//! an entry from an older leader. A process must also make the recovered log durable before it continues.

use super::replicas::{ReplicaState, format_entry};
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::{Event, EventKind, HostId, LogPosition};

/// Checker for the log durability invariant.
#[derive(Default)]
pub(crate) struct LogDurability {
    /// The last index of the most recent snapshot that each node installed.
    installed: LiteMap<HostId, u64>,
}

impl Property for LogDurability {
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
        let node = before.node(event.host);
        match event.kind {
            EventKind::SnapshotInstalled { upto: Some(upto), .. } => {
                self.installed.insert(event.host, upto.index);
                None
            }
            EventKind::Wipe => {
                self.installed.remove(&event.host);
                None
            }
            EventKind::FoundLog { last } => check_log_end(event, last, node, Recovery::Actual),
            EventKind::SurvivingLog { last, .. } => check_log_end(event, last, node, Recovery::Hypothetical)
                .or_else(|| check_recovered_log_is_durable(event, last, node.recovered_index?)),
            EventKind::SurvivingState { purged, applied, .. } => self.check_persisted_state(event, purged, applied),
            _ => None,
        }
    }
}

impl LogDurability {
    /// Checks that the persisted state machine covers all purged entries and the last installed snapshot.
    fn check_persisted_state(&self, event: &Event, purged: u64, applied: u64) -> Option<Violation> {
        let installed = self.installed.get(&event.host).copied().unwrap_or(0);
        let (index, action) = if purged > applied {
            (purged, Compaction::Purge)
        } else if installed > applied {
            (installed, Compaction::InstallSnapshot)
        } else {
            return None;
        };

        let finding = DurabilityViolation::StateNotDurable {
            node: event.host,
            time: Seconds(event.time),
            applied,
            action,
            index,
        };
        Some(violation(CheckName::LogDurability, event, &[event.host], &[], finding))
    }
}

/// Checks that the recovered log would survive a power loss, because the node may have acknowledged those entries.
fn check_recovered_log_is_durable(event: &Event, surviving: Option<LogPosition>, recovered: u64) -> Option<Violation> {
    let surviving = surviving.map_or(0, |surviving| surviving.index);
    if surviving >= recovered {
        return None;
    }

    let finding = DurabilityViolation::RecoveredLogNotDurable {
        node: event.host,
        recovered,
        surviving,
        time: Seconds(event.time),
    };
    Some(violation(CheckName::LogDurability, event, &[event.host], &[], finding))
}

/// Checks that the recovered log ends at or after the last durable entry.
fn check_log_end(
    event: &Event,
    recovered: Option<LogPosition>,
    node: &ReplicaState,
    action: Recovery,
) -> Option<Violation> {
    let (&index, last_durable) = node.log.last_key_value()?;
    let leader = last_durable.leader;
    let is_intact = recovered.is_some_and(|recovered| {
        let recovered_leader = LeaderId::from(recovered);
        let is_same = recovered.index == index && recovered_leader == leader;
        // A longer log that ends in an older leader's entry cannot contain the durable entry.
        let is_longer = recovered.index > index && recovered_leader >= leader;
        is_same || is_longer
    });
    if is_intact {
        return None;
    }

    let finding = DurabilityViolation::LostEntry {
        node: event.host,
        action,
        recovered,
        time: Seconds(event.time),
        index,
        leader,
    };
    Some(violation(
        CheckName::LogDurability,
        event,
        &[event.host],
        &[leader.term],
        finding,
    ))
}

/// Data that a node lost, or would have lost in a power loss.
#[derive(Debug, thiserror::Error)]
enum DurabilityViolation {
    #[error(
        "{node} would have lost state in a power loss at {time}: it would have recovered only up to index {applied}, \
         but had {action} up to index {index}"
    )]
    StateNotDurable {
        node: HostId,
        time: Seconds,
        applied: u64,
        action: Compaction,
        index: u64,
    },
    #[error(
        "{node} recovered a log up to index {recovered} without making it durable: only entries up to index \
         {surviving} would have survived a power loss at {time}"
    )]
    RecoveredLogNotDurable {
        node: HostId,
        recovered: u64,
        surviving: u64,
        time: Seconds,
    },
    #[error(
        "{node} {action} {} at the end of its log at {time}, losing index {index} from {leader}, which was durable",
        .recovered.map_or("nothing".to_owned(), format_entry)
    )]
    LostEntry {
        node: HostId,
        action: Recovery,
        recovered: Option<LogPosition>,
        time: Seconds,
        index: u64,
        leader: LeaderId,
    },
}

impl Finding for DurabilityViolation {}

/// An action after which a node depends on its persisted state machine.
#[derive(Debug, Clone, Copy, strum::Display)]
enum Compaction {
    #[strum(to_string = "purged its log")]
    Purge,
    #[strum(to_string = "installed a snapshot")]
    InstallSnapshot,
}

/// The occasion on which a log was read back.
#[derive(Debug, Clone, Copy, strum::Display)]
enum Recovery {
    #[strum(to_string = "recovered")]
    Actual,
    #[strum(to_string = "would, after a power loss, have recovered")]
    Hypothetical,
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    fn is_lost(found: Option<LogPosition>) -> bool {
        let log = [
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N1, append(at(TERM_2, N2, 2), 2)),
            (N1, EventKind::Crash),
            (N1, EventKind::Start),
        ];
        violated(&[&log[..], &[(N1, EventKind::FoundLog { last: found })]].concat()) == [CheckName::LogDurability]
    }

    #[test]
    fn recovered_log_may_be_longer_but_not_shorter_or_different() {
        assert!(!is_lost(Some(at(TERM_2, N2, 2))));
        assert!(
            !is_lost(Some(at(TERM_2, N2, 5))),
            "the append was in flight at the crash"
        );
        assert!(is_lost(Some(at(TERM_1, N1, 1))));
        assert!(is_lost(None));
        assert!(is_lost(Some(at(TERM_1, N1, 2))), "different entry");
        assert!(is_lost(Some(at(TERM_3, N3, 2))), "different entry");
        assert!(is_lost(Some(at(TERM_1, N1, 5))), "a suffix that had been overwritten");
    }

    #[test]
    fn truncation_may_be_lost() {
        let kept = at(TERM_1, N1, 1);
        let truncated = at(TERM_1, N1, 2);
        let violated_if_log_ends_at = |last| {
            violated(&[
                (N1, append(kept, 1)),
                (N1, append(truncated, 2)),
                (N1, EventKind::Truncate { from: truncated.index }),
                (N1, EventKind::Start),
                (N1, EventKind::FoundLog { last }),
            ])
        };

        assert_eq!(violated_if_log_ends_at(Some(kept)), []);
        assert_eq!(violated_if_log_ends_at(Some(truncated)), []);
        assert_eq!(violated_if_log_ends_at(None), [CheckName::LogDurability]);
    }

    #[test]
    fn purged_entries_need_not_be_recovered() {
        let entry = at(TERM_1, N1, 1);
        let steps = [
            (N1, append(entry, 1)),
            (N1, snapshot_built(entry)),
            (N1, EventKind::Purge { upto: entry }),
            (N1, EventKind::FoundLog { last: None }),
        ];
        assert_eq!(violated(&steps), []);
    }

    /// Returns the step at which n1's log would survive a power loss up to `index`.
    fn surviving_log(index: u64) -> (u16, EventKind) {
        let event = EventKind::SurvivingLog {
            term: 0,
            candidate: n(0),
            last: Some(at(TERM_1, N1, index)),
        };
        (N1, event)
    }

    #[test]
    fn entry_that_would_not_survive_power_loss_is_a_violation() {
        let violated_with = |last| {
            violated(&[
                (N1, append(at(TERM_1, N1, 1), 1)),
                (N1, append(at(TERM_1, N1, 2), 2)),
                surviving_log(last),
            ])
        };

        assert_eq!(violated_with(2), []);
        assert_eq!(violated_with(1), [CheckName::LogDurability]);
    }

    #[test]
    fn recovered_log_must_be_durable() {
        let found = (N1, found_log(at(TERM_1, N1, 2)));

        assert_eq!(violated(&[found, surviving_log(2)]), []);
        assert_eq!(violated(&[found, surviving_log(1)]), [CheckName::LogDurability]);
        assert_eq!(
            violated(&[found, (N1, EventKind::Truncate { from: 2 }), surviving_log(1)]),
            []
        );
    }

    #[test]
    fn persisted_state_covers_purged_entries_and_installed_snapshots() {
        let state = |purged, applied| EventKind::SurvivingState {
            purged,
            applied,
            state: 0,
        };
        assert_eq!(violated(&[(N1, state(3, 3))]), []);
        assert_eq!(violated(&[(N1, state(3, 2))]), [CheckName::LogDurability]);

        let installed = (N1, snapshot_installed(at(TERM_1, N1, 5)));
        assert_eq!(violated(&[installed, (N1, state(0, 5))]), []);
        assert_eq!(violated(&[installed, (N1, state(0, 4))]), [CheckName::LogDurability]);
        assert_eq!(
            violated(&[installed, (N2, state(0, 4))]),
            [],
            "the state belongs to another node"
        );
    }

    #[test]
    fn overwrite_discards_suffix_but_identical_append_does_not() {
        let first = at(TERM_1, N1, 1);
        let second = at(TERM_1, N1, 2);
        let log = [(N1, append(first, 1)), (N1, append(second, 2))];
        let violated_after_log = |steps: [(u16, EventKind); 2]| violated(&[log, steps].concat());
        let found = |last| (N1, EventKind::FoundLog { last: Some(last) });

        let replacement = at(TERM_2, N2, 1);
        let overwrite = [(N1, append(replacement, 3)), found(replacement)];
        assert_eq!(violated_after_log(overwrite), []);

        let identical_append = [(N1, append(first, 1)), found(first)];
        assert_eq!(violated_after_log(identical_append), [CheckName::LogDurability]);

        assert_eq!(
            violated_after_log([found(second), found(first)]),
            [CheckName::LogDurability],
            "a recovered entry must not disappear"
        );
    }
}
