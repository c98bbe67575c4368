//! A witness is a voter that serves no clients.
//!
//! It must be able to win an election, because it may be the only running node with the latest entries. As leader, it
//! sends those entries to the others, and then asks one of them to take over (Raft dissertation, section 3.10).

use super::node_id::NodeId;
use super::type_config::TypeConfig;
use crate::host::{Host, NodeNumber};
use openraft::rt::WatchReceiver;
use openraft::storage::RaftStateMachine;
use openraft::{Raft, RaftMetrics};
use std::collections::BTreeSet;
use std::time::Duration;

/// Transfers the leadership to a node that is not among `witnesses`, whenever this node has it. Ends when `raft` stops.
pub(super) async fn hand_over_leadership<H: Host>(
    host: H,
    raft: Raft<TypeConfig<H>, impl RaftStateMachine<TypeConfig<H>>>,
    witnesses: BTreeSet<NodeNumber>,
) {
    let transfer_timeout = Duration::from_millis(raft.config().election_timeout_max);
    let mut metrics = raft.metrics();
    loop {
        let successor = choose_successor(&metrics.borrow_watched(), &witnesses);
        if let Some(successor) = successor {
            if raft.trigger().transfer_leader(successor).await.is_err() {
                return;
            }
            host.sleep(transfer_timeout).await;
        } else if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the voter that has responded last, among those that serve clients and have this leader's whole log.
fn choose_successor<H: Host>(metrics: &RaftMetrics<TypeConfig<H>>, witnesses: &BTreeSet<NodeNumber>) -> Option<NodeId> {
    // Only a leader has these.
    let replication = metrics.replication.as_ref()?;
    let last_responses = metrics.heartbeat.as_ref()?;

    let has_whole_log = |voter: &NodeId| {
        let matched = replication.get(voter).copied().flatten();
        matched.map(|log_id| log_id.index) == metrics.last_log_index
    };
    let voters = metrics.membership_config.voter_ids();
    voters
        .filter(|voter| !witnesses.contains(&voter.number) && has_whole_log(voter))
        .max_by_key(|voter| last_responses.get(voter).copied().flatten().map(|time| *time))
}
