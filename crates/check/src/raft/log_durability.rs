//! Log durability: after a restart a log is as it was, as far as it was reported durable.
//!
//! Raft paper, figure 2: the log is persistent state, "updated on stable storage before responding to RPCs". An append
//! is recorded when the storage reports it durable. So the log that a process finds may be longer (a last append
//! arrived, or a truncation did not). But it may not be shorter, may not end in another entry at the same index, and
//! may not end in an entry of an older leader than before. What a process finds is durable before it goes on.

use super::{LeaderId, Property, Replicas, seconds, violation};
use crate::{CheckName, Violation};
use schism_trace::{Event, HostId, LogPosition, What};
use std::collections::BTreeMap;

/// See the module's header.
#[derive(Default)]
pub(crate) struct LogDurability {
    /// Up to which index the last snapshot goes that each node installed.
    installed: BTreeMap<HostId, u64>,
}

impl Property for LogDurability {
    fn observe(&mut self, event: &Event, before: &Replicas) -> Option<Violation> {
        let durable = before.node(event.host).log.last_key_value().map(|(index, entry)| (*index, entry.leader));
        match event.what {
            What::SnapshotInstalled { upto: Some(upto), .. } => {
                self.installed.insert(event.host, upto.index);
                None
            }
            What::FoundLog { last } => ends_as(event, last, durable?, "found"),
            What::SurvivingLog { last, .. } => durable
                .and_then(|durable| ends_as(event, last, durable, "would have found, had its power gone,"))
                .or_else(|| has_found_more(event, last, before.node(event.host).found?)),
            What::SurvivingState { purged, applied, .. } => self.keeps(event, purged, applied),
            _ => None,
        }
    }
}

impl LogDurability {
    /// Whether the state machine on disk has what the log no longer has, and what came by snapshot.
    fn keeps(&self, event: &Event, purged: u64, applied: u64) -> Option<Violation> {
        let installed = self.installed.get(&event.host).copied().unwrap_or(0);
        let (index, done) = match (purged > applied, installed > applied) {
            (true, _) => (purged, "purged its log"),
            (_, true) => (installed, "installed a snapshot"),
            _ => return None,
        };
        let sentence = format!(
            "{} would have found its state as of index {applied}, had its power gone at {}, after it had {done} up to \
             index {index}",
            event.host,
            seconds(event.t_ns)
        );
        Some(violation(CheckName::LogDurability, event, &[event.host], &[], sentence))
    }
}

/// Whether a process rests on more of its log than would survive: it may have told others of what it found.
fn has_found_more(event: &Event, left: Option<LogPosition>, found: u64) -> Option<Violation> {
    let left = left.map_or(0, |left| left.index);
    let sentence = || {
        let (host, at) = (event.host, seconds(event.t_ns));
        format!(
            "{host} had found a log up to index {found}, of which index {left} would have been left, had its power gone at {at}"
        )
    };
    (left < found).then(|| violation(CheckName::LogDurability, event, &[event.host], &[], sentence()))
}

