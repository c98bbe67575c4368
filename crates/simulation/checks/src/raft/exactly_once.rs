//! Exactly-once semantics: a command takes effect once, through the same log entry on every node.
//!
//! Clients retry, so a log may contain a command twice (Raft dissertation, section 6.3). Client sessions ensure that
//! only the first of these entries takes effect. Sessions are part of the replicated state and its snapshots, so
//! replicas diverge if one of them loses a session. After a restart, a node may reapply entries whose effects it had
//! not persisted.

use super::{Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::kv::RequestId;
use schism_trace::{Event, EventKind, HostId};
use std::collections::BTreeMap;

/// Checker for the exactly-once invariant.
#[derive(Default)]
pub(crate) struct ExactlyOnce {
    /// The index at which each command first took effect, and the node that reported it.
    effects: BTreeMap<RequestId, (u64, HostId)>,
}

impl Property for ExactlyOnce {
    fn observe(&mut self, event: &Event, _: &ReplicaSet) -> Option<Violation> {
        let EventKind::Apply {
            request_id,
            entry: Some(at),
            ..
        } = event.kind
        else {
            return None;
        };

        let index = at.index;
        let (first_index, first_node) = *self.effects.entry(request_id).or_insert((index, event.host));
        if first_index == index {
            return None;
        }

        let finding = RepeatedCommand {
            request_id,
            index,
            node: event.host,
            time: Seconds(event.time),
            first_index,
            first_node,
        };
        Some(violation(
            CheckName::ExactlyOnce,
            event,
            &[event.host, first_node],
            &[],
            finding,
        ))
    }
}

/// A command that took effect through two entries.
#[derive(Debug, thiserror::Error)]
#[error(
    "command {request_id} took effect twice: at index {index} on {node} at {time}, and at index {first_index} on \
     {first_node}"
)]
struct RepeatedCommand {
    request_id: RequestId,
    index: u64,
    node: HostId,
    time: Seconds,
    first_index: u64,
    first_node: HostId,
}

impl Finding for RepeatedCommand {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;
    use schism_trace::kv::Key;

    fn effect(node: u16, index: u64, sequence: u64) -> [(u16, EventKind); 2] {
        let request_id = RequestId { session: 1, sequence };
        let at = at(TERM_1, N1, index);
        let applied = EventKind::ApplyEntry {
            at,
            payload: index,
            command: Some(request_id),
        };
        let effect = EventKind::Apply {
            request_id,
            key: Key(0),
            entry: Some(at),
        };
        [(node, applied), (node, effect)]
    }

    fn is_violated(steps: &[&[(u16, EventKind)]]) -> bool {
        violated(&steps.concat()).contains(&CheckName::ExactlyOnce)
    }

    #[test]
    fn command_takes_effect_through_one_entry_on_all_nodes() {
        assert!(!is_violated(&[&effect(1, 1, 1), &effect(2, 1, 1), &effect(1, 2, 2)]));

        let restart = [(N1, EventKind::Crash), (N1, EventKind::Start)];
        assert!(
            !is_violated(&[&effect(1, 1, 1), &restart, &effect(1, 1, 1)]),
            "the effect was not persisted"
        );
        assert!(is_violated(&[&effect(1, 1, 1), &effect(1, 2, 1)]), "twice on one node");

        let retry = [(N2, apply(at(TERM_1, N1, 1), 1))];
        assert!(
            is_violated(&[&effect(1, 1, 1), &retry, &effect(2, 2, 1)]),
            "through a different entry on another node"
        );
    }
}
