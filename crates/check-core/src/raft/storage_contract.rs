//! Storage contract: a node's storage returns what the node stored.
//!
//! See the Raft paper, figure 2 (persistent state) and section 7 (a snapshot includes the configuration as of its last
//! entry). openraft requires every implementation of its storage traits to meet this contract.
//!
//! The storage observer compares each result with the stored value at the call site, and records only mismatches in the
//! trace. The check is therefore available only for the built-in Raft store and for applications that wrap their
//! storage in `ObservedLog` and `ObservedStateMachine`.

use super::{ClusterState, LeaderId, Property, format_seconds, violation};
use crate::{CheckName, Violation};
use schism_trace::{Event, EventKind, LogPosition, StorageItem};

/// Checker for the storage contract.
pub(crate) struct StorageContract;

impl Property for StorageContract {
    fn observe(&mut self, event: &Event, _before: &ClusterState) -> Option<Violation> {
        let EventKind::Misread { item, found, expected } = event.kind else { return None };
        let (node, at) = (event.host, format_seconds(event.t_ns));
        let entry = |at: LogPosition| format!("index {} from {}", at.index, LeaderId::from(at));
        let message = match (item, found) {
            (StorageItem::Vote, found) => {
                let found = found.map_or("no vote".to_owned(), |vote| format!("a vote for {}", LeaderId::from(vote)));
                format!(
                    "{node} read {found} from its storage at {at}, but had saved a vote for {}",
                    LeaderId::from(expected)
                )
            }
            (StorageItem::Entry, Some(found)) if found != expected => {
                format!("the storage of {node} returned {} at {at}, but had stored {}", entry(found), entry(expected))
            }
            (StorageItem::Entry, _) => {
                format!(
                    "the storage of {node} returned {} at {at}, but its content differs from what was stored",
                    entry(expected)
                )
            }
            (StorageItem::Members, Some(found)) if found != expected => format!(
                "the storage of {node} returned the wrong membership at {at}: it is from {}, but the stored \
                 state has the membership of {}",
                entry(found),
                entry(expected)
            ),
            (StorageItem::Members, _) => {
                format!(
                    "the storage of {node} returned its state at {at} without the matching membership, which was \
                     set at {}",
                    entry(expected)
                )
            }
        };
        Some(violation(CheckName::StorageContract, event, &[node], &[expected.term], message))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    #[test]
    fn each_contract_violation_has_a_message() {
        let message = |item, found, expected| {
            let violations = super::super::check(&trace(&[(2, EventKind::Misread { item, found, expected })]));
            assert_eq!(violations.len(), 1);
            assert_eq!(violations[0].check, CheckName::StorageContract);
            violations[0].certificate.explanation.clone()
        };
        let (old, new) = (at(1, 1, 7), at(3, 2, 7));
        let vote = |found| message(StorageItem::Vote, found, at(3, 2, 0));
        assert_eq!(vote(None), "n2 read no vote from its storage at 0.001 s, but had saved a vote for n2 of term 3");
        assert!(vote(Some(at(1, 1, 0))).contains("a vote for n1 of term 1"));
        assert!(message(StorageItem::Entry, Some(old), new).ends_with("but had stored index 7 from n2 of term 3"));
        assert!(message(StorageItem::Entry, Some(new), new).contains("content differs from what was stored"));
        assert!(
            message(StorageItem::Members, Some(old), new).ends_with("has the membership of index 7 from n2 of term 3")
        );
        assert!(message(StorageItem::Members, None, new).contains("membership, which was set at index 7"));
    }
}
