//! The backup's side: what a node does with messages of a primary, or of a node that wants to become one.

use super::Policy;
use super::node::Node;
use super::replica::{Epoch, Position, Replica, Update};
use super::wire::{Message, PeerAnswer};
use crate::trace::{HostId, LEASE_STEPS, LogPosition, What};
use std::rc::Rc;

/// The state is recorded after every so many updates.
const UPDATES_COMPARED: u64 = 16;

impl Node {
    /// Does what a message asks, and answers once that is durable.
    pub(crate) async fn obey(self: &Rc<Self>, from: HostId, message: Message) -> Option<PeerAnswer> {
        let answer = match message {
            Message::Append { epoch, start, previous, updates } => {
                if !self.accepts(from, epoch) {
                    return Some(PeerAnswer::Refused(self.promised()));
                }
                self.append(epoch, start, previous, &updates);
                PeerAnswer::Obeyed(self.replica.borrow().progress)
            }
            Message::Install { epoch, state } => {
                if !self.accepts(from, epoch) {
                    return Some(PeerAnswer::Refused(self.promised()));
                }
                self.install(epoch, state);
                PeerAnswer::Obeyed(self.replica.borrow().progress)
            }
            Message::Acquire { epoch } => {
                if !self.grants(epoch) {
                    return Some(PeerAnswer::Refused(self.promised()));
                }
                self.promise(epoch);
                self.record_lease(epoch, true);
                PeerAnswer::Granted(self.replica.borrow().clone())
            }
            Message::Release { epoch } => {
                self.release(epoch);
                return Some(PeerAnswer::Obeyed(self.replica.borrow().progress));
            }
        };
        self.flushed().await?;
        Some(answer)
    }

    /// The highest epoch that this node has accepted.
    pub(crate) fn promised(&self) -> Epoch {
        self.replica.borrow().progress.promised
    }

    /// Accepts the primary of an epoch and obeys it from now on; `false` if this node knows a newer epoch.
    fn accepts(self: &Rc<Self>, from: HostId, epoch: Epoch) -> bool {
        if epoch < self.promised() || epoch.node == self.id() {
            return false;
        }
        self.promise(epoch);
        self.record_lease(epoch, false);
        let mut memory = self.memory.borrow_mut();
        memory.heard_ns = self.host.local_ns();
        memory.primary = Some(from);
        true
    }

    /// Whether this node may grant a lease to this epoch: no other node can still hold one that it granted.
    pub(crate) fn grants(&self, epoch: Epoch) -> bool {
        let now_ns = self.host.local_ns();
        let promised = self.promised();
        let is_exempt = epoch.node == self.id() && !self.setup.rules.needs_own_grant();
        let is_free = is_exempt || epoch.node == promised.node || now_ns >= self.free_from_ns();
        self.setup.policy == Policy::Lease && epoch > promised && is_free
    }

    /// When the lease that this node granted ends, by its own clock; on a primary, its own lease.
    pub(crate) fn free_from_ns(&self) -> u64 {
        let memory = self.memory.borrow();
        let over_ns = match &memory.tenure {
            Some(tenure) => tenure.leased_until_ns(),
            None => memory.granted_until_ns,
        };
        let lease_ns = self.setup.patience.as_nanos() as u64;
        self.setup.rules.free_from_ns(over_ns, lease_ns)
    }

    /// Accepts an epoch and grants its primary a lease from now on. Not durable yet.
    pub(crate) fn promise(self: &Rc<Self>, epoch: Epoch) {
        let until_ns = self.host.local_ns() + self.setup.patience.as_nanos() as u64;
        self.memory.borrow_mut().granted_until_ns = until_ns;
        if self.promised() < epoch {
            let row = {
                let mut replica = self.replica.borrow_mut();
                replica.progress.promised = epoch;
                replica.progress_row()
            };
            self.queue.change(row);
            self.step_down();
        }
    }

    /// Takes back the lease that this node has granted to the node of this epoch, which needs it no more.
    fn release(&self, epoch: Epoch) {
        if self.setup.rules.releases(self.promised(), epoch) {
            self.memory.borrow_mut().granted_until_ns = 0;
            self.record_lease(epoch, false);
        }
    }

