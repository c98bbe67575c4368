//! Storage contract: a node's storage returns what the node stored.
//!
//! See the Raft paper, figure 2 (persistent state) and section 7 (a snapshot includes the configuration as of its last
//! entry). openraft requires every implementation of its storage traits to meet this contract.
//!
//! The storage observer compares each result with the stored value at the call site, and records only mismatches in the
//! trace. The check is therefore available only for the built-in Raft store and for applications that wrap their
//! storage in `ObservedLog` and `ObservedStateMachine`.

use super::replicas::format_entry;
use super::{ClusterState, LeaderId, Property, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, HostId, LogPosition, StorageItem};

/// Checker for the storage contract.
pub(crate) struct StorageContract;

impl Property for StorageContract {
    fn observe(&mut self, event: &Event, _before: &ClusterState) -> Option<Violation> {
        let EventKind::Misread { item, found, expected } = event.kind else {
            return None;
        };
        let node = event.host;
        let time = Seconds(event.time);

        // The event always reports a mismatch. `found` and `expected` are log positions, so if they are equal, the
        // content differs.
        let finding = match (item, found) {
            (StorageItem::Vote, found) => Misread::Vote {
                node,
                found: found.map(LeaderId::from),
                time,
                expected: LeaderId::from(expected),
            },
            (StorageItem::Entry, Some(found)) if found != expected => Misread::WrongEntry {
                node,
                found,
                time,
                expected,
            },
            (StorageItem::Entry, _) => Misread::WrongContent { node, expected, time },
            (StorageItem::Members, Some(found)) if found != expected => Misread::WrongMembership {
                node,
                time,
                found,
                expected,
            },
            (StorageItem::Members, _) => Misread::MissingMembership { node, time, expected },
        };

        Some(violation(
            CheckName::StorageContract,
            event,
            &[node],
            &[expected.term],
            finding,
        ))
    }
}

/// Data that storage returned in place of what was written.
#[derive(Debug, thiserror::Error)]
enum Misread {
    #[error(
        "{node} read {} from its storage at {time}, but had saved a vote for {expected}",
        .found.map_or("no vote".to_owned(), |vote| format!("a vote for {vote}"))
    )]
    Vote {
        node: HostId,
        found: Option<LeaderId>,
        time: Seconds,
        expected: LeaderId,
    },
    #[error(
        "the storage of {node} returned {} at {time}, but had stored {}",
        format_entry(*.found),
        format_entry(*.expected)
    )]
    WrongEntry {
        node: HostId,
        found: LogPosition,
        time: Seconds,
        expected: LogPosition,
    },
    #[error(
        "the storage of {node} returned {} at {time}, but its content differs from what was stored",
        format_entry(*.expected)
    )]
    WrongContent {
        node: HostId,
        expected: LogPosition,
        time: Seconds,
    },
    #[error(
        "the storage of {node} returned the wrong membership at {time}: it is from {}, but the stored state has the \
         membership of {}",
        format_entry(*.found),
        format_entry(*.expected)
    )]
    WrongMembership {
        node: HostId,
        time: Seconds,
        found: LogPosition,
        expected: LogPosition,
    },
    #[error(
        "the storage of {node} returned its state at {time} without the matching membership, which was set at {}",
        format_entry(*.expected)
    )]
    MissingMembership {
        node: HostId,
        time: Seconds,
        expected: LogPosition,
    },
}

impl Finding for Misread {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    #[test]
    fn each_contract_violation_has_a_message() {
        let message = |item, found, expected| {
            let violations = super::super::check(&trace(&[(N2, EventKind::Misread { item, found, expected })]));
            assert_eq!(violations.len(), 1);
            assert_eq!(violations[0].check, CheckName::StorageContract);
            violations[0].certificate.to_string()
        };

        // A vote is recorded as a log position whose index is unused.
        let vote = |found| message(StorageItem::Vote, found, at(TERM_3, N2, 0));
        assert_eq!(
            vote(None),
            "n2 read no vote from its storage at 0.001 s, but had saved a vote for n2 of term 3"
        );
        assert!(vote(Some(at(TERM_1, N1, 0))).contains("a vote for n1 of term 1"));

        let old = at(TERM_1, N1, 7);
        let new = at(TERM_3, N2, 7);
        assert!(message(StorageItem::Entry, Some(old), new).ends_with("but had stored index 7 from n2 of term 3"));
        assert!(message(StorageItem::Entry, Some(new), new).contains("content differs from what was stored"));

        assert!(
            message(StorageItem::Members, Some(old), new).ends_with("has the membership of index 7 from n2 of term 3")
        );
        assert!(message(StorageItem::Members, None, new).contains("membership, which was set at index 7"));
    }
}
