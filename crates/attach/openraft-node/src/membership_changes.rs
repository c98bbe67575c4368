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
use crate::network::{HostNetwork, NetworkAdapter};
use futures_util::future::join_all;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::rt::{Instant, WatchReceiver};
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{LogIdOf, StoredMembershipOf};
use openraft::{ChangeMembers, Precondition, Raft, RaftMetrics};
use schism_run::systems::{MembershipChange, ReconfigureResult};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, HostSet};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

type ChangeError<C> = RaftError<C, ClientWriteError<C>>;

/// Handles an encoded [`MembershipChange`]. Returns `None` if the request cannot be decoded.
pub async fn handle_reconfigure_request<A: NetworkAdapter>(
    network: &HostNetwork<A>,
    raft: &Raft<A::Config, impl RaftStateMachine<A::Config>>,
    payload: &[u8],
) -> Option<Vec<u8>> {
    let change = decode(payload)?;
    let timeout = Duration::from_millis(raft.config().election_timeout_max);
    let reconfiguration = Reconfiguration {
        network,
        raft,
        change,
        timeout,
    };
    let result = reconfiguration.run().await;

    let response = result.unwrap_or_else(|error| match error.forward_to_leader() {
        Some(forward) => ReconfigureResult::Refused {
            hint: forward.leader_id.as_ref().map(|leader| network.adapter.host(leader)),
        },
        None => ReconfigureResult::Unknown,
    });
    Some(encode(&response))
}

/// One attempt at a change. The administrator repeats its request until an attempt completes.
struct Reconfiguration<'a, A: NetworkAdapter, M: RaftStateMachine<A::Config>> {
    network: &'a HostNetwork<A>,
    raft: &'a Raft<A::Config, M>,
    change: MembershipChange,
    /// The time for which each step waits for a new node.
    timeout: Duration,
}

impl<C: SupportedTypeConfig, A: NetworkAdapter<Config = C>, M: RaftStateMachine<C>> Reconfiguration<'_, A, M> {
    fn host(&self, id: &C::NodeId) -> HostId {
        self.network.adapter.host(id)
    }

    fn hosts<'i>(&self, ids: impl IntoIterator<Item = &'i C::NodeId>) -> HostSet {
        ids.into_iter().map(|id| self.host(id)).collect()
    }

    /// Adds the new nodes as learners, waits until the new voters have caught up, and then commits the requested
    /// membership, as far as the nodes are ready for it.
    async fn run(&self) -> Result<ReconfigureResult, ChangeError<C>> {
        if let Err(forward) = self.raft.as_leader() {
            return Err(RaftError::APIError(forward.into()));
        }

        // An index identifies a configuration only once that is committed.
        let current = self.raft.metrics().borrow_watched().committed_membership_config.clone();
        let mut membership_log_id = current.log_id().clone();
        let configuration = membership_log_id.as_ref().map_or(0, |log_id| log_id.index());
        if self.change.based_on != configuration {
            return Ok(ReconfigureResult::Outdated { configuration });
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

        let requested = self.change.members;
        let is_voter = |id: &&C::NodeId| requested.voters.contains(self.host(id));
        let mut voters: BTreeSet<C::NodeId> = nodes.keys().filter(is_voter).cloned().collect();
        let lagging = self.wait_for_catch_up(&voters - &current_voters).await;
        voters = &voters - &lagging;

        // A part of a change must not leave the cluster with voters that have no working majority.
        let silent = requested.nodes().difference(self.hosts(nodes.keys()));
        let pending = silent.union(self.hosts(&lagging));
        if !pending.is_empty() && !self.responsive_hosts(&voters).is_majority_of(requested.voters) {
            return Ok(ReconfigureResult::Unknown);
        }

        // The pending hosts keep their IDs and their votes.
        for (id, node) in current.nodes().filter(|(id, _)| pending.contains(self.host(id))) {
            let keeps_vote = current_voters.contains(id) && is_voter(&id);
            if keeps_vote {
                voters.insert(id.clone());
            }
            if keeps_vote || silent.contains(self.host(id)) {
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
            Ok(ReconfigureResult::Done)
        } else {
            Ok(ReconfigureResult::Incomplete { pending })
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
            if node == self.network.host.id() {
                return Some(self.raft.node_id().clone());
            }

            let ids = current.nodes().map(|(id, _)| id);
            let known: Vec<&C::NodeId> = ids.filter(|id| self.host(id) == node).collect();
            let gains_vote = |id| self.change.members.voters.contains(node) && !voters.contains(id);
            match known[..] {
                [id] if !gains_vote(id) && !self.change.replaced.contains(node) => Some(id.clone()),
                _ => self.network.request_node_id(node, self.timeout).await,
            }
        };

        let ids = join_all(self.change.members.nodes().iter().map(identify)).await;
        ids.iter()
            .flatten()
            .map(|id| (id.clone(), self.network.adapter.node(id)))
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

    /// Returns the hosts of those `nodes` that have responded to this leader within the timeout.
    fn responsive_hosts(&self, nodes: &BTreeSet<C::NodeId>) -> HostSet {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();

        let silence = |id| Some(metrics.heartbeat.as_ref()?.get(id)?.as_ref()?.elapsed());
        let is_responsive = |id| id == self.raft.node_id() || silence(id).is_some_and(|time| time < self.timeout);
        self.hosts(nodes.iter().filter(|id| is_responsive(id)))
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
