//! Turns a change to one member into a request for a whole configuration.

use super::{Node, Store};
use crate::address::Address;
use openraft::rt::WatchReceiver;
use schism_kv::host::NodeNumber;
use schism_raft_network::membership::{MembershipChange, MembershipResult};
use std::collections::BTreeSet;

/// A change to one member of a Raft cluster.
#[derive(Clone, Copy)]
pub(crate) enum MemberChange {
    /// Makes the node a voter, with whichever disk it now has.
    Add(NodeNumber),
    Remove(NodeNumber),
}

impl Store {
    /// Notes that `node` runs at `address`. Returns its present address instead if that differs, and if the node is a member or
    /// in `--peers`.
    pub(crate) fn introduce(&self, node: NodeNumber, address: Address) -> Result<(), Address> {
        let is_member = self.status().members.iter().any(|member| member.node == node);
        let is_fixed = is_member || self.given_addresses.contains_key(&node);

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
