//! Storage contract: a node reads from its storage what it has stored there.
//!
//! Raft paper, figure 2 (persistent state) and section 7 (a snapshot has the configuration as of its last entry); openraft
//! asks it of each implementation of its storage traits. The comparison is made where the storage is called
//! (`src/systems/observer/contract.rs`), since what a storage returns is in no trace as long as it is right. So only systems on
//! openraft 0.9 have this check, and applications whose storage is wrapped in `ObservedLog` and `ObservedMachine`.

use super::{LeaderId, Property, Replicas, seconds, violation};
use crate::{CheckName, Violation};
use schism_trace::{Event, Kept, LogPosition, What};

/// See the module's header.
pub(crate) struct StorageContract;

impl Property for StorageContract {
    fn observe(&mut self, event: &Event, _before: &Replicas) -> Option<Violation> {
        let What::Misread { kept, found, told } = event.what else { return None };
        let (node, at) = (event.host, seconds(event.t_ns));
        let entry = |at: LogPosition| format!("index {} from {}", at.index, LeaderId::from(at));
        let sentence = match (kept, found) {
            (Kept::Vote, found) => {
                let found = found.map_or("no vote".to_owned(), |vote| format!("a vote for {}", LeaderId::from(vote)));
                format!(
                    "{node} found {found} in its storage at {at}, where it had saved one for {}",
                    LeaderId::from(told)
                )
            }
            (Kept::Entry, Some(found)) if found != told => {
                format!("the storage of {node} returned {} at {at}, where it held {}", entry(found), entry(told))
            }
            (Kept::Entry, _) => format!("the storage of {node} returned {} with other content at {at}", entry(told)),
            (Kept::Members, Some(found)) if found != told => format!(
                "the storage of {node} gave the members of {} for those of its state at {at}, which are those of {}",
                entry(found),
                entry(told)
            ),
            (Kept::Members, _) => {
                format!("the storage of {node} did not have the members of {} with its state at {at}", entry(told))
            }
        };
        Some(violation(CheckName::StorageContract, event, &[node], &[told.term], sentence))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    #[test]
    fn each_contradiction_is_told_in_a_sentence() {
        let sentence = |kept, found, told| {
            let violations = super::super::check(&trace(&[(2, What::Misread { kept, found, told })]));
            assert_eq!(violations.len(), 1);
            assert_eq!(violations[0].check, CheckName::StorageContract);
            violations[0].certificate.sentence.clone()
        };
        let (old, new) = (at(1, 1, 7), at(3, 2, 7));
        let vote = |found| sentence(Kept::Vote, found, at(3, 2, 0));
        assert_eq!(vote(None), "n2 found no vote in its storage at 0.001 s, where it had saved one for n2 of term 3");
        assert!(vote(Some(at(1, 1, 0))).contains("a vote for n1 of term 1"));
        assert!(sentence(Kept::Entry, Some(old), new).ends_with("where it held index 7 from n2 of term 3"));
        assert!(sentence(Kept::Entry, Some(new), new).contains("with other content"));
        assert!(sentence(Kept::Members, Some(old), new).ends_with("which are those of index 7 from n2 of term 3"));
        assert!(sentence(Kept::Members, None, new).contains("did not have the members of index 7"));
    }
}
