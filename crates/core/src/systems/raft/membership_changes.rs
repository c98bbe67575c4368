//! Membership changes by joint consensus (Raft paper, section 6), requested by an administrator.
//!
//! A new node first becomes a learner, which receives entries but does not vote. A node that is no longer a voter is
//! removed from the cluster. It learns of its removal only if it receives the corresponding entry.

use super::type_config::{NodeId, Raft, host_id, node_id};
use crate::systems::ReconfigureResult;
use crate::systems::wire_codec::{decode, encode};
use crate::trace::HostSet;
use openraft::EmptyNode;
use openraft::error::{ClientWriteError, RaftError};
use std::collections::BTreeSet;

/// Handles an encoded request to change the set of voters. Returns `None` if the request cannot be decoded.
pub async fn handle_reconfigure_request(raft: &Raft, payload: &[u8]) -> Option<Vec<u8>> {
    let voters: HostSet = decode(payload)?;
    let voters: BTreeSet<NodeId> = voters.iter().map(node_id).collect();
    let response =
        change_voters(raft, voters).await.unwrap_or_else(|error| match error.forward_to_leader::<EmptyNode>() {
            Some(forward) => ReconfigureResult::Refused { hint: forward.leader_id.map(host_id) },
            None => ReconfigureResult::Unknown,
        });
    Some(encode(&response))
}

type ChangeError = RaftError<NodeId, ClientWriteError<NodeId, EmptyNode>>;

async fn change_voters(raft: &Raft, voters: BTreeSet<NodeId>) -> Result<ReconfigureResult, ChangeError> {
    let membership = raft.metrics().borrow().membership_config.membership().clone();
    let known: BTreeSet<NodeId> = membership.nodes().map(|(id, _)| *id).collect();
    for id in voters.difference(&known) {
        raft.add_learner(*id, EmptyNode {}, false).await?;
    }
    // If the membership is already in effect, this commits it again in a new entry. A successful commit proves that
    // this node is still the leader, because a deposed leader cannot commit entries.
    raft.change_membership(voters, false).await?;
    Ok(ReconfigureResult::Done)
}
