//! Takeover and handback of shards.
//!
//! Every message carries the sender's claims, which state the holder of each shard. If two claims conflict, the greater
//! one wins. The holder hands a shard back to any responsive node that comes earlier in the succession order. A node
//! takes over a shard if the holder has been silent for `takeover_after` and no earlier node in the order is alive. No
//! quorum is involved.

use super::messages::Heartbeat;
use super::node::Node;
use super::shard_layout::Claim;
use schism_core::host::lock;
use schism_core::trace::{HostId, KeyScope, Role};
use std::rc::Rc;

impl Node {
    /// Returns the term in which this node currently serves `shard`, if it does.
    pub(crate) fn serving_term(&self, shard: u16) -> Option<u64> {
        let claim = self.claim(shard);
        let memory = self.memory.borrow();
        let now_ns = self.host.local_ns();
        let is_fresh = now_ns - memory.last_heartbeat_ns <= self.max_pause().as_nanos() as u64;
        let holds = claim.holder == self.id() && memory.joined && !memory.handing_back.contains(&shard);
        let barrier = memory.barrier[usize::from(shard)];
        // Same-site peers may have updates that the previous holder had not yet acknowledged. Fetch them first.
        let is_caught_up = || {
            self.neighbours().all(|peer| {
                let exchanged = memory
                    .peer_table
                    .peer(peer)
                    .is_some_and(|peer| peer.exchange_done >= barrier);
                exchanged || !memory.peer_table.is_responsive(peer, now_ns)
            })
        };
        (holds && is_fresh && is_caught_up()).then_some(claim.term)
    }

    /// Returns the other nodes of this site.
    pub(crate) fn neighbours(&self) -> impl Iterator<Item = HostId> + '_ {
        self.layout
            .peers(self.id())
            .filter(|peer| self.layout.are_neighbours(*peer, self.id()))
    }

    /// Processes a heartbeat from `peer`.
    pub(crate) fn on_heartbeat(self: &Rc<Self>, peer: HostId, heartbeat: &Heartbeat) {
        self.memory.borrow_mut().peer_table.set_joined(peer, heartbeat.joined);
        for (shard, claim) in &heartbeat.claims {
            let index = usize::from(*shard);
            let known = lock(&self.disk).claims.get(index).copied();
            if known.is_some_and(|known| known < *claim) {
                self.set_claim(*shard, *claim);
            }
        }
        self.update_roles();
    }

    fn set_claim(&self, shard: u16, claim: Claim) {
        lock(&self.disk).claims[usize::from(shard)] = claim;
        if claim.holder == self.id() {
            // Catch up with same-site peers before serving. Every peer also needs the new claim and the full state.
            let mut memory = self.memory.borrow_mut();
            memory.barrier[usize::from(shard)] = memory.peer_table.exchange_with_all();
        }
        self.heartbeat_now.notify_one();
    }

    /// Re-evaluates whether this node has caught up, must take over a shard, or must hand one back.
    pub(crate) fn update_roles(self: &Rc<Self>) {
        let now_ns = self.host.local_ns();
        {
            let mut memory = self.memory.borrow_mut();
            let waited_ns = now_ns - memory.joining_since_ns;
            if !memory.joined {
                let timed_out = waited_ns >= self.layout.takeover_after.as_nanos() as u64;
                memory.joined = timed_out || memory.peer_table.all_exchanged();
            }
        }
        if self.memory.borrow().joined {
            for shard in self.layout.shards() {
                self.update_shard_role(shard, now_ns);
            }
        }
        self.record_roles();
        self.changed.notify_waiters();
    }

    fn update_shard_role(self: &Rc<Self>, shard: u16, now_ns: u64) {
        let claim = self.claim(shard);
        let predecessors = || {
            self.layout
                .succession_order(shard)
                .take_while(|node| *node != self.id())
        };
        if claim.holder == self.id() {
            let mut memory = self.memory.borrow_mut();
            let has_returned = |node: &HostId| {
                memory.peer_table.is_responsive(*node, now_ns)
                    && memory.peer_table.peer(*node).is_some_and(|peer| peer.joined)
            };
            let Some(successor) = predecessors().find(has_returned) else {
                return;
            };
            if memory.handing_back.insert(shard) {
                self.host.spawn(self.clone().hand_back(shard, claim, successor));
            }
            return;
        }
        let memory = self.memory.borrow();
        let is_available = |node: HostId| {
            memory.peer_table.is_alive(node, now_ns) && memory.peer_table.peer(node).is_some_and(|peer| peer.joined)
        };
        let is_eligible = self.layout.succession_order(shard).any(|node| node == self.id());
        if is_eligible && !memory.peer_table.is_alive(claim.holder, now_ns) && !predecessors().any(is_available) {
            drop(memory);
            self.set_claim(
                shard,
                Claim {
                    term: claim.term + 1,
                    holder: self.id(),
                },
            );
        }
    }

    /// Stops serving a shard, sends the full state to the successor, and then transfers the claim.
    async fn hand_back(self: Rc<Self>, shard: u16, claim: Claim, successor: HostId) {
        self.record_roles();
        let exchange = self.memory.borrow_mut().peer_table.exchange_with(successor);
        self.changed.notify_waiters();
        let deadline_ns = self.host.local_ns() + self.layout.takeover_after.as_nanos() as u64;
        loop {
            let changed = self.changed.notified();
            let is_done = {
                let memory = self.memory.borrow();
                memory
                    .peer_table
                    .peer(successor)
                    .is_some_and(|peer| peer.exchange_done >= exchange)
            };
            if self.claim(shard) != claim || self.host.local_ns() >= deadline_ns {
                break;
            }
            if is_done {
                self.set_claim(
                    shard,
                    Claim {
                        term: claim.term + 1,
                        holder: successor,
                    },
                );
                break;
            }
            changed.await;
        }
        self.memory.borrow_mut().handing_back.remove(&shard);
        self.update_roles();
    }

    /// Records role changes in the trace.
    pub(crate) fn record_roles(&self) {
        for shard in self.layout.shards() {
            let current = self.serving_term(shard);
            let before = std::mem::replace(&mut self.memory.borrow_mut().serving[usize::from(shard)], current);
            let (role, term) = match (before, current) {
                (before, current) if before == current => continue,
                (_, Some(term)) => (Role::Leader, term),
                (_, None) => (Role::Follower, self.claim(shard).term),
            };
            self.host.record_role(role, KeyScope::Shard(shard), term);
        }
    }
}
