//! Snapshot agreement: all snapshots and state machines at the same log position have the same content.
//!
//! Replicated state machines are deterministic, so nodes that have applied the same entries are in the same state, and
//! a snapshot captures that state (Raft paper, sections 2 and 7). Replicas diverge if a state machine reads a clock, or
//! if a snapshot is incomplete or labelled with the wrong position. This can happen before any client notices.
//!
//! Serialized snapshots may depend on the node or on hash map order, so the check compares only the content that the
//! application provides for this purpose.

use super::{Property, ReplicaSet, violation};
use crate::finding::format_detail;
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, FieldDifference, HostId, LogPosition, StateDescriptions};
use std::collections::BTreeMap;

/// The location in which a state was observed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StateLocation {
    Snapshot,
    Disk,
    Memory,
}

impl StateLocation {
    fn describe(self, host: HostId) -> String {
        let location = match self {
            StateLocation::Snapshot => "a snapshot",
            StateLocation::Disk => "the disk",
            StateLocation::Memory => "the memory",
        };
        format!("{location} of {host}")
    }
}

/// A state that a node reported.
#[derive(Clone, Copy)]
struct ObservedState {
    /// The key in [`SnapshotAgreement::seen`].
    last: Option<LogPosition>,
    /// The term of the last entry, if it is known.
    term: Option<u64>,
    content: u64,
    location: StateLocation,
    node: HostId,
}

impl ObservedState {
    /// Returns the state that `event` reports. Snapshots and disks hold committed entries, so the index alone
    /// identifies their last entry. A disk with the applied index 0 has none.
    fn from_event(event: &Event) -> Option<ObservedState> {
        match event.kind {
            EventKind::SnapshotBuilt {
                upto: Some(upto),
                payload: Some(payload),
            } => Some(ObservedState {
                last: Some(committed_position(upto.index)),
                term: Some(upto.term),
                content: payload,
                location: StateLocation::Snapshot,
                node: event.host,
            }),
            EventKind::SurvivingState { applied, state, .. } => Some(ObservedState {
                last: (applied > 0).then(|| committed_position(applied)),
                term: None,
                content: state,
                location: StateLocation::Disk,
                node: event.host,
            }),
            EventKind::State { at, state } => Some(ObservedState {
                last: Some(at),
                term: Some(at.term),
                content: state,
                location: StateLocation::Memory,
                node: event.host,
            }),
            _ => None,
        }
    }
}

/// Checker for the snapshot agreement invariant.
pub(crate) struct SnapshotAgreement<'a> {
    descriptions: &'a StateDescriptions,
    /// The first content hash observed at each log position, and where it was observed. The key `None` stands for a
    /// disk on which no command has been applied. Such a disk may or may not hold a membership, so only its store is
    /// compared.
    seen: BTreeMap<Option<LogPosition>, ObservedState>,
}

/// Returns the map key for a committed index. Applied entries are committed, so the index alone identifies them.
fn committed_position(index: u64) -> LogPosition {
    LogPosition {
        term: 0,
        leader: HostId::WORLD,
        index,
    }
}

impl SnapshotAgreement<'_> {
    pub(crate) fn new(descriptions: &StateDescriptions) -> SnapshotAgreement<'_> {
        SnapshotAgreement {
            descriptions,
            seen: BTreeMap::new(),
        }
    }
}

impl Property for SnapshotAgreement<'_> {
    fn observe(&mut self, event: &Event, _: &ReplicaSet) -> Option<Violation> {
        let state = ObservedState::from_event(event)?;
        let first = *self.seen.entry(state.last).or_insert(state);
        if first.content == state.content {
            return None;
        }

        let finding = StateMismatch {
            location: state.location,
            node: state.node,
            time: Seconds(event.time),
            first_location: first.location,
            first_node: first.node,
            index: state.last.map_or(0, |last| last.index),
            field: self.descriptions.find_difference(state.content, first.content),
        };
        let nodes = [first.node, state.node];
        let terms = state.term.as_slice();
        let mut result = violation(CheckName::SnapshotAgreement, event, &nodes, terms, finding);

        // A bad snapshot can be sent to other nodes at any time, whereas a bad disk state matters only after a power
        // loss.
        result.certificate.is_latent = state.location == StateLocation::Disk && first.location == StateLocation::Disk;
        Some(result)
    }
}

/// Two different states that were built from the same entries.
#[derive(Debug, thiserror::Error)]
#[error(
    "the state in {} at {time} differs from the state in {}, although both include all entries up to index \
     {index}{}",
    .location.describe(*.node),
    .first_location.describe(*.first_node),
    format_detail(.field)
)]
struct StateMismatch {
    location: StateLocation,
    node: HostId,
    time: Seconds,
    first_location: StateLocation,
    first_node: HostId,
    index: u64,
    field: Option<FieldDifference>,
}

