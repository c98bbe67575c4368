//! Finding the leader and the members that respond to it, and transferring its role.

use crate::transport::Transport;
use openraft::rt::{Instant, WatchReceiver};
use openraft::storage::RaftStateMachine;
use openraft::{Raft, RaftTypeConfig};
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns a follower's leader, unless it has been silent for an election timeout. With pre-vote, openraft names the old
/// leader until there is a new one, and clients would keep waiting for it.
pub fn responsive_leader<C: RaftTypeConfig>(raft: &Raft<C, impl RaftStateMachine<C>>) -> Option<C::NodeId> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();

    let timeout = Duration::from_millis(raft.config().election_timeout_max);
    let silence = metrics.last_leader_contact?.elapsed();
    if silence >= timeout {
        return None;
    }

    metrics.current_leader.clone()
}

/// Returns whether those of `voters` that respond to this leader are a majority of a configuration with `voter_count` voters.
/// A configuration takes effect before it is committed, so one without such a majority stops the cluster.
pub fn has_working_majority<C: RaftTypeConfig>(
    raft: &Raft<C, impl RaftStateMachine<C>>,
    voters: &BTreeSet<C::NodeId>,
    voter_count: usize,
) -> bool {
    let responsive_voters = voters & &responsive_members(raft);
    responsive_voters.len() > voter_count / 2
}

/// Returns this node, and if it leads, the members that have responded to it within an election timeout.
fn responsive_members<C: RaftTypeConfig>(raft: &Raft<C, impl RaftStateMachine<C>>) -> BTreeSet<C::NodeId> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let timeout = Duration::from_millis(raft.config().election_timeout_max);

    let mut members = BTreeSet::from([raft.node_id().clone()]);
    for (member, last_response) in metrics.heartbeat.iter().flatten() {
        if last_response.as_ref().is_some_and(|time| time.elapsed() < timeout) {
            members.insert(member.clone());
        }
    }
    members
}

/// Asks the node at `successor` to take over, if it is a voter. openraft would also make a learner the leader.
pub async fn transfer_leadership<T: Transport>(
    transport: &T,
    raft: &Raft<T::Config, impl RaftStateMachine<T::Config>>,
    successor: T::Address,
) {
    let voter = raft.voter_ids().find(|voter| transport.address(voter) == successor);
    if let Some(voter) = voter {
        // This fails only if openraft has stopped.
        let _ = raft.trigger().transfer_leader(voter).await;
    }
}
