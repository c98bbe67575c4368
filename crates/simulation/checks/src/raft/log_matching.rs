//! Log matching: an entry's index and leader determine its payload and everything before it.
//!
//! See the Raft paper, section 5.3 and figure 3, and `LogMatching` in `raft.tla`. The invariant is checked by
//! induction. Each appended entry is compared with other entries that have the same index and leader. They must have
//! the same payload, and their preceding entries must come from the same leader. This costs one lookup per append and
//! avoids comparing whole logs.

use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, HostId, LogPosition};
use std::collections::BTreeMap;

/// The first entry seen at an index for one leader.
#[derive(Debug, Clone, Copy)]
struct SeenEntry {
    leader: LeaderId,
    payload: u64,
    /// The leader of the preceding entry, if known.
    previous: Option<LeaderId>,
    by: HostId,
}

/// Checker for the log matching invariant.
#[derive(Default)]
pub(crate) struct LogMatching {
    /// Entries by index. An index almost always has a single leader.
    seen: BTreeMap<u64, Vec<SeenEntry>>,
}

impl Property for LogMatching {
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
        match event.kind {
            EventKind::Append { at, payload, .. } => self.observe_append(event, at, payload, before),
            EventKind::SnapshotInstalled { upto: Some(upto), .. } | EventKind::Purge { upto } => {
                check_remaining_entries(event, upto, before)
            }
            _ => None,
        }
    }
}

impl LogMatching {
    /// Checks that an entry has the same payload and predecessor as the first one seen with its index and leader.
    fn observe_append(
        &mut self,
        event: &Event,
        at: LogPosition,
        payload: u64,
        before: &ReplicaSet,
    ) -> Option<Violation> {
        let leader = LeaderId::from(at);
        let previous_leader = at
            .index
            .checked_sub(1)
            .and_then(|index| before.node(event.host).leader_at(index));

        let seen = self.seen.entry(at.index).or_default();
        let Some(first) = seen.iter_mut().find(|seen| seen.leader == leader) else {
            seen.push(SeenEntry {
                leader,
                payload,
                previous: previous_leader,
                by: event.host,
            });
            return None;
        };

        let nodes = [first.by, event.host];
        if first.payload != payload {
            let finding = LogMismatch::Payload {
                first_node: first.by,
                node: event.host,
                index: at.index,
                leader,
                time: Seconds(event.time),
            };
            return Some(violation(CheckName::LogMatching, event, &nodes, &[at.term], finding));
        }

        // The first node whose preceding entry is known sets the expectation for the others.
        let previous_leader = previous_leader?;
        let expected_leader = *first.previous.get_or_insert(previous_leader);
        if previous_leader == expected_leader {
            return None;
        }

        let finding = LogMismatch::Predecessor {
            first_node: first.by,
            node: event.host,
            index: at.index,
            leader,
            theirs: expected_leader,
            ours: previous_leader,
        };
        let terms = [expected_leader.term, previous_leader.term];
        Some(violation(CheckName::LogMatching, event, &nodes, &terms, finding))
    }
}

/// Checks that the entries which remain after a snapshot follow its last entry (Raft paper, section 7).
fn check_remaining_entries(event: &Event, upto: LogPosition, before: &ReplicaSet) -> Option<Violation> {
    let log = &before.node(event.host).log;
    let stored_leader = log.get(&upto.index)?.leader;
    let matches_snapshot = stored_leader == LeaderId::from(upto);
    let has_later_entries = log.contains_key(&(upto.index + 1));
    if matches_snapshot || !has_later_entries {
        return None;
    }

    let node = event.host;
    let finding = LogMismatch::Snapshot {
        node,
        index: upto.index,
        time: Seconds(event.time),
        own: stored_leader,
    };
    Some(violation(
        CheckName::LogMatching,
        event,
        &[node],
        &[stored_leader.term, upto.term],
        finding,
    ))
}

