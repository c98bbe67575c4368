//! Turns a change to one member into a request for a whole configuration.

use super::{Node, Store};
use crate::address::Address;
use openraft::rt::WatchReceiver;
use schism_kv::host::NodeNumber;
use schism_raft_network::leadership::has_working_majority;
use schism_raft_network::membership::{MembershipChange, MembershipResult};
use std::collections::BTreeSet;

/// A change to one member of a Raft cluster.
#[derive(Clone, Copy)]
pub(crate) enum MemberChange {
    /// Makes the node a voter, with whichever disk it now has.
    Add(NodeNumber),
    Remove(NodeNumber),
}

/// The reason why a member must stay.
pub(crate) enum RemovalError {
    LastVoter,
    /// Too few of the other voters respond.
    NoMajority,
}

impl Store {
    /// Returns whether `node` is a voter or a learner, as far as this node knows.
    pub(crate) fn is_member(&self, node: NodeNumber) -> bool {
        self.status().members.iter().any(|member| member.node == node)
    }

    /// Returns an error if this node leads, and the cluster could not serve without `removed`.
    pub(crate) fn check_removal(&self, removed: NodeNumber) -> Result<(), RemovalError> {
        let Node::Raft(node, _) = &self.node else { return Ok(()) };
        if !node.serves_clients() {
            return Ok(());
        }

        let remaining: BTreeSet<_> = node.raft().voter_ids().filter(|id| id.number != removed).collect();
        if remaining.is_empty() {
            Err(RemovalError::LastVoter)
        } else if !has_working_majority(node.raft(), &remaining, remaining.len()) {
            Err(RemovalError::NoMajority)
        } else {
            Ok(())
        }
    }

    /// Notes that `node` runs at `address`. Returns its present address instead if that differs, and if the node is a member or
    /// in `--peers`.
    pub(crate) fn introduce(&self, node: NodeNumber, address: Address) -> Result<(), Address> {
        let is_fixed = self.is_member(node) || self.given_addresses.contains_key(&node);

        match self.address(node) {
            Some(present) if is_fixed && present != address => Err(present),
            _ => {
                self.peers.set_address(node, address);
                Ok(())
            }
        }
    }

    /// Makes one attempt at `change`, on the basis of the committed configuration. Returns `None` for dual-primary, whose
    /// members are fixed.
    pub(crate) async fn change_member(&self, change: MemberChange) -> Option<MembershipResult<NodeNumber>> {
        let Node::Raft(node, _) = &self.node else { return None };
        let current = node
            .raft()
            .metrics()
            .borrow_watched()
            .committed_membership_config
            .clone();

        // In a joint configuration, the last set has the voters that are to remain.
        let voter_ids = current.membership().get_joint_config().last().into_iter().flatten();
        let mut voters: BTreeSet<_> = voter_ids.map(|id| id.number).collect();
        let mut learners: BTreeSet<_> = current.membership().non_write_voter_ids().map(|id| id.number).collect();
        let mut replaced = BTreeSet::new();
        match change {
            MemberChange::Add(number) => {
                voters.insert(number);
                replaced.insert(number);
            }
            MemberChange::Remove(number) => {
                voters.remove(&number);
                learners.remove(&number);
            }
        }

        let change = MembershipChange {
            learners: &learners - &voters,
            voters,
            replaced,
            based_on: current.log_id().map_or(0, |log_id| log_id.index),
        };
        Some(node.change_members(change, |number| self.address_text(number)).await)
    }
}
