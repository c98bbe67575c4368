//! Membership changes by joint consensus (Raft paper, section 6), requested by an administrator.
//!
//! A new node first becomes a learner, which receives entries but does not vote. A node that is no longer a voter is
//! removed from the cluster. It learns of its removal only if it receives the corresponding entry. A leader that is
//! removed transfers its leadership to the voter with the longest log (Raft dissertation, sections 3.10 and 4.2.2).

use super::type_config::{NodeId, Raft, StateMachine, TypeConfig, host_id, node_id};
use openraft::EmptyNode;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::rt::WatchReceiver;
use schism_core::systems::ReconfigureResult;
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::trace::HostSet;
use std::collections::BTreeSet;

/// Handles an encoded request to change the set of voters. Returns `None` if the request cannot be decoded.
pub async fn handle_reconfigure_request(raft: &Raft<impl StateMachine>, payload: &[u8]) -> Option<Vec<u8>> {
    let voters: HostSet = decode(payload)?;
    let voters: BTreeSet<NodeId> = voters.iter().map(node_id).collect();
    let response = change_voters(raft, voters).await.unwrap_or_else(|error| match error.forward_to_leader() {
        Some(forward) => ReconfigureResult::Refused { hint: forward.leader_id.map(host_id) },
        None => ReconfigureResult::Unknown,
    });
    Some(encode(&response))
}

type ChangeError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

async fn change_voters(
    raft: &Raft<impl StateMachine>,
    voters: BTreeSet<NodeId>,
) -> Result<ReconfigureResult, ChangeError> {
    let membership = raft.metrics().borrow_watched().membership_config.membership().clone();
    let known: BTreeSet<NodeId> = membership.nodes().map(|(id, _)| *id).collect();
    for id in voters.difference(&known) {
        raft.add_learner(*id, EmptyNode {}, false).await?;
    }
    // If the membership is already in effect, this commits it again in a new entry. A successful commit proves that
    // this node is still the leader, because a deposed leader cannot commit entries.
    raft.change_membership(voters, false).await?;
    Ok(ReconfigureResult::Done)
}
