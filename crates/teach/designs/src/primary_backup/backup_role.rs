//! The backup role: handles messages from a primary, or from a node that is trying to become one.

use super::ReplicationPolicy;
use super::messages::{PeerRequest, PeerResponse};
use super::node::PrimaryBackupNode;
use super::replica::{Epoch, Replica, Update, UpdatePosition};
use schism_trace::time::LocalTime;
use schism_trace::{EventKind, HostId, LogPosition, RECORDS_PER_LEASE};
use std::rc::Rc;
use std::time::Duration;

/// The number of updates between two recorded state digests.
const STATE_DIGEST_INTERVAL: u64 = 16;

/// The reason why a lease is recorded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseChange {
    /// A node has requested a new lease.
    Requested,
    /// An existing lease was extended or cancelled.
    Updated,
}

impl PrimaryBackupNode {
    /// Handles a peer's message and responds once its effects are durable.
    pub(crate) async fn handle_message(self: &Rc<Self>, from: HostId, message: PeerRequest) -> Option<PeerResponse> {
        if !self.admits(&message) {
            return Some(PeerResponse::Refused(self.promised()));
        }

        let response = match message {
            PeerRequest::Append {
                epoch,
                start,
                previous,
                updates,
            } => {
                self.follow_primary(from, epoch);
                self.append(epoch, start, previous, &updates);
                PeerResponse::Accepted(self.replica.borrow().progress)
            }
            PeerRequest::Install { epoch, state } => {
                self.follow_primary(from, epoch);
                self.install(epoch, state);
                PeerResponse::Accepted(self.replica.borrow().progress)
            }
            PeerRequest::Acquire { epoch } => {
                self.promise(epoch);
                self.record_lease(epoch, LeaseChange::Requested);
                PeerResponse::Granted(self.replica.borrow().clone())
            }
            PeerRequest::Release { epoch } => {
                // Nothing durable changes.
                self.release(epoch);
                return Some(PeerResponse::Accepted(self.replica.borrow().progress));
            }
        };

        self.flushed().await?;
        Some(response)
    }

    /// Returns the highest epoch that this node has accepted.
    pub(crate) fn promised(&self) -> Epoch {
        self.replica.borrow().progress.promised
    }

    /// Returns `false` if the epoch of a primary is stale or was started by this node, or if a lease cannot be granted.
    fn admits(&self, message: &PeerRequest) -> bool {
        match *message {
            PeerRequest::Append { epoch, .. } | PeerRequest::Install { epoch, .. } => {
                epoch >= self.promised() && epoch.node != self.id()
            }
            PeerRequest::Acquire { epoch } => self.can_grant(epoch),
            PeerRequest::Release { .. } => true,
        }
    }

    /// Accepts `from` as the primary of `epoch`, and extends its lease.
    fn follow_primary(self: &Rc<Self>, from: HostId, epoch: Epoch) {
        self.promise(epoch);
        self.record_lease(epoch, LeaseChange::Updated);

        let mut volatile = self.volatile.borrow_mut();
        volatile.last_heard = self.host.local_time();
        volatile.primary = Some(from);
    }

    /// Returns `true` if this node may grant a lease for `epoch`. It may not while another node could still hold a
    /// lease that this node granted.
    pub(crate) fn can_grant(&self, epoch: Epoch) -> bool {
        let now = self.host.local_time();
        let promised = self.promised();
        let is_exempt = epoch.node == self.id() && !self.config.rules.needs_own_grant();
        let is_free = is_exempt || epoch.node == promised.node || now >= self.next_grant();
        self.config.policy == ReplicationPolicy::Lease && epoch > promised && is_free
    }

    /// Returns the time on this node's clock at which the lease that it granted expires. On a primary, returns the
    /// expiry time of the primary's own lease.
    pub(crate) fn next_grant(&self) -> LocalTime {
        let volatile = self.volatile.borrow();
        let expiry = match &volatile.primary_state {
            Some(primary_state) => primary_state.leased_until(),
            None => volatile.granted_until,
        };
        let lease = self.config.takeover_timeout;
        self.config.rules.next_grant(expiry, lease)
    }

    /// Accepts an epoch and grants its primary a lease starting now. The promise is not yet durable.
    pub(crate) fn promise(self: &Rc<Self>, epoch: Epoch) {
        let until = self.host.local_time() + self.config.takeover_timeout;
        self.volatile.borrow_mut().granted_until = until;

        if self.promised() < epoch {
            self.replica.borrow_mut().progress.promised = epoch;
            self.storage.update(self.replica.borrow().progress_change());
            self.step_down();
        }
    }

    /// Cancels the lease granted for `epoch`, whose node no longer needs it.
    fn release(&self, epoch: Epoch) {
        if self.config.rules.should_release(self.promised(), epoch) {
            self.volatile.borrow_mut().granted_until = LocalTime::ZERO;
            self.record_lease(epoch, LeaseChange::Updated);
        }
    }

    /// Steps down because another node knows a newer epoch.
    ///
    /// Without leases, this node also promises the newer epoch. With leases, it must not, because a promise also grants
    /// a lease. The node that owns the newer epoch has not requested a lease, and this node may already have granted
    /// one to another node.
    ///
    /// Instead, this node releases its own lease so that either node can become primary immediately. Otherwise, no node
    /// could serve until the lease expired, and by then the other nodes would be another epoch ahead.
    pub(crate) fn yield_to_epoch(self: &Rc<Self>, newer: Epoch) {
        if self.config.policy != ReplicationPolicy::Lease {
            return self.promise(newer);
        }

        let own_epoch = self.volatile.borrow().primary_state.as_ref().map(|state| state.epoch);
        self.volatile.borrow_mut().observe_epoch(newer);
        self.step_down();
        if let Some(epoch) = own_epoch {
            self.release(epoch);
            self.broadcast_release(epoch);
        }
    }

