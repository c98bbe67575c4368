//! Storage contract: a node's storage returns what the node stored.
//!
//! See the Raft paper, figure 2 (persistent state) and section 7 (a snapshot includes the configuration as of its last
//! entry). openraft requires every implementation of its storage traits to meet this contract.
//!
//! The storage observer compares each result with the stored value at the call site, and records only mismatches in the
//! trace. The check is therefore available only for the built-in Raft store and for openraft applications.

use super::replicas::format_entry;
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, HostId, LogPosition, StorageCall, StorageItem};
use std::fmt;

/// Checker for the storage contract.
pub(crate) struct StorageContract;

impl Property for StorageContract {
    fn observe(&mut self, event: &Event, _before: &ReplicaSet) -> Option<Violation> {
        let EventKind::Misread {
            item,
            call,
            found,
            expected,
        } = event.kind
        else {
            return None;
        };

        let node = event.host;
        let term = expected.map(|expected| expected.term);
        let finding = Misread {
            node,
            time: Seconds(event.time),
            item,
            call,
            found,
            expected,
        };
        Some(violation(
            CheckName::StorageContract,
            event,
            &[node],
            term.as_slice(),
            finding,
        ))
    }
}

/// Data that storage holds in place of what was written.
#[derive(Debug)]
struct Misread {
    node: HostId,
    time: Seconds,
    item: StorageItem,
    call: StorageCall,
    found: Option<LogPosition>,
    expected: Option<LogPosition>,
}

impl Misread {
    fn describe_item(&self, position: Option<LogPosition>) -> String {
        match (self.item, position) {
            (StorageItem::Vote, Some(at)) => format!("a vote for {}", LeaderId::from(at)),
            (StorageItem::Vote, None) => "no vote".into(),
            (StorageItem::Entry, Some(at)) => format_entry(at),
            (StorageItem::Entry, None) => "no entry".into(),
            (StorageItem::Members, Some(at)) => format!("the membership of {}", format_entry(at)),
            (StorageItem::Members, None) => "no membership".into(),
            (StorageItem::LastPurged, Some(at)) => format!("a log purged up to {}", format_entry(at)),
            (StorageItem::LastPurged, None) => "a log without purged entries".into(),
            (StorageItem::LastApplied, Some(at)) => format!("a state applied up to {}", format_entry(at)),
            (StorageItem::LastApplied, None) => "a state without applied entries".into(),
            (StorageItem::Snapshot, Some(at)) => format!("a snapshot up to {}", format_entry(at)),
            (StorageItem::Snapshot, None) => "no snapshot".into(),
        }
    }

    fn is_after_write(&self) -> bool {
        use StorageCall::{Apply, InstallSnapshot, Purge, TruncateAfter};
        matches!(self.call, TruncateAfter | Purge | Apply | InstallSnapshot)
    }

    /// Returns the calls that write the item.
    fn writers(&self) -> &'static str {
        match self.item {
            StorageItem::Vote => "`save_vote`",
            StorageItem::Entry => "`append`",
            StorageItem::LastPurged => "`purge`",
            StorageItem::Members | StorageItem::LastApplied => "`apply` or `install_snapshot`",
            StorageItem::Snapshot => "`build_snapshot` or `install_snapshot`",
        }
    }
}

impl fmt::Display for Misread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Misread { node, time, call, .. } = self;
        let verb = if self.is_after_write() { "left" } else { "returned" };
        write!(
            f,
            "on {node} at {time}, `{call}` {verb} {}",
            self.describe_item(self.found)
        )?;

        if self.expected.is_none() {
            return f.write_str(", which should not be there");
        }
        if self.expected == self.found {
            return write!(f, " with other content than {} was given", self.writers());
        }

        if (self.call, self.item) == (StorageCall::GetLogState, StorageItem::Entry) {
            let purged = self.describe_item(self.expected);
            return write!(
                f,
                " as the end of the log, which is older than its last purged entry, {purged}"
            );
        }

        write!(f, " instead of {}", self.describe_item(self.expected))?;
        if !self.is_after_write() {
            write!(f, ", which {} had to store", self.writers())?;
        }
        Ok(())
    }
}

impl Finding for Misread {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    fn message(
        item: StorageItem,
        call: StorageCall,
        found: Option<LogPosition>,
        expected: Option<LogPosition>,
    ) -> String {
        let violations = super::super::check(&trace(&[(
            N2,
            EventKind::Misread {
                item,
                call,
                found,
                expected,
            },
        )]));
        assert_eq!(violations.len(), 1);
        assert_eq!(violations[0].check, CheckName::StorageContract);
        violations[0].certificate.to_string()
    }

    #[test]
    fn wrong_read_also_names_the_write() {
        let entry = Some(at(TERM_3, N2, 7));
        assert_eq!(
            message(StorageItem::Vote, StorageCall::ReadVote, None, entry),
            "on n2 at 0.001 s, `read_vote` returned no vote instead of a vote for n2 of term 3, which `save_vote` had \
             to store"
        );

        let changed = message(StorageItem::Entry, StorageCall::EntriesStream, entry, entry);
        assert!(
            changed.ends_with("with other content than `append` was given"),
            "{changed}"
        );
    }

    #[test]
    fn wrong_write_is_reported_with_what_it_left() {
        let entry = Some(at(TERM_3, N2, 7));
        assert_eq!(
            message(StorageItem::Entry, StorageCall::TruncateAfter, None, entry),
            "on n2 at 0.001 s, `truncate_after` left no entry instead of index 7 from n2 of term 3"
        );
        assert_eq!(
            message(StorageItem::Entry, StorageCall::TruncateAfter, entry, None),
            "on n2 at 0.001 s, `truncate_after` left index 7 from n2 of term 3, which should not be there"
        );
    }
}