/// Whether the log that is found ends as the one that was durable, or later.
fn ends_as(
    event: &Event,
    found: Option<LogPosition>,
    (index, leader): (u64, LeaderId),
    finds: &str,
) -> Option<Violation> {
    let is_intact = found.is_some_and(|found| {
        let by = LeaderId::from(found);
        found.index > index && by >= leader || found.index == index && by == leader
    });
    if is_intact {
        return None;
    }
    let what =
        found.map_or("nothing".to_owned(), |found| format!("index {} from {}", found.index, LeaderId::from(found)));
    let sentence = format!(
        "{} {finds} {what} at the end of its log at {}, where index {index} from {leader} was durable",
        event.host,
        seconds(event.t_ns),
    );
    Some(violation(CheckName::LogDurability, event, &[event.host], &[leader.term], sentence))
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    fn is_lost(found: Option<LogPosition>) -> bool {
        let log = [(1, append(at(1, 1, 1), 1)), (1, append(at(2, 2, 2), 2)), (1, What::Crash), (1, What::Start)];
        violated(&[&log[..], &[(1, What::FoundLog { last: found })]].concat()) == [CheckName::LogDurability]
    }

    #[test]
    fn a_log_may_come_back_longer_but_not_shorter_nor_other() {
        assert!(!is_lost(Some(at(2, 2, 2))));
        assert!(!is_lost(Some(at(2, 2, 5))), "under way when the process died");
        assert!(is_lost(Some(at(1, 1, 1))));
        assert!(is_lost(None));
        assert!(is_lost(Some(at(1, 1, 2))), "another entry");
        assert!(is_lost(Some(at(3, 3, 2))), "another entry");
        assert!(is_lost(Some(at(1, 1, 5))), "a tail that had been replaced");
    }

    #[test]
    fn a_truncation_may_not_have_reached_the_disk_and_purged_entries_need_not_come_back() {
        let truncated = |last: What| {
            let log = [(1, append(at(1, 1, 1), 1)), (1, append(at(1, 1, 2), 2)), (1, What::Truncate { from: 2 })];
            [&log[..], &[(1, What::Start), (1, last)]].concat()
        };
        for index in [1, 2] {
            assert_eq!(violated(&truncated(What::FoundLog { last: Some(at(1, 1, index)) })), []);
        }
        assert_eq!(violated(&truncated(What::FoundLog { last: None })), [CheckName::LogDurability]);
        let built = (1, What::SnapshotBuilt { upto: Some(at(1, 1, 1)), payload: None });
        let steps = [(1, append(at(1, 1, 1), 1)), built, (1, What::Purge { upto: at(1, 1, 1) })];
        assert_eq!(violated(&[&steps[..], &[(1, What::FoundLog { last: None })]].concat()), []);
    }

    #[test]
    fn what_a_power_loss_would_take_is_as_good_as_lost() {
        let log = [(1, append(at(1, 1, 1), 1)), (1, append(at(1, 1, 2), 2))];
        let left = |last| [&log[..], &[(1, What::SurvivingLog { term: 0, candidate: n(0), last })]].concat();
        assert_eq!(violated(&left(Some(at(1, 1, 2)))), []);
        assert_eq!(violated(&left(Some(at(1, 1, 1)))), [CheckName::LogDurability]);
    }

    #[test]
    fn what_a_process_found_is_durable_before_it_goes_on() {
        let found = (1, What::FoundLog { last: Some(at(1, 1, 2)) });
        let left = |index| (1, What::SurvivingLog { term: 0, candidate: n(0), last: Some(at(1, 1, index)) });
        assert_eq!(violated(&[found, left(2)]), []);
        assert_eq!(violated(&[found, left(1)]), [CheckName::LogDurability]);
        assert_eq!(violated(&[found, (1, What::Truncate { from: 2 }), left(1)]), []);
    }

    #[test]
    fn a_state_on_disk_has_all_that_the_log_no_longer_has_and_what_came_by_snapshot() {
        let state = |purged, applied| (1, What::SurvivingState { purged, applied, state: 0 });
        assert_eq!(violated(&[state(3, 3)]), []);
        assert_eq!(violated(&[state(3, 2)]), [CheckName::LogDurability]);
        let installed = (1, What::SnapshotInstalled { upto: Some(at(1, 1, 5)), payload: 0 });
        assert_eq!(violated(&[installed, state(0, 5)]), []);
        assert_eq!(violated(&[installed, state(0, 4)]), [CheckName::LogDurability]);
        assert_eq!(violated(&[installed, (2, state(0, 4).1)]), [], "another node's");
    }

    #[test]
    fn an_entry_written_over_another_replaces_all_after_it_and_one_written_again_nothing() {
        let log = [(1, append(at(1, 1, 1), 1)), (1, append(at(1, 1, 2), 2))];
        let found = |last| (1, What::FoundLog { last: Some(last) });
        let over = [&log[..], &[(1, append(at(2, 2, 1), 3)), found(at(2, 2, 1))]].concat();
        assert_eq!(violated(&over), []);
        let again = [&log[..], &[log[0], found(at(1, 1, 1))]].concat();
        assert_eq!(violated(&again), [CheckName::LogDurability]);
        let twice = [&log[..], &[found(at(1, 1, 2)), found(at(1, 1, 1))]].concat();
        assert_eq!(violated(&twice), [CheckName::LogDurability], "what was found once is there");
    }
}
