//! The response to `GET /status`.

use super::{Node, Store};
use crate::data_dir::Identity;
use crate::machine::Machine;
use openraft::ServerState;
use openraft::rt::WatchReceiver;
use schism_kv::host::NodeNumber;
use schism_kv::raft::node::Node as RaftNode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a node believes about itself and its cluster. It asks no other node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    #[serde(flatten)]
    pub identity: Identity,
    pub role: Role,
    pub term: u64,
    /// The leader or primary.
    pub leader: Option<NodeNumber>,
    /// The index of the last entry that Raft has applied.
    pub applied: Option<u64>,
    pub members: Vec<Member>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Role {
    Leader,
    Candidate,
    Follower,
    Learner,
    Primary,
    Backup,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    pub node: NodeNumber,
    pub address: String,
    pub votes: bool,
}

impl Store {
    pub(crate) fn status(&self) -> Status {
        match &self.node {
            Node::Raft(node, _) => self.raft_status(node),
            Node::DualPrimary(_, storage) => {
                // The cluster has one site, and so one shard.
                let claim = storage.read().claims()[0];
                let is_primary = claim.holder == self.identity().node;
                Status {
                    identity: self.identity().clone(),
                    role: if is_primary { Role::Primary } else { Role::Backup },
                    term: claim.term,
                    leader: Some(claim.holder),
                    applied: None,
                    members: self
                        .given_addresses
                        .keys()
                        .map(|node| self.member(*node, false))
                        .collect(),
                }
            }
        }
    }

    fn raft_status(&self, node: &RaftNode<Machine>) -> Status {
        let metrics = node.raft().metrics().borrow_watched().clone();
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower | ServerState::Shutdown => Role::Follower,
            ServerState::Learner => Role::Learner,
        };

        let voters: BTreeSet<_> = metrics.membership_config.voter_ids().collect();
        let members = metrics.membership_config.nodes();
        Status {
            identity: self.identity().clone(),
            role,
            term: metrics.current_term,
            leader: if role == Role::Leader {
                Some(self.identity().node)
            } else {
                node.leader()
            },
            applied: metrics.last_applied.map(|log_id| log_id.index),
            members: members
                .map(|(id, _)| self.member(id.number, voters.contains(id)))
                .collect(),
        }
    }

    fn member(&self, node: NodeNumber, votes: bool) -> Member {
        Member {
            node,
            address: self.address_text(node),
            votes,
        }
    }
}