    /// Records a lease that this node has granted, extended or cancelled.
    fn record_lease(&self, epoch: Epoch, change: LeaseChange) {
        let until = self.volatile.borrow().granted_until;
        self.record_lease_until(epoch, change, until);
    }

    /// Records a lease grant that expires at `until` on this node's clock. Small extensions are omitted.
    pub(super) fn record_lease_until(&self, epoch: Epoch, change: LeaseChange, until: LocalTime) {
        if self.config.policy != ReplicationPolicy::Lease {
            return;
        }

        let mut volatile = self.volatile.borrow_mut();
        let (recorded_holder, recorded_until) = volatile.recorded_lease;
        let within_one_step = recorded_until..recorded_until + self.lease_step();
        let is_small_extension = recorded_holder == epoch.node && within_one_step.contains(&until);
        if change == LeaseChange::Updated && is_small_extension {
            return;
        }

        volatile.recorded_lease = (epoch.node, until);
        self.host.record(EventKind::Lease {
            to: epoch.node,
            term: epoch.round,
            requested: change == LeaseChange::Requested,
            local_time: self.host.local_time(),
            until,
        });
    }

    /// Returns the minimum lease extension that is recorded in the trace.
    fn lease_step(&self) -> Duration {
        self.config.takeover_timeout / RECORDS_PER_LEASE
    }

    /// Records the lease grants that this node relies on as primary.
    pub(crate) fn record_held_leases(&self) {
        let local_time = self.host.local_time();
        let clock_lag = local_time - self.config.rules.now(&self.host);
        let extended = match &mut self.volatile.borrow_mut().primary_state {
            Some(primary_state) if self.config.policy == ReplicationPolicy::Lease => {
                primary_state.take_extended_grants(self.lease_step(), clock_lag)
            }
            _ => return,
        };

        for (by, until) in extended {
            self.host.record(EventKind::Leased { by, local_time, until });
        }
    }

    /// Records a state digest at fixed log indexes, so that nodes can be compared.
    fn record_state(&self, replica: &Replica) {
        let UpdatePosition { epoch, index } = replica.progress.position;
        if index.is_multiple_of(STATE_DIGEST_INTERVAL) {
            let state = replica.digest();
            self.host.describe_state(state, replica.encode_state());
            self.host.record(EventKind::State {
                at: LogPosition {
                    term: epoch.round,
                    leader: epoch.node,
                    index,
                },
                state,
            });
        }
    }

    /// Applies the next update to `replica`, queues its changes for the disk, and records it.
    pub(super) fn apply_update(&self, replica: &mut Replica, update: &Update) {
        for row in replica.apply(update) {
            self.storage.update(row);
        }
        self.host.record_apply(update.request_id, update.key);
        self.record_state(replica);
    }

    /// Applies those `updates` that this node lacks. In the primary's sequence, they follow the position `previous`.
    /// The node is in sync with `epoch` once it has reached `start_index`, at which that epoch began.
    fn append(&self, epoch: Epoch, start_index: u64, previous: UpdatePosition, updates: &[Update]) {
        let mut replica = self.replica.borrow_mut();
        let current = replica.progress.position;

        // The rules decide whether an update that this node has already passed has any effect.
        for late in updates.iter().filter(|update| update.position.index <= current.index) {
            if let Some(row) = self.config.rules.apply_late(&mut replica, late) {
                self.storage.update(row);
            }
        }

        let Some(new_updates) = Self::updates_after(current, previous, updates) else {
            // The updates are stale or there is a gap. The response tells the primary this node's position.
            return;
        };
        for update in new_updates {
            self.apply_update(&mut replica, update);
        }

        if replica.progress.synced_epoch < epoch && replica.progress.position.index >= start_index {
            replica.progress.synced_epoch = epoch;
            self.storage.update(replica.progress_change());
        }
    }

    /// Returns the `updates` after `position`, or `None` if that is neither among them nor their predecessor `previous`.
    fn updates_after(position: UpdatePosition, previous: UpdatePosition, updates: &[Update]) -> Option<&[Update]> {
        if position == previous {
            return Some(updates);
        }
        let index = updates.iter().position(|update| update.position == position)?;
        Some(&updates[index + 1..])
    }

    /// Replaces this node's state with the primary's, unless the message is stale.
    fn install(&self, epoch: Epoch, state: Replica) {
        let mut replica = self.replica.borrow_mut();
        let progress = replica.progress;
        if progress.synced_epoch == epoch && state.progress.position.index <= progress.position.index {
            return;
        }
        self.replace_state(&mut replica, state, epoch);
    }

    /// Replaces the replica with `state`, as part of the history of `epoch`.
    pub(crate) fn replace_state(&self, replica: &mut Replica, state: Replica, epoch: Epoch) {
        let promised = replica.progress.promised;
        *replica = state;
        replica.progress.promised = promised;
        replica.progress.synced_epoch = epoch;

        for row in replica.snapshot_changes() {
            self.storage.update(row);
        }
        for (request_id, key) in replica.commands() {
            self.host.record_apply(request_id, key);
        }
    }
}