    /// Ends this node's tenure, since another node knows a newer epoch. Without leases it obeys that one from now on. With them it
    /// promises nothing: a promise is a lease, which the newer epoch's node has not asked for, and which this node may have
    /// granted to another. But it hands its own lease back: while that lasted nobody could serve, and the nodes that do not obey
    /// would be an epoch ahead again by the time that it is over. So either of them may be primary at once.
    pub(crate) fn give_way(self: &Rc<Self>, newer: Epoch) {
        if self.setup.policy != Policy::Lease {
            return self.promise(newer);
        }
        let tenure = self.memory.borrow().tenure.as_ref().map(|tenure| tenure.epoch);
        self.memory.borrow_mut().hear_of(newer);
        self.step_down();
        if let Some(epoch) = tenure {
            self.release(epoch);
            self.hand_back(epoch);
        }
    }

    /// Records the lease that this node has granted, prolonged or been released from.
    fn record_lease(&self, epoch: Epoch, requested: bool) {
        let until_ns = self.memory.borrow().granted_until_ns;
        self.record_lease_until(epoch, requested, until_ns);
    }

    /// The same, with the instant at which it ends by this node's clock.
    pub(crate) fn record_lease_until(&self, Epoch { round: term, node: to }: Epoch, requested: bool, until_ns: u64) {
        if self.setup.policy != Policy::Lease {
            return;
        }
        let mut memory = self.memory.borrow_mut();
        let (last, recorded_ns) = memory.recorded;
        let step_ns = self.lease_step_ns();
        let is_known = last == to && (recorded_ns..recorded_ns + step_ns).contains(&until_ns);
        if requested || !is_known {
            memory.recorded = (to, until_ns);
            self.host.record(What::Lease { to, term, requested, local_ns: self.host.local_ns(), until_ns });
        }
    }

    /// A lease is recorded again once it lasts longer by this.
    fn lease_step_ns(&self) -> u64 {
        self.setup.patience.as_nanos() as u64 / LEASE_STEPS
    }

    /// Records the leases that this node counts on, as primary.
    pub(crate) fn record_leased(&self) {
        let local_ns = self.host.local_ns();
        let late_ns = local_ns.saturating_sub(self.setup.rules.now_ns(&self.host));
        let prolonged = match &mut self.memory.borrow_mut().tenure {
            Some(tenure) if self.setup.policy == Policy::Lease => tenure.prolonged(self.lease_step_ns(), late_ns),
            _ => return,
        };
        prolonged.into_iter().for_each(|(by, until_ns)| self.host.record(What::Leased { by, local_ns, until_ns }));
    }

    /// Records the state, always after the same updates: then nodes can be compared.
    pub(crate) fn record_state(&self, replica: &Replica) {
        let Position { epoch: Epoch { round: term, node: leader }, index } = replica.progress.position;
        if index.is_multiple_of(UPDATES_COMPARED) {
            self.host.record(What::State { at: LogPosition { term, leader, index }, state: replica.digest() });
        }
    }

    fn append(&self, epoch: Epoch, start: u64, previous: Position, updates: &[Update]) {
        let mut replica = self.replica.borrow_mut();
        let have = replica.progress.position;
        let known = updates.iter().position(|update| update.position == have).map(|at| at + 1);
        let skip = if previous == have { Some(0) } else { known };
        let late = updates.iter().filter(|update| update.position.index <= have.index);
        let rows = late.filter_map(|update| self.setup.rules.apply_late(&mut replica, update));
        rows.for_each(|row| self.queue.change(row));
        // Otherwise the updates are late, or some before them are missing: the answer says how far this node is.
        let Some(skip) = skip else { return };
        for update in &updates[skip..] {
            let rows = self.setup.rules.apply(&mut replica, update);
            rows.into_iter().for_each(|row| self.queue.change(row));
            self.host.record_apply(update.tag, update.key);
            self.record_state(&replica);
        }
        if replica.progress.joined < epoch && replica.progress.position.index >= start {
            replica.progress.joined = epoch;
            self.queue.change(replica.progress_row());
        }
    }

    /// Replaces this node's state by a primary's, unless the message is late.
    fn install(&self, epoch: Epoch, state: Replica) {
        let mut replica = self.replica.borrow_mut();
        let progress = replica.progress;
        if progress.joined == epoch && state.progress.position.index <= progress.position.index {
            return;
        }
        self.replace(&mut replica, state, epoch);
    }

    /// Makes `state` this node's own, as part of the history of `epoch`.
    pub(crate) fn replace(&self, replica: &mut Replica, state: Replica, epoch: Epoch) {
        let promised = replica.progress.promised;
        *replica = state;
        (replica.progress.promised, replica.progress.joined) = (promised, epoch);
        replica.rows().into_iter().for_each(|row| self.queue.change(row));
        replica.commands().for_each(|(tag, key)| self.host.record_apply(tag, key));
    }
}
