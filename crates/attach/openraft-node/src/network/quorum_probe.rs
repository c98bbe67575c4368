//! Keeps a leader without a quorum from holding on to the followers that it still reaches.
//!
//! A follower does not vote while it hears from a leader. Such a leader must therefore be silent, or else a majority that
//! needs one of its followers has no leader (Raft dissertation, section 6.2). openraft's `quorum_loss_probe_interval` times
//! that silence by the leader's clock, so it can be too short for a follower with a slower one.
//!
//! Here, the followers time it. The leader sends probes, which do not renew their leases. A follower is *released* once it
//! has had the time to elect another leader, and refuses the probes until then. The leader replicates again only when a
//! quorum is released. That a quorum responds would not be enough, because a network may pass probes and lose appends.

use super::{HostNetwork, NetworkAdapter};
use crate::SupportedTypeConfig;
use crate::settings::max_round_trip;
use futures_util::future::join_all;
use openraft::rt::{Instant, WatchReceiver};
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{InstantOf, VoteOf};
use openraft::vote::{RaftLeaderId, RaftVote};
use openraft::{Raft, RaftTypeConfig};
use schism_sim::host::lock;
use schism_trace::{HostId, HostSet};
use std::collections::BTreeSet;
use std::time::Duration;

/// The payload of a probe. A released node responds with its ID.
pub(super) const PROBE_REQUEST: &[u8] = b"probe";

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

impl<C: SupportedTypeConfig, A: NetworkAdapter<Config = C>> HostNetwork<A> {
    /// Suspends the replication of this network's clients whenever `raft` leads without a quorum. Ends when `raft` stops.
    pub async fn probe_quorum(self, raft: Raft<C, impl RaftStateMachine<C>>) {
        let lease = Duration::from_millis(raft.config().election_timeout_max);
        // A peer to which replication has resumed gets at least one heartbeat in this time.
        let probe_interval = 2 * Duration::from_millis(raft.config().heartbeat_interval);

        while raft.metrics().borrow_watched().running_state.is_ok() {
            let before = last_acknowledgement(&raft);
            let sent_at = before.as_ref().and_then(|acknowledgement| acknowledgement.sent_at);
            let age = sent_at.map_or(Duration::ZERO, |time| time.elapsed());
            self.host.sleep(lease.saturating_sub(age)).await;

            let lacks_quorum = || before.is_some() && last_acknowledgement(&raft) == before;
            while lacks_quorum() {
                let suspended = self.choose_suspended_peers(&raft).await;
                // A probe takes a while, and an acknowledgement may have been on its way.
                if lacks_quorum() {
                    *lock(&self.suspended_peers) = suspended;
                    self.host.sleep(probe_interval).await;
                }
            }
            *lock(&self.suspended_peers) = HostSet::EMPTY;
        }
    }

    /// Probes the voters. If a quorum is released, returns the other voters. Otherwise, returns all members.
    async fn choose_suspended_peers(&self, raft: &Raft<C, impl RaftStateMachine<C>>) -> HostSet {
        let configuration = raft.metrics().borrow_watched().membership_config.clone();
        let membership = configuration.membership();
        let voter_hosts: HostSet = membership.voter_ids().map(|id| self.adapter.host(&id)).collect();

        let timeout = max_round_trip(raft.config());
        let peers = voter_hosts.difference(HostSet::singleton(self.host.id()));
        let probes = peers.iter().map(|peer| self.request_id(peer, PROBE_REQUEST, timeout));
        let mut released: Vec<C::NodeId> = join_all(probes).await.into_iter().flatten().collect();
        released.push(raft.node_id().clone());

        // This compares IDs, because a node with a new disk has the host of the voter that it replaces.
        let has_majority = |voters: &BTreeSet<C::NodeId>| {
            let released_voters = voters.iter().filter(|voter| released.contains(voter));
            released_voters.count() > voters.len() / 2
        };
        if membership.get_joint_config().iter().all(has_majority) {
            voter_hosts.difference(released.iter().map(|id| self.adapter.host(id)).collect())
        } else {
            membership.nodes().map(|(id, _)| self.adapter.host(id)).collect()
        }
    }

    /// Returns whether `raft` has had the time to replace the leader on the host `leader`. That includes a node that
    /// follows a later leader, whose rejection of an append then deposes the earlier one.
    pub(super) fn is_released(&self, raft: &Raft<C, impl RaftStateMachine<C>>, leader: HostId) -> bool {
        let max_timeout = Duration::from_millis(raft.config().election_timeout_max);
        let election_time = RELEASE_TIMEOUTS * max_timeout + max_round_trip(raft.config());

        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let followed = self.adapter.host(metrics.vote.leader_id().node_id());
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