impl Finding for StateMismatch {}

#[cfg(test)]
mod tests {
    use super::super::{check, testing::*};
    use super::*;

    const INDEX: u64 = 5;
    const NOTHING_APPLIED: u64 = 0;
    const STATE_A: u64 = 7;
    const STATE_B: u64 = 8;

    fn built(node: u16, index: u64, payload: Option<u64>) -> (u16, EventKind) {
        let upto = Some(at(TERM_1, N1, index));
        (node, EventKind::SnapshotBuilt { upto, payload })
    }

    fn on_disk(node: u16, applied: u64, state: u64) -> (u16, EventKind) {
        let purged = 0;
        (node, EventKind::SurvivingState { purged, applied, state })
    }

    #[test]
    fn snapshots_at_equal_positions_must_be_equal() {
        assert_eq!(
            violated(&[
                built(N1, INDEX, Some(STATE_A)),
                built(N2, INDEX, Some(STATE_A)),
                built(N2, INDEX + 1, Some(STATE_B))
            ]),
            []
        );
        assert_eq!(
            violated(&[built(N1, INDEX, Some(STATE_A)), built(N2, INDEX, Some(STATE_B))]),
            [CheckName::SnapshotAgreement]
        );
        assert_eq!(
            violated(&[built(N1, INDEX, Some(STATE_A)), built(N2, INDEX, None)]),
            [],
            "not offered for comparison"
        );
    }

    #[test]
    fn snapshot_rebuilt_after_restart_must_be_equal() {
        let rebuilt = |state| {
            [
                built(N1, INDEX, Some(STATE_A)),
                (N1, EventKind::Crash),
                (N1, EventKind::Start),
                built(N1, INDEX, Some(state)),
            ]
        };

        assert_eq!(violated(&rebuilt(STATE_A)), []);
        assert_eq!(
            violated(&rebuilt(STATE_B)),
            [CheckName::SnapshotAgreement],
            "two incarnations of one node"
        );
    }

    #[test]
    fn disk_states_at_equal_applied_index_must_be_equal() {
        assert_eq!(
            violated(&[
                on_disk(N1, INDEX, STATE_A),
                on_disk(N2, INDEX, STATE_A),
                on_disk(N2, INDEX + 1, STATE_B)
            ]),
            []
        );
        assert_eq!(
            violated(&[on_disk(N1, INDEX, STATE_A), on_disk(N2, INDEX, STATE_B)]),
            [CheckName::SnapshotAgreement]
        );
    }

    #[test]
    fn snapshot_must_equal_disk_state_at_its_index() {
        assert_eq!(
            violated(&[on_disk(N1, INDEX, STATE_A), built(N1, INDEX, Some(STATE_A))]),
            []
        );
        assert_eq!(
            violated(&[on_disk(N1, INDEX, STATE_A), built(N1, INDEX, Some(STATE_B))]),
            [CheckName::SnapshotAgreement],
            "the snapshot differs from the disk state"
        );
    }

    #[test]
    fn empty_disk_is_compared_only_with_other_disks() {
        assert_eq!(
            violated(&[
                on_disk(N1, NOTHING_APPLIED, STATE_A),
                on_disk(N2, NOTHING_APPLIED, STATE_B)
            ]),
            [CheckName::SnapshotAgreement],
            "no entries applied"
        );
        assert_eq!(
            violated(&[
                on_disk(N1, NOTHING_APPLIED, STATE_A),
                built(N1, NOTHING_APPLIED, Some(STATE_B))
            ]),
            [],
            "a snapshot also includes the membership"
        );
    }

    #[test]
    fn mismatch_is_latent_only_between_disks() {
        let is_latent = |steps: &[_]| check(&trace(steps))[0].certificate.is_latent;
        assert!(
            is_latent(&[on_disk(N1, INDEX, STATE_A), on_disk(N2, INDEX, STATE_B)]),
            "harmless without a power loss"
        );
        assert!(
            !is_latent(&[built(N1, INDEX, Some(STATE_B)), on_disk(N1, INDEX, STATE_A)]),
            "the snapshot may be sent"
        );
    }

    #[test]
    fn nodes_with_the_same_last_update_hold_the_same_state() {
        let holds = |node, term, state| {
            (
                node,
                EventKind::State {
                    at: at(term, N1, INDEX),
                    state,
                },
            )
        };

        assert_eq!(
            violated(&[
                holds(N1, TERM_1, STATE_A),
                holds(N2, TERM_1, STATE_A),
                holds(N3, TERM_2, STATE_B)
            ]),
            [],
            "a different update with the same index"
        );
        assert_eq!(
            violated(&[holds(N1, TERM_1, STATE_A), holds(N2, TERM_1, STATE_B)]),
            [CheckName::SnapshotAgreement]
        );
    }
}
