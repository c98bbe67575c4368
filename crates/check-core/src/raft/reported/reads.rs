//! The rules for serving reads without relying on clocks (Raft paper, section 8, and Raft dissertation, section 6.4).

use super::{Observations, Rule};
use crate::raft::ClusterState;
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::kv::RequestId;
use schism_trace::{Event, EventKind};
use std::collections::BTreeMap;

const NO_OP: Rule = Rule(
    CheckName::CommitQuorum,
    "a new leader starts by appending a no-op entry, which commits the entries of earlier terms (Raft paper, section 8)",
);
const COMMIT_BEFORE_READING: Rule = Rule(
    CheckName::ReadIndex,
    "a leader serves reads only after it has committed an entry of its own term (Raft dissertation, section 6.4)",
);
const CONFIRM_LEADERSHIP: Rule = Rule(
    CheckName::ReadIndex,
    "a leader serves a read only after a majority has responded to messages that it sent after the read arrived (Raft \
     dissertation, section 6.4)",
);

/// Returns the rule that `event` breaks, if any. `reads` holds the time at which each read was invoked.
pub(super) fn check(
    event: &Event,
    before: &ClusterState,
    seen: &Observations,
    reads: &BTreeMap<RequestId, u64>,
) -> Option<Violation> {
    let (node, log) = (seen.node(event.host), before.node(event.host));
    match event.kind {
        // The leader has until the end of its second round of messages.
        EventKind::Deliver { .. } if node.leader_term.is_some_and(|term| log.last_term_and_index().0 < term) => {
            let action = ReadAction::OmittedNoOp { term: node.term };
            seen.is_majority(seen.responders(event.host, node.elected_ns + 1))
                .then(|| NO_OP.broken(event, &[], action))?
        }
        EventKind::Acknowledge { request_id, .. } => {
            // An entry that was created and committed since the invocation meets both rules.
            let invoked_ns = *reads
                .get(&request_id)
                .filter(|invoked_ns| seen.newest_committed_ns < **invoked_ns)?;
            // Any other node may pass on the response of a leader.
            if seen.leaders.get(&node.term) != Some(&event.host) && seen.newest_round_ns >= invoked_ns {
                return None;
            }
            if before.term_at(log, node.commit_index) != Some(node.term) {
                let action = ReadAction::ReadBeforeCommit { term: node.term };
                return COMMIT_BEFORE_READING.broken(event, &[], action);
            }
            let responders = seen.responders(event.host, invoked_ns);
            let action = ReadAction::ReadUnconfirmed {
                invoked: Seconds(invoked_ns),
                count: responders.len(),
                nodes: seen.nodes.len(),
            };
            (!seen.is_majority(responders)).then(|| CONFIRM_LEADERSHIP.broken(event, &[], action))?
        }
        _ => None,
    }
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
