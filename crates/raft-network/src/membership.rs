//! Membership changes, requested by an administrator (Raft dissertation, chapter 4).
//!
//! A new node first becomes a learner, which receives entries but does not vote. The voters change only once it has
//! caught up (section 4.2.1). openraft changes them in a single step if every old majority overlaps every new one, as when
//! one voter is added or removed (section 4.1), and by joint consensus otherwise (section 4.3).
//!
//! A request names the configuration on which it is based, so a late copy cannot undo a later change. A requested member
//! that does not respond, or does not catch up, gets no new role, but does not keep the others from getting theirs.
//!
//! A node learns of its removal only if it receives the corresponding entry. A leader that is removed transfers its
//! leadership to the voter with the longest log (sections 3.10 and 4.2.2).

use crate::SupportedTypeConfig;
use crate::leadership::has_working_majority;
use crate::network::Network;
use crate::transport::{Request, Transport};
use futures_util::future::join_all;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::rt::WatchReceiver;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{LogIdOf, NodeIdOf, NodeOf, StoredMembershipOf};
use openraft::{ChangeMembers, Precondition, Raft, RaftMetrics};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

type ChangeError<C> = RaftError<C, ClientWriteError<C>>;

/// A function that returns what the configuration stores about a member, such as its address.
pub type NodeLookup<'a, C> = dyn Fn(&NodeIdOf<C>) -> NodeOf<C> + 'a;

/// An administrator's request for new members, which it names by their addresses. All other nodes are removed.
#[derive(Debug, Clone)]
pub struct MembershipChange<Address> {
    /// The nodes that vote.
    pub voters: BTreeSet<Address>,
    /// The nodes that receive the log and do not vote.
    pub learners: BTreeSet<Address>,
    /// The members that may have been given a new disk, and so a new ID.
    pub replaced: BTreeSet<Address>,
    /// The log index of the committed configuration that the change replaces.
    pub based_on: u64,
}

impl<Address: Copy + Ord> MembershipChange<Address> {
    fn members(&self) -> BTreeSet<Address> {
        &self.voters | &self.learners
    }
}

/// The result of one attempt at a [`MembershipChange`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipResult<Address> {
    /// The requested nodes are now the only members.
    Done,
    /// The change is committed, except that some nodes have kept their roles because they do not respond or catch up.
    Incomplete {
        /// Those nodes.
        pending: BTreeSet<Address>,
    },
    /// Nothing was changed, because the request is not based on the current configuration.
    Outdated {
        /// The log index of the current configuration.
        configuration: u64,
    },
    /// This node is not the leader.
    Refused {
        /// The leader, if it is known.
        leader: Option<Address>,
    },
    /// The change may have been applied, fully or partly.
    Unknown,
}

/// Makes one attempt at `change`. The administrator repeats its request until an attempt is done.
pub async fn change_members<T: Transport>(
    network: &Network<T>,
    raft: &Raft<T::Config, impl RaftStateMachine<T::Config>>,
    change: MembershipChange<T::Address>,
    node_of: &NodeLookup<'_, T::Config>,
) -> MembershipResult<T::Address> {
    let attempt = Attempt {
        network,
        raft,
        change,
        node_of,
        timeout: Duration::from_millis(raft.config().election_timeout_max),
    };

    attempt
        .run()
        .await
        .unwrap_or_else(|error| match error.forward_to_leader() {
            Some(forward) => MembershipResult::Refused {
                leader: forward.leader_id.as_ref().map(|leader| attempt.address(leader)),
            },
            None => MembershipResult::Unknown,
        })
}

struct Attempt<'a, T: Transport, M: RaftStateMachine<T::Config>> {
    network: &'a Network<T>,
    raft: &'a Raft<T::Config, M>,
    change: MembershipChange<T::Address>,
    node_of: &'a NodeLookup<'a, T::Config>,
    /// The time for which each step waits for a new node.
    timeout: Duration,
}

