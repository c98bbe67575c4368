//! Membership changes, requested by an administrator (Raft dissertation, chapter 4).
//!
//! A new node first becomes a learner, which receives entries but does not vote. The voters change only once it has
//! caught up (section 4.2.1). openraft changes them in a single step if every old majority overlaps every new one, as when
//! one voter is added or removed (section 4.1), and by joint consensus otherwise (section 4.3).
//!
//! A node learns of its removal only if it receives the corresponding entry. A leader that is removed transfers its
//! leadership to the voter with the longest log (sections 3.10 and 4.2.2).

use crate::SupportedTypeConfig;
use crate::network::{HostNetwork, NetworkAdapter};
use futures_util::future::join_all;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::rt::WatchReceiver;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::LogIdOf;
use openraft::{ChangeMembers, Precondition, Raft, RaftMetrics};
use schism_run::systems::{MembershipChange, ReconfigureResult};
use schism_trace::HostId;
use schism_trace::postcard_encoding::{decode, encode};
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

    /// Adds the new nodes as learners, waits until the new voters have caught up, and then commits the requested
    /// membership. The result is `Unknown` if a node cannot be identified or does not catch up.
    async fn run(&self) -> Result<ReconfigureResult, ChangeError<C>> {
        if let Err(forward) = self.raft.as_leader() {
            return Err(RaftError::APIError(forward.into()));
        }

        let current = self.raft.metrics().borrow_watched().membership_config.clone();
        let current_voters: BTreeSet<C::NodeId> = current.voter_ids().collect();
        let mut membership_log_id = current.log_id().clone();

        // New nodes join as learners.
        let nodes = self.identify_nodes(&current_voters).await;
        let has_new_nodes = nodes.keys().any(|id| current.membership().get_node(id).is_none());
        if has_new_nodes {
            membership_log_id = self
                .commit(ChangeMembers::AddNodes(nodes.clone()), membership_log_id)
                .await?;
        }

        let is_any_unidentified = nodes.len() < self.change.members.nodes().len();
        if is_any_unidentified {
            return Ok(ReconfigureResult::Unknown);
        }

        let is_voter = |id: &&C::NodeId| self.change.members.voters.contains(self.host(id));
        let voters: BTreeSet<C::NodeId> = nodes.keys().filter(is_voter).cloned().collect();
        if !self.wait_for_catch_up(&voters - &current_voters).await {
            return Ok(ReconfigureResult::Unknown);
        }

        // If the membership is already in effect, this commits it again in a new entry. A successful commit proves that
        // this node is still the leader, because a deposed leader cannot commit entries.
        let changes = vec![
            ChangeMembers::ReplaceAllVoters(voters),
            ChangeMembers::ReplaceAllNodes(nodes),
        ];
        self.commit(ChangeMembers::Batch(changes), membership_log_id).await?;
        Ok(ReconfigureResult::Done)
    }

    /// Returns the IDs of the requested members. A node that is not a voter, or that has a new disk, is asked for its
    /// ID, and is omitted if it does not respond.
    async fn identify_nodes(&self, voters: &BTreeSet<C::NodeId>) -> BTreeMap<C::NodeId, C::Node> {
        let identify = async |node| {
            if node == self.network.host.id() {
                return Some(self.raft.node_id().clone());
            }

            let known: Vec<&C::NodeId> = voters.iter().filter(|voter| self.host(voter) == node).collect();
            match known[..] {
                [voter] if !self.change.replaced.contains(node) => Some(voter.clone()),
                _ => self.network.request_node_id(node, self.timeout).await,
            }
        };

        let ids = join_all(self.change.members.nodes().iter().map(identify)).await;
        ids.iter()
            .flatten()
            .map(|id| (id.clone(), self.network.adapter.node(id)))
            .collect()
    }

    /// Waits until `learners` have every entry that is committed now. Returns `false` after the timeout.
    async fn wait_for_catch_up(&self, learners: BTreeSet<C::NodeId>) -> bool {
        let committed = self.raft.metrics().borrow_watched().local_committed.clone();
        let have_caught_up = |metrics: &RaftMetrics<C>| {
            let matched = |learner| metrics.replication.as_ref()?.get(learner)?.clone();
            learners.iter().all(|learner| matched(learner) >= committed)
        };

        self.raft
            .wait(Some(self.timeout))
            .metrics(have_caught_up, "learners catch up")
            .await
            .is_ok()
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