/// A violation of log matching.
#[derive(Debug, thiserror::Error)]
enum LogMismatch {
    #[error(
        "{first_node} and {node} hold different entries at index {index} from the same leader, {leader}, as of {time}"
    )]
    Payload {
        first_node: HostId,
        node: HostId,
        index: u64,
        leader: LeaderId,
        time: Seconds,
    },
    #[error(
        "{first_node} and {node} agree on index {index} (from {leader}), but their preceding entries are from \
         {theirs} and {ours}"
    )]
    Predecessor {
        first_node: HostId,
        node: HostId,
        index: u64,
        leader: LeaderId,
        theirs: LeaderId,
        ours: LeaderId,
    },
    #[error(
        "{node} kept its entries after index {index} at {time}, although its entry there, from {own}, conflicts with \
         a snapshot"
    )]
    Snapshot {
        node: HostId,
        index: u64,
        time: Seconds,
        own: LeaderId,
    },
}

impl Finding for LogMismatch {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    #[test]
    fn entries_may_remain_only_after_a_snapshot_that_they_follow() {
        let log = [(N1, append(at(TERM_1, N1, 1), 1)), (N1, append(at(TERM_1, N1, 2), 2))];
        let is_allowed = |upto| violated(&[log[0], log[1], (N1, EventKind::Purge { upto })]).is_empty();

        assert!(is_allowed(at(TERM_1, N1, 1)));
        assert!(!is_allowed(at(TERM_2, N2, 1)));
        assert!(is_allowed(at(TERM_2, N2, 2)));
    }

    #[test]
    fn different_leaders_may_differ_at_one_index() {
        let steps = [
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N2, append(at(TERM_2, N2, 1), 2)),
            (N1, EventKind::Truncate { from: 1 }),
            (N1, append(at(TERM_2, N2, 1), 2)),
            (N3, snapshot_installed(at(TERM_2, N2, 1))),
            (N1, append(at(TERM_2, N2, 2), 3)),
            (N3, append(at(TERM_2, N2, 2), 3)),
        ];
        assert_eq!(violated(&steps), []);
    }

    #[test]
    fn two_payloads_from_one_leader_at_one_index_are_detected() {
        assert_eq!(
            violated(&[(N1, append(at(TERM_1, N1, 1), 1)), (N2, append(at(TERM_1, N1, 1), 2))]),
            [CheckName::LogMatching]
        );
    }

    #[test]
    fn same_entry_with_different_prefix_is_detected() {
        let steps = [
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N2, append(at(TERM_2, N2, 1), 2)),
            (N1, append(at(TERM_3, N3, 2), 5)),
            (N2, append(at(TERM_3, N3, 2), 5)),
        ];
        assert_eq!(violated(&steps), [CheckName::LogMatching]);
    }

    #[test]
    fn snapshot_with_different_prefix_is_detected() {
        let steps = [
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N1, append(at(TERM_3, N3, 2), 5)),
            (N2, snapshot_installed(at(TERM_2, N2, 1))),
            (N2, append(at(TERM_3, N3, 2), 5)),
        ];
        assert_eq!(violated(&steps), [CheckName::LogMatching]);
    }

    /// n3 is the first to append the entry, but the trace does not show which entry precedes it in n3's log. Only the
    /// other nodes are therefore compared.
    #[test]
    fn preceding_entry_is_taken_from_first_node_that_knows_it() {
        let unknown = (N3, append(at(TERM_3, N3, 2), 5));
        let first_node = [
            unknown,
            (N1, append(at(TERM_1, N1, 1), 1)),
            (N1, append(at(TERM_3, N3, 2), 5)),
        ];
        assert_eq!(violated(&first_node), []);

        let conflicting = [
            &first_node[..],
            &[(N2, append(at(TERM_2, N2, 1), 2)), (N2, append(at(TERM_3, N3, 2), 5))],
        ]
        .concat();
        assert_eq!(violated(&conflicting), [CheckName::LogMatching]);

        let unknown_last = [&first_node[1..], &[unknown]].concat();
        assert_eq!(violated(&unknown_last), []);
    }
}
