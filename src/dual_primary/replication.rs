//! Replication to each peer. Updates are sent in batches and retried until acknowledged. After a loss of contact, the
//! full state is exchanged.

use super::messages::{Heartbeat, Request, UpdateBatch};
use super::node::Node;
use crate::host::{Host, NodeNumber};
use std::rc::Rc;

/// The maximum number of updates per message.
const MAX_BATCH_SIZE: usize = 256;

impl<H: Host> Node<H> {
    /// Keeps `peer` up to date for as long as the process runs.
    pub(crate) async fn replicate_to(self: Rc<Self>, peer: NodeNumber) {
        let is_neighbour = self.layout.are_neighbours(peer, self.number());
        // Clients wait for a neighbour, so it is retried sooner.
        let retry_delay = if is_neighbour {
            self.layout.heartbeat / 8
        } else {
            self.layout.heartbeat / 2
        };

        loop {
            let changed = self.changed.notified();
            let needs_exchange = self.memory.borrow().peer_table.needs_exchange(peer);
            let has_pending = self.memory.borrow().peer_table.has_pending(peer);

            let succeeded = if needs_exchange {
                self.exchange(peer).await
            } else if has_pending {
                if !is_neighbour {
                    // Clients do not wait for cross-site replication, so delay to accumulate a batch.
                    self.host.sleep(self.layout.heartbeat / 4).await;
                }
                self.send_batch(peer).await
            } else {
                changed.await;
                continue;
            };

            if !succeeded {
                self.host.sleep(retry_delay).await;
            }
        }
    }

    /// Sends the next updates that `peer` lacks. Returns whether it has acknowledged them.
    async fn send_batch(self: &Rc<Self>, peer: NodeNumber) -> bool {
        let (updates, upto) = self.memory.borrow().peer_table.pending(peer, MAX_BATCH_SIZE);
        let request = Request::Replicate(UpdateBatch {
            heartbeat: self.heartbeat_for(peer),
            updates,
        });

        let timeout = if self.layout.are_neighbours(peer, self.number()) {
            self.layout.heartbeat
        } else {
            self.layout.takeover_after / 2
        };
        let Ok(heartbeat) = self.call::<Heartbeat>(peer, &request, timeout).await else {
            return false;
        };

        self.on_response(peer);
        self.memory.borrow_mut().peer_table.on_ack(peer, upto);
        self.on_heartbeat(peer, &heartbeat);
        true
    }

    /// Exchanges the full state with `peer`. Both sides keep the newer version of each record. Returns whether the peer
    /// has responded.
    async fn exchange(self: &Rc<Self>, peer: NodeNumber) -> bool {
        let number = self.memory.borrow_mut().peer_table.start_exchange(peer);
        let request = Request::AntiEntropy(UpdateBatch {
            heartbeat: self.heartbeat_for(peer),
            updates: self.storage.read().replica.to_updates(),
        });

        let timeout = self.layout.takeover_after / 2;
        let Ok(batch) = self.call::<UpdateBatch>(peer, &request, timeout).await else {
            self.memory.borrow_mut().peer_table.abort_exchange(peer);
            return false;
        };

        self.on_response(peer);
        self.merge_and_forward(&batch.updates);
        self.memory.borrow_mut().peer_table.complete_exchange(peer, number);
        self.on_heartbeat(peer, &batch.heartbeat);
        true
    }
}
