//! Failover: the procedure by which a node becomes primary under each policy.

use super::ReplicationPolicy;
use super::backup_role::LeaseChange;
use super::messages::{PeerRequest, PeerResponse};
use super::node::PrimaryBackupNode;
use super::primary_state::PrimaryState;
use super::replica::{Epoch, Replica};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::time::{DurationExt, LocalTime};
use schism_trace::{HostId, rng};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The number of heartbeat intervals by which each node's takeover follows that of the node before it.
const HEARTBEATS_PER_RANK: u32 = 3;

/// The outcome of a request for a lease.
struct LeaseResponse {
    peer: HostId,
    /// The lease is measured from before the request is sent.
    sent_at: LocalTime,
    response: Option<PeerResponse>,
}

/// The grants that a node has collected from its peers.
#[derive(Default)]
struct Grants {
    /// The expiry time of each peer's grant.
    expiries: Vec<(HostId, LocalTime)>,
    /// The newest state of any of these peers.
    newest_state: Option<Replica>,
}

impl Grants {
    fn add(&mut self, peer: HostId, until: LocalTime, state: Replica) {
        self.expiries.push((peer, until));
        if self.newest_state.as_ref().is_none_or(|newest| is_newer(&state, newest)) {
            self.newest_state = Some(state);
        }
    }
}

fn is_newer(state: &Replica, other: &Replica) -> bool {
    let recency = |state: &Replica| (state.progress.synced_epoch, state.progress.position.index);
    recency(state) > recency(other)
}

impl PrimaryBackupNode {
    /// Periodically checks whether this node should become primary.
    pub(crate) async fn failover_loop(self: Rc<Self>) {
        let mut last_check = self.host.local_time();
        while !self.has_failed() {
            let now = self.host.local_time();
            if now - last_check > 2 * self.config.heartbeat {
                // This node was paused, so the lack of messages does not mean that the primary has failed.
                self.volatile.borrow_mut().last_heard = now;
            }
            last_check = now;

            // The lease may have expired.
            self.record_role();

            if self.should_take_over() {
                match self.config.policy {
                    ReplicationPolicy::Synchronous | ReplicationPolicy::Asynchronous => self.take_over().await,
                    ReplicationPolicy::Lease => self.acquire_lease().await,
                }
                // The time that the takeover took must not count as a pause.
                last_check = self.host.local_time();
            }

            self.host.sleep(self.next_check_delay()).await;
        }
    }

    fn next_check_delay(&self) -> Duration {
        let interval = self.config.heartbeat / 2;
        match &self.volatile.borrow().primary_state {
            Some(primary_state) if self.config.policy == ReplicationPolicy::Lease => {
                let remaining = primary_state.leased_until() - self.host.local_time();
                if remaining.is_zero() {
                    interval
                } else {
                    interval.min(remaining)
                }
            }
            _ => interval,
        }
    }

    /// Returns `true` if local information indicates that this node should become primary now.
    fn should_take_over(&self) -> bool {
        if self.volatile.borrow().primary_state.is_some() {
            return false;
        }

        let is_first = self.config.nodes.first() == Some(&self.id());
        let promised = self.promised();
        let last_heard = self.volatile.borrow().last_heard;
        let silent_from = match self.config.policy {
            ReplicationPolicy::Synchronous => return is_first,
            _ if promised == Epoch::NONE && is_first => return true,
            ReplicationPolicy::Asynchronous => last_heard + self.config.takeover_timeout,
            ReplicationPolicy::Lease => self.next_grant().max(last_heard),
        };

        let wait = self.takeover_rank(promised.node) * HEARTBEATS_PER_RANK * self.config.heartbeat;
        self.host.local_time() >= silent_from + wait
    }

    /// Returns this node's place in the cyclic order in which nodes attempt to take over. The last primary goes first,
    /// because it may only have restarted.
    fn takeover_rank(&self, last_primary: HostId) -> u32 {
        let nodes = &self.config.nodes;
        let index_of = |node| nodes.iter().position(|other| *other == node).unwrap_or(0);
        let rank = (index_of(self.id()) + nodes.len() - index_of(last_primary)) % nodes.len();
        rank as u32
    }

    /// Returns a new epoch for this node.
    fn next_epoch(&self) -> Epoch {
        let round = self.promised().round.max(self.volatile.borrow().highest_round) + 1;
        Epoch { round, node: self.id() }
    }

    /// Becomes primary with the local state.
    async fn take_over(self: &Rc<Self>) {
        let epoch = self.next_epoch();
        self.promise(epoch);
        self.become_primary(epoch, Grants::default()).await;
    }

