//! Takeover and handback of shards.
//!
//! Every message carries the sender's claims, which state the holder of each shard. If two claims conflict, the greater
//! one wins. The holder hands a shard back to any responsive node that comes earlier in the succession order. A node
//! takes over a shard if the holder has been silent for `takeover_after` and no earlier node in the order is alive. No
//! quorum is involved.

use super::messages::Heartbeat;
use super::node::{Change, Node};
use super::shard_layout::Claim;
use crate::host::{Event, Host, NodeNumber};
use std::rc::Rc;
use std::time::Duration;

impl<H: Host> Node<H> {
    /// Returns the term in which this node currently serves `shard`, if it does.
    pub(crate) fn serving_term(&self, shard: u16) -> Option<u64> {
        let claim = self.claim(shard);
        let memory = self.memory.borrow();
        let holds = claim.holder == self.number() && memory.joined && !memory.handing_back.contains(&shard);
        if !holds {
            return None;
        }

        // A gap in this node's own heartbeats means a pause, during which another node may have taken over.
        let now = self.host.monotonic_time();
        let was_paused = now - memory.last_heartbeat > self.max_pause();
        if was_paused {
            return None;
        }

        // Same-site peers may have updates that the previous holder had not yet acknowledged. Serve only after the
        // required exchange of state with each of them that responds.
        let required_exchange = memory.barrier[usize::from(shard)];
        let is_caught_up = self
            .neighbours()
            .filter(|peer| memory.peer_table.is_responsive(*peer, now))
            .all(|peer| memory.peer_table.has_exchanged(peer, required_exchange));
        is_caught_up.then_some(claim.term)
    }

    /// Returns the other nodes of this site.
    pub(crate) fn neighbours(&self) -> impl Iterator<Item = NodeNumber> + '_ {
        self.layout
            .peers(self.number())
            .filter(|peer| self.layout.are_neighbours(*peer, self.number()))
    }

    /// Processes a heartbeat from `peer`.
    pub(crate) fn on_heartbeat(self: &Rc<Self>, peer: NodeNumber, heartbeat: &Heartbeat) {
        self.memory.borrow_mut().peer_table.set_joined(peer, heartbeat.joined);

        for (shard, claim) in &heartbeat.claims {
            let index = usize::from(*shard);
            let known = self.storage.read().claims.get(index).copied();
            if known.is_some_and(|known| known < *claim) {
                self.set_claim(*shard, *claim);
            }
        }

        self.update_roles();
    }

    fn set_claim(&self, shard: u16, claim: Claim) {
        assert!(self.claim(shard) < claim, "only a greater claim should replace another");
        self.persist(Change::Claim(shard, claim));
        if claim.holder == self.number() {
            // Catch up with same-site peers before serving. Every peer also needs the new claim and the full state.
            let mut memory = self.memory.borrow_mut();
            memory.barrier[usize::from(shard)] = memory.peer_table.exchange_with_all();
        }
        self.heartbeat_now.notify_one();
    }

    /// Re-evaluates whether this node has caught up, must take over a shard, or must hand one back.
    pub(crate) fn update_roles(self: &Rc<Self>) {
        let now = self.host.monotonic_time();
        self.update_joined(now);

        if self.memory.borrow().joined {
            for shard in self.layout.shards() {
                if self.claim(shard).holder == self.number() {
                    self.hand_back_if_predecessor_returned(shard, now);
                } else if self.must_take_over(shard, now) {
                    self.transfer_claim(shard, self.number());
                }
            }
        }

        self.report_roles();
        self.changed.notify_waiters();
    }

    /// Joins the cluster once this node has the state of every peer, or presumes that the others have crashed.
    fn update_joined(&self, now: Duration) {
        let mut memory = self.memory.borrow_mut();
        if memory.joined {
            return;
        }

        let waited = now - memory.joining_since;
        let timed_out = waited >= self.layout.takeover_after;
        memory.joined = timed_out || memory.peer_table.all_exchanged();
    }

    /// Returns the nodes that come before this one in the succession order of `shard`.
    fn predecessors(&self, shard: u16) -> impl Iterator<Item = NodeNumber> + '_ {
        self.layout
            .succession_order(shard)
            .take_while(|node| *node != self.number())
    }

    fn hand_back_if_predecessor_returned(self: &Rc<Self>, shard: u16, now: Duration) {
        let mut memory = self.memory.borrow_mut();
        let peers = &memory.peer_table;
        let has_returned = |node: &NodeNumber| peers.is_responsive(*node, now) && peers.has_joined(*node);
        let Some(preferred) = self.predecessors(shard).find(has_returned) else {
            return;
        };

        let is_new = memory.handing_back.insert(shard);
        if is_new {
            let claim = self.claim(shard);
            self.host.spawn(self.clone().hand_back(shard, claim, preferred));
        }
    }

    /// Returns whether the holder of `shard` is silent, and this node is the first available one in the succession order.
    ///
    /// This decision causes the split-brain: a holder behind a partition is just as silent as one that has crashed.
    fn must_take_over(&self, shard: u16, now: Duration) -> bool {
        let peers = &self.memory.borrow().peer_table;
        if peers.is_alive(self.claim(shard).holder, now) {
            return false;
        }

        let is_eligible = self.layout.succession_order(shard).any(|node| node == self.number());
        let is_available = |node| peers.is_alive(node, now) && peers.has_joined(node);
        is_eligible && !self.predecessors(shard).any(is_available)
    }

    /// Gives `shard` to `holder` in the next term.
    fn transfer_claim(&self, shard: u16, holder: NodeNumber) {
        let term = self.claim(shard).term + 1;
        self.set_claim(shard, Claim { term, holder });
    }

    /// Stops serving a shard, sends the full state to the `preferred` node, and then transfers the claim.
    async fn hand_back(self: Rc<Self>, shard: u16, claim: Claim, preferred: NodeNumber) {
        // The shard is already in `handing_back`, so this reports that the node has stopped serving it.
        self.report_roles();

        // The replication task performs the exchange. Give up if it takes too long or the claim changes.
        let exchange = self.memory.borrow_mut().peer_table.exchange_with(preferred);
        self.changed.notify_waiters();

        let deadline = self.host.monotonic_time() + self.layout.takeover_after;
        loop {
            let changed = self.changed.notified();
            if self.claim(shard) != claim || self.host.monotonic_time() >= deadline {
                break;
            }

            let has_full_state = self.memory.borrow().peer_table.has_exchanged(preferred, exchange);
            if has_full_state {
                self.transfer_claim(shard, preferred);
                break;
            }
            changed.await;
        }

        self.memory.borrow_mut().handing_back.remove(&shard);
        self.update_roles();
    }

    /// Reports each shard that this node has started or stopped serving.
    pub(crate) fn report_roles(&self) {
        for shard in self.layout.shards() {
            let current = self.serving_term(shard);
            let before = std::mem::replace(&mut self.memory.borrow_mut().serving[usize::from(shard)], current);
            if before == current {
                continue;
            }

            self.host.report(Event::RoleChanged {
                shard,
                term: current.unwrap_or(self.claim(shard).term),
                is_primary: current.is_some(),
            });
        }
    }
}
