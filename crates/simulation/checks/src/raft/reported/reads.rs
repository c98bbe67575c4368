//! The rules for serving reads without relying on clocks (Raft paper, section 8, and Raft dissertation, section 6.4).

use super::{Observations, Rule};
use crate::raft::ReplicaSet;
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind};
use std::collections::BTreeMap;
use std::time::Duration;

const NO_OP: Rule = Rule {
    check: CheckName::CommitQuorum,
    text: "a new leader starts by appending a no-op entry, which commits the entries of earlier terms (Raft paper, \
           section 8)",
};
const COMMIT_BEFORE_READING: Rule = Rule {
    check: CheckName::ReadIndex,
    text: "a leader serves reads only after it has committed an entry of its own term (Raft dissertation, section \
           6.4)",
};
const CONFIRM_LEADERSHIP: Rule = Rule {
    check: CheckName::ReadIndex,
    text: "a leader serves a read only after a majority has responded to messages that it sent after the read arrived \
           (Raft dissertation, section 6.4)",
};

/// Returns the rule that `event` breaks, if any. `reads` holds the time at which each read was invoked.
pub(super) fn check(
    event: &Event,
    before: &ReplicaSet,
    seen: &Observations,
    reads: &BTreeMap<RequestId, ScenarioTime>,
) -> Option<Violation> {
    match event.kind {
        EventKind::Deliver { .. } => check_no_op(event, before, seen),
        EventKind::Acknowledge { request_id, .. } => check_read(event, *reads.get(&request_id)?, before, seen),
        _ => None,
    }
}

/// Checks that a leader appends an entry by the end of its second round of messages.
fn check_no_op(event: &Event, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let term = node.leader_term?;
    if before.node(event.host).log_end().term >= term {
        return None;
    }

    // The first round starts at the instant of the election.
    let responders = seen.responders(event.host, node.elected_at + Duration::from_nanos(1));
    if !seen.is_majority(responders) {
        return None;
    }
    NO_OP.broken(event, &[], ReadAction::OmittedNoOp { term: node.term })
}

/// Checks that a node that serves a read has committed an entry of its term, and has confirmed its leadership since
/// `invoked`.
fn check_read(event: &Event, invoked: ScenarioTime, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    // An entry that was created and committed since the invocation meets both rules.
    if seen.newest_committed >= invoked {
        return None;
    }

    // A node that is not the leader may pass on the response of one that has confirmed its leadership.
    let node = seen.node(event.host);
    let is_leader = seen.leaders.get(&node.term) == Some(&event.host);
    let has_any_leader_confirmed = seen.newest_round >= invoked;
    if !is_leader && has_any_leader_confirmed {
        return None;
    }

    let committed_term = before.term_at(before.node(event.host), node.commit_index);
    if committed_term != Some(node.term) {
        let action = ReadAction::ReadBeforeCommit { term: node.term };
        return COMMIT_BEFORE_READING.broken(event, &[], action);
    }

    let responders = seen.responders(event.host, invoked);
    if seen.is_majority(responders) {
        return None;
    }
    let action = ReadAction::ReadUnconfirmed {
        invoked: Seconds(invoked),
        count: responders.len(),
        nodes: seen.nodes.len(),
    };
    CONFIRM_LEADERSHIP.broken(event, &[], action)
}

/// An action that breaks a rule for reads.
#[derive(Debug, thiserror::Error)]
enum ReadAction {
    #[error("led term {term} for two rounds of messages without appending an entry")]
    OmittedNoOp { term: u64 },
    #[error("served a read in term {term} before committing an entry of that term")]
    ReadBeforeCommit { term: u64 },
    #[error(
        "served a read that was invoked at {invoked}, although only {count} of {nodes} nodes had confirmed its \
         leadership since then"
    )]
    ReadUnconfirmed {
        invoked: Seconds,
        count: usize,
        nodes: usize,
    },
}

impl Finding for ReadAction {}
