//! Snapshot agreement: a snapshot of one position, and a state that has everything up to it, have the same content.
//!
//! Raft paper, sections 2 and 7: replicated state machines are deterministic, so all nodes are in the same state once
//! they have applied the same entries, and a snapshot is that state. If a state machine reads a clock, or a snapshot
//! omits a part or is labelled with a position that it has not reached, the nodes have diverged, though perhaps no
//! client has seen it yet. Only content that applications offer for comparison is compared: bytes that depend on the
//! node, or on the order in a hash map, are no state.

use super::{Property, Replicas, seconds, violation};
use crate::{CheckName, Violation};
use schism_trace::{Event, HostId, LogPosition, What};
use std::collections::BTreeMap;

/// Where a state was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Snapshot,
    Disk,
    Memory,
}

impl Place {
    fn of(self, host: HostId) -> String {
        let place = match self {
            Place::Snapshot => "a snapshot",
            Place::Disk => "the disk",
            Place::Memory => "the memory",
        };
        format!("{place} of {host}")
    }
}

/// See the module's header.
#[derive(Default)]
pub(crate) struct SnapshotAgreement {
    /// The content that was seen first of the state with everything up to a position, and where. `None` is a disk on which no
    /// command is applied: of that the store alone is compared, since members may be there or not.
    seen: BTreeMap<Option<LogPosition>, (u64, Place, HostId)>,
}

/// What is applied of a log is committed, and so the only entry with its index.
fn committed(index: u64) -> LogPosition {
    LogPosition { term: 0, leader: HostId::WORLD, index }
}

impl Property for SnapshotAgreement {
    fn observe(&mut self, event: &Event, _: &Replicas) -> Option<Violation> {
        let (last, content, place, terms) = match event.what {
            What::SnapshotBuilt { upto: Some(upto), payload: Some(payload) } => {
                (Some(committed(upto.index)), payload, Place::Snapshot, vec![upto.term])
            }
            What::SurvivingState { applied, state, .. } => {
                ((applied > 0).then(|| committed(applied)), state, Place::Disk, Vec::new())
            }
            What::State { at, state } => (Some(at), state, Place::Memory, vec![at.term]),
            _ => return None,
        };
        let (first, where_first, by) = *self.seen.entry(last).or_insert((content, place, event.host));
        if first == content {
            return None;
        }
        let sentence = format!(
            "{} holds another state at {} than {} did, both with everything up to index {}",
            place.of(event.host),
            seconds(event.t_ns),
            where_first.of(by),
            last.map_or(0, |last| last.index)
        );
        let mut found = violation(CheckName::SnapshotAgreement, event, &[by, event.host], &terms, sentence);
        // A snapshot is there already, and may be sent; a disk is as bad as that only if its power goes.
        found.certificate.is_averted = [place, where_first] == [Place::Disk; 2];
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{check, testing::*};
    use super::*;

    #[test]
    fn equal_positions_need_equal_contents() {
        let built = |node, index, payload| (node, What::SnapshotBuilt { upto: Some(at(1, 1, index)), payload });
        assert_eq!(violated(&[built(1, 5, Some(7)), built(2, 5, Some(7)), built(2, 6, Some(8))]), []);
        assert_eq!(violated(&[built(1, 5, Some(7)), built(2, 5, Some(8))]), [CheckName::SnapshotAgreement]);
        assert_eq!(violated(&[built(1, 5, Some(7)), built(2, 5, None)]), [], "not offered for comparison");
        let restart = [(1, What::Crash), (1, What::Start)];
        let again = |payload| [&[built(1, 5, Some(7))][..], &restart, &[built(1, 5, Some(payload))]].concat();
        assert_eq!(violated(&again(7)), []);
        assert_eq!(violated(&again(8)), [CheckName::SnapshotAgreement], "two lives of one node");
    }

    #[test]
    fn disks_that_have_applied_as_much_hold_the_same_state() {
        let left = |node, applied, state| (node, What::SurvivingState { purged: 0, applied, state });
        assert_eq!(violated(&[left(1, 5, 7), left(2, 5, 7), left(2, 6, 8)]), []);
        assert_eq!(violated(&[left(1, 5, 7), left(2, 5, 8)]), [CheckName::SnapshotAgreement]);
        let built = |payload| (1, What::SnapshotBuilt { upto: Some(at(1, 1, 5)), payload: Some(payload) });
        assert_eq!(violated(&[left(1, 5, 7), built(7)]), []);
        assert_eq!(violated(&[left(1, 5, 7), built(8)]), [CheckName::SnapshotAgreement], "a snapshot of less or more");
        assert_eq!(violated(&[left(1, 0, 7), left(2, 0, 8)]), [CheckName::SnapshotAgreement], "from nothing applied");
        let first = (1, What::SnapshotBuilt { upto: Some(at(1, 1, 0)), payload: Some(8) });
        assert_eq!(violated(&[left(1, 0, 7), first]), [], "a snapshot has members, too");
        let is_averted = |steps: &[_]| check(&trace(steps))[0].certificate.is_averted;
        assert!(is_averted(&[left(1, 5, 7), left(2, 5, 8)]), "as long as no power goes");
        assert!(!is_averted(&[built(8), left(1, 5, 7)]), "the snapshot may be sent");
    }

    #[test]
    fn nodes_with_the_same_last_update_hold_the_same_state() {
        let holds = |node, term, state| (node, What::State { at: at(term, 1, 5), state });
        assert_eq!(
            violated(&[holds(1, 1, 7), holds(2, 1, 7), holds(3, 2, 8)]),
            [],
            "another update has this index, too"
        );
        assert_eq!(violated(&[holds(1, 1, 7), holds(2, 1, 8)]), [CheckName::SnapshotAgreement]);
    }
}