    /// Starts the history of `epoch` with `peer_state` if that is newer than the local state.
    fn sync_to_epoch(&self, epoch: Epoch, peer_state: Option<Replica>) {
        let mut replica = self.replica.borrow_mut();
        match peer_state {
            Some(state) if is_newer(&state, &replica) => self.replace_state(&mut replica, state, epoch),
            _ => {
                replica.progress.synced_epoch = epoch;
                self.storage.update(replica.progress_change());
            }
        }
    }

    /// Becomes primary with the newest state of this node and its grantors. Waits until the state is durable,
    /// and gives up if a newer epoch has appeared in the meantime.
    async fn become_primary(self: &Rc<Self>, epoch: Epoch, grants: Grants) {
        self.sync_to_epoch(epoch, grants.newest_state);
        let is_durable = self.flushed().await.is_some();
        if !is_durable || self.promised() != epoch {
            return;
        }

        let progress = self.replica.borrow().progress;
        let mut primary_state = PrimaryState::new(&progress, self.peers());
        for (peer, until) in grants.expiries {
            primary_state.record_grant(peer, until);
        }
        let leased_until = primary_state.leased_until();
        {
            let mut volatile = self.volatile.borrow_mut();
            volatile.primary = Some(self.id());
            volatile.primary_state = Some(primary_state);
        }

        // Record this node's own grant like any other.
        self.record_lease_until(epoch, LeaseChange::Requested, leased_until);
        self.record_held_leases();
        self.record_role();

        for peer in self.peers() {
            self.host.spawn(self.clone().replicate_to(peer, epoch));
        }
    }

    /// Requests a lease from every node. If a majority grants it, takes over with the newest state that any grantor
    /// has.
    async fn acquire_lease(self: &Rc<Self>) {
        let epoch = self.next_epoch();
        let mut responses = self.request_grants(epoch);

        match self.collect_majority(&mut responses).await {
            // This node may have granted a lease to another node in the meantime.
            Some(grants) if self.can_grant(epoch) => {
                self.promise(epoch);
                self.become_primary(epoch, grants).await;
            }
            _ => self.abandon_acquire(epoch).await,
        }
    }

    /// Asks every peer for a lease. The returned channel closes when all calls have ended.
    fn request_grants(self: &Rc<Self>, epoch: Epoch) -> mpsc::UnboundedReceiver<LeaseResponse> {
        let (response_tx, response_rx) = mpsc::unbounded_channel();
        for peer in self.peers() {
            let node = self.clone();
            let response_tx = response_tx.clone();
            self.host.spawn(async move {
                let sent_at = node.host.local_time();
                let response = node.call_peer(peer, &PeerRequest::Acquire { epoch }).await;
                let _ = response_tx.send(LeaseResponse {
                    peer,
                    sent_at,
                    response,
                });
            });
        }
        response_rx
    }

    /// Waits until the grantors form a majority with this node. Returns `None` if the responses end before that.
    async fn collect_majority(&self, responses: &mut mpsc::UnboundedReceiver<LeaseResponse>) -> Option<Grants> {
        let majority = self.config.nodes.len() / 2 + 1;
        let lease = self.config.takeover_timeout;

        let mut grants = Grants::default();
        while grants.expiries.len() + 1 < majority {
            let LeaseResponse {
                peer,
                sent_at,
                response,
            } = responses.recv().await?;
            match response {
                Some(PeerResponse::Granted(state)) => grants.add(peer, sent_at + lease, state),
                Some(PeerResponse::Refused(promised)) => self.volatile.borrow_mut().observe_epoch(promised),
                _ => {}
            }
        }
        Some(grants)
    }

    /// Abandons an attempt to acquire the lease: releases the grants and backs off for a random time.
    async fn abandon_acquire(self: &Rc<Self>, epoch: Epoch) {
        // Use a new epoch next time, so that a delayed release from this attempt cannot cancel the next lease.
        self.volatile.borrow_mut().observe_epoch(epoch);
        self.broadcast_release(epoch);

        let random = self.host.with_rng(rand::Rng::next_u64);
        let backoff = Duration::from_nanos(rng::scale_below(random, self.config.takeover_timeout.whole_nanos()));
        self.host.sleep(backoff).await;
    }

    /// Asks every peer to cancel its lease grant for `epoch`.
    pub(crate) fn broadcast_release(self: &Rc<Self>, epoch: Epoch) {
        for peer in self.peers() {
            let node = self.clone();
            self.host
                .spawn(async move { node.call_peer(peer, &PeerRequest::Release { epoch }).await });
        }
    }

    /// Sends one message and waits for the response.
    pub(super) async fn call_peer(&self, peer: HostId, message: &PeerRequest) -> Option<PeerResponse> {
        let timeout = self.config.takeover_timeout / 4;
        let response = self
            .host
            .transport()
            .call(peer, message.kind(), encode(message), timeout, None)
            .await;
        decode(&response.ok()?)
    }
}
