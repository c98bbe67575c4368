//! Keeps a leader without a quorum from holding on to the followers that it still reaches.
//!
//! A follower does not vote while it hears from a leader. Such a leader must therefore be silent, or else a majority that
//! needs one of its followers has no leader (Raft dissertation, section 6.2). openraft alternates silence with attempts to
//! replicate, but it times the silence by the leader's clock, so it can be too short for a follower with a slower one.
//! This node stays silent until a quorum answers a request that does not renew the followers' leases.

use super::messages::PostcardAdapter;
use super::type_config::{NodeId, Raft, StateMachine, TypeConfig};
use futures_util::future::join_all;
use openraft::rt::WatchReceiver;
use openraft::type_config::alias::{SerdeInstantOf, VoteOf};
use schism_openraft_node::network::HostNetwork;
use schism_openraft_node::settings::max_round_trip;
use schism_sim::host::Host;
use std::collections::BTreeSet;
use std::time::Duration;

/// A leader's term, and the time of the last request that a quorum has acknowledged in it.
type Acknowledgement = (VoteOf<TypeConfig>, Option<SerdeInstantOf<TypeConfig>>);

/// Suspends replication on `network` whenever `raft` leads and cannot reach a quorum. Ends when `raft` stops.
pub(super) async fn run<M: StateMachine>(host: Host, network: HostNetwork<PostcardAdapter>, raft: Raft<M>) {
    let lease = Duration::from_millis(raft.config().election_timeout_max);
    let heartbeat = Duration::from_millis(raft.config().heartbeat_interval);

    while raft.metrics().borrow_watched().running_state.is_ok() {
        let before = last_acknowledgement(&raft);
        host.sleep(lease).await;

        while before.is_some() && last_acknowledgement(&raft) == before {
            let is_reachable = is_quorum_reachable(&network, &raft).await;
            network.set_replication_suspended(!is_reachable);
            host.sleep(heartbeat).await;
        }
        network.set_replication_suspended(false);
    }
}

/// Returns `None` if the node is not the leader.
fn last_acknowledgement<M: StateMachine>(raft: &Raft<M>) -> Option<Acknowledgement> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let is_leader = metrics.state.is_leader();
    is_leader.then(|| (metrics.vote, metrics.last_quorum_acked))
}

async fn is_quorum_reachable<M: StateMachine>(network: &HostNetwork<PostcardAdapter>, raft: &Raft<M>) -> bool {
    let timeout = max_round_trip(raft.config());
    let configuration = raft.metrics().borrow_watched().membership_config.clone();
    let own_id = *raft.node_id();

    // A node with a new disk responds with another ID than the voter that it replaces.
    let peers = configuration.voter_ids().filter(|voter| voter.host != own_id.host);
    let responses = join_all(peers.map(|voter| network.request_node_id(voter.host, timeout))).await;
    let reachable: Vec<NodeId> = responses.into_iter().flatten().chain([own_id]).collect();

    let has_majority = |voters: &BTreeSet<NodeId>| {
        let reachable_voters = voters.iter().filter(|voter| reachable.contains(voter));
        reachable_voters.count() > voters.len() / 2
    };
    configuration.membership().get_joint_config().iter().all(has_majority)
}