impl<C: SupportedTypeConfig, T: Transport<Config = C>, M: RaftStateMachine<C>> Attempt<'_, T, M> {
    fn address(&self, id: &C::NodeId) -> T::Address {
        self.network.transport.address(id)
    }

    /// Adds the new nodes as learners, waits until the new voters have caught up, and then commits the requested
    /// membership, as far as the nodes are ready for it.
    async fn run(&self) -> Result<MembershipResult<T::Address>, ChangeError<C>> {
        if let Err(forward) = self.raft.as_leader() {
            return Err(RaftError::APIError(forward.into()));
        }

        // An index identifies a configuration only once that is committed.
        let current = self.raft.metrics().borrow_watched().committed_membership_config.clone();
        let mut membership_log_id = current.log_id().clone();
        let configuration = membership_log_id.as_ref().map_or(0, |log_id| log_id.index());
        if self.change.based_on != configuration {
            return Ok(MembershipResult::Outdated { configuration });
        }

        // In a joint configuration, the last set has the voters that are to remain.
        let voter_sets = current.membership().get_joint_config();
        let current_voters = voter_sets.last().cloned().unwrap_or_default();

        // New nodes join as learners.
        let mut nodes = self.identify_nodes(&current, &current_voters).await;
        let has_new_nodes = nodes.keys().any(|id| current.membership().get_node(id).is_none());
        if has_new_nodes {
            membership_log_id = self
                .commit(ChangeMembers::AddNodes(nodes.clone()), membership_log_id)
                .await?;
        }

        let is_voter = |id: &&C::NodeId| self.change.voters.contains(&self.address(id));
        let mut voters: BTreeSet<C::NodeId> = nodes.keys().filter(is_voter).cloned().collect();
        let lagging = self.wait_for_catch_up(&voters - &current_voters).await;
        voters = &voters - &lagging;

        // A part of a change must not leave the cluster without a working majority. A whole change is made as requested, so
        // that tests reach configurations that cannot commit.
        let silent = &self.change.members() - &self.network.addresses(nodes.keys().cloned());
        let pending = &silent | &self.network.addresses(lagging);
        if !pending.is_empty() && !has_working_majority(self.raft, &voters, self.change.voters.len()) {
            return Ok(MembershipResult::Unknown);
        }

        // The pending nodes keep their IDs and their votes.
        for (id, node) in current.nodes().filter(|(id, _)| pending.contains(&self.address(id))) {
            let keeps_vote = current_voters.contains(id) && is_voter(&id);
            if keeps_vote {
                voters.insert(id.clone());
            }
            if keeps_vote || silent.contains(&self.address(id)) {
                nodes.insert(id.clone(), node.clone());
            }
        }

        // If the membership is already in effect, this commits it again in a new entry. A successful commit proves that
        // this node is still the leader, and makes all earlier requests outdated.
        let changes = vec![
            ChangeMembers::ReplaceAllVoters(voters),
            ChangeMembers::ReplaceAllNodes(nodes),
        ];
        self.commit(ChangeMembers::Batch(changes), membership_log_id).await?;

        if pending.is_empty() {
            Ok(MembershipResult::Done)
        } else {
            Ok(MembershipResult::Incomplete { pending })
        }
    }

    /// Returns the IDs of the requested members. A node that is new, gains a vote or has a new disk is asked for its ID,
    /// and is omitted if it does not respond.
    async fn identify_nodes(
        &self,
        current: &StoredMembershipOf<C>,
        voters: &BTreeSet<C::NodeId>,
    ) -> BTreeMap<C::NodeId, C::Node> {
        let identify = async |node| {
            if node == self.network.transport.local_address() {
                return Some(self.raft.node_id().clone());
            }

            let ids = current.nodes().map(|(id, _)| id);
            let known: Vec<&C::NodeId> = ids.filter(|id| self.address(id) == node).collect();
            let gains_vote = |id| self.change.voters.contains(&node) && !voters.contains(id);
            match known[..] {
                [id] if !gains_vote(id) && !self.change.replaced.contains(&node) => Some(id.clone()),
                _ => self.network.request_id(node, Request::Identify, self.timeout).await,
            }
        };

        let ids = join_all(self.change.members().into_iter().map(identify)).await;
        ids.iter()
            .flatten()
            .map(|id| (id.clone(), (self.node_of)(id)))
            .collect()
    }

    /// Waits until `learners` have every entry that is committed now. Returns those that do not after the timeout.
    async fn wait_for_catch_up(&self, learners: BTreeSet<C::NodeId>) -> BTreeSet<C::NodeId> {
        let committed = self.raft.metrics().borrow_watched().local_committed.clone();
        let find_lagging = |metrics: &RaftMetrics<C>| -> BTreeSet<C::NodeId> {
            let matched = |learner| metrics.replication.as_ref()?.get(learner)?.clone();
            let lagging = learners.iter().filter(|learner| matched(learner) < committed);
            lagging.cloned().collect()
        };

        let wait = self.raft.wait(Some(self.timeout));
        match wait
            .metrics(|metrics| find_lagging(metrics).is_empty(), "learners catch up")
            .await
        {
            Ok(_) => BTreeSet::new(),
            Err(_) => find_lagging(&self.raft.metrics().borrow_watched()),
        }
    }

    /// Commits `change` if `expected` is still the latest configuration, and returns the new one. The condition keeps an
    /// attempt that has waited for long from undoing a later request.
    async fn commit(
        &self,
        change: ChangeMembers<C::NodeId, C::Node>,
        expected: Option<LogIdOf<C>>,
    ) -> Result<Option<LogIdOf<C>>, ChangeError<C>> {
        let is_unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: expected,
        };
        let keeps_former_voters_as_learners = true;

        let response = self
            .raft
            .change_membership_if(change, keeps_former_voters_as_learners, [is_unchanged])
            .await?;
        Ok(Some(response.log_id))
    }
}
