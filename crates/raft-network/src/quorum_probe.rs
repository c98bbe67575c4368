//! Keeps a leader without a quorum from holding on to the followers that it still reaches.
//!
//! A follower does not vote while it hears from a leader. Such a leader must therefore be silent, or else a majority that
//! needs one of its followers has no leader (Raft dissertation, section 6.2). openraft's `quorum_loss_probe_interval` times
//! that silence by the leader's clock, so it can be too short for a follower with a slower one.
//!
//! Here, the followers time it. The leader sends probes, which do not renew their leases. A follower is *released* once it
//! has had the time to elect another leader, and refuses the probes until then. The leader replicates again only when a
//! quorum is released. That a quorum responds would not be enough, because a network may pass probes and lose appends.

use crate::config::max_round_trip;
use crate::network::Network;
use crate::transport::{Request, Transport};
use crate::{SupportedTypeConfig, lock};
use futures_util::future::join_all;
use openraft::rt::{Instant, WatchReceiver};
use openraft::storage::RaftStateMachine;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{InstantOf, VoteOf};
use openraft::vote::{RaftLeaderId, RaftVote};
use openraft::{Raft, RaftTypeConfig};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest time for which a follower waits before it asks for votes, in multiples of the longest election timeout. One
/// is its lease and one its timeout. openraft adds two if it has seen a longer log, which may be that of the silent leader.
const RELEASE_TIMEOUTS: u32 = 4;

/// The last evidence that a leader has a quorum.
#[derive(PartialEq)]
struct Acknowledgement<C: RaftTypeConfig> {
    vote: VoteOf<C>,
    /// The time of the last request that a quorum has acknowledged in this term.
    sent_at: Option<InstantOf<C>>,
}

impl<C: SupportedTypeConfig, T: Transport<Config = C>> Network<T> {
    /// Suspends the replication of this network's clients whenever `raft` leads without a quorum. Ends when `raft` stops.
    pub async fn probe_quorum(self, raft: Raft<C, impl RaftStateMachine<C>>) {
        let lease = Duration::from_millis(raft.config().election_timeout_max);
        // A peer to which replication has resumed gets at least one heartbeat in this time.
        let probe_interval = 2 * Duration::from_millis(raft.config().heartbeat_interval);

        while raft.metrics().borrow_watched().running_state.is_ok() {
            let before = last_acknowledgement(&raft);
            let sent_at = before.as_ref().and_then(|acknowledgement| acknowledgement.sent_at);
            let age = sent_at.map_or(Duration::ZERO, |time| time.elapsed());
            C::sleep(lease.saturating_sub(age)).await;

            let lacks_quorum = || before.is_some() && last_acknowledgement(&raft) == before;
            while lacks_quorum() {
                let suspended = self.choose_suspended_peers(&raft).await;
                // A probe takes a while, and an acknowledgement may have been on its way.
                if lacks_quorum() {
                    *lock(&self.suspended_peers) = suspended;
                    C::sleep(probe_interval).await;
                }
            }
            lock(&self.suspended_peers).clear();
        }
    }

    /// Probes the voters. If a quorum is released, returns the other voters. Otherwise, returns all members.
    async fn choose_suspended_peers(&self, raft: &Raft<C, impl RaftStateMachine<C>>) -> BTreeSet<T::Address> {
        let configuration = raft.metrics().borrow_watched().membership_config.clone();
        let membership = configuration.membership();
        let voters = self.addresses(membership.voter_ids());

        let timeout = max_round_trip(raft.config());
        let peers = voters.iter().filter(|voter| **voter != self.transport.local_address());
        let probes = peers.map(|peer| self.request_id(*peer, Request::Probe, timeout));
        let mut released: Vec<C::NodeId> = join_all(probes).await.into_iter().flatten().collect();
        released.push(raft.node_id().clone());

        // This compares IDs, because a node with a new disk has the address of the voter that it replaces.
        let has_majority = |voters: &BTreeSet<C::NodeId>| {
            let released_voters = voters.iter().filter(|voter| released.contains(voter));
            released_voters.count() > voters.len() / 2
        };
        if membership.get_joint_config().iter().all(has_majority) {
            &voters - &self.addresses(released)
        } else {
            self.addresses(membership.nodes().map(|(id, _)| id.clone()))
        }
    }

    /// Returns whether `raft` has had the time to replace the leader at `leader`. That includes a node that
    /// follows a later leader, whose rejection of an append then deposes the earlier one.
    pub(crate) fn is_released(&self, raft: &Raft<C, impl RaftStateMachine<C>>, leader: T::Address) -> bool {
        let max_timeout = Duration::from_millis(raft.config().election_timeout_max);
        let election_time = RELEASE_TIMEOUTS * max_timeout + max_round_trip(raft.config());

        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let followed = self.transport.address(metrics.vote.leader_id().node_id());
        let silence = metrics.last_leader_contact.map(|contact| contact.elapsed());
        followed != leader || silence.is_none_or(|silence| silence >= election_time)
    }
}

/// Returns `None` if the node is not the leader.
fn last_acknowledgement<C: RaftTypeConfig>(raft: &Raft<C, impl RaftStateMachine<C>>) -> Option<Acknowledgement<C>> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.state.is_leader().then(|| Acknowledgement {
        vote: metrics.vote.clone(),
        sent_at: metrics.last_quorum_acked.map(|time| *time),
    })
}
