//! Replication to each peer. Updates are sent in batches and retried until acknowledged. After a loss of contact, the
//! full state is exchanged.

use super::messages::{Heartbeat, UpdateBatch};
use super::node::Node;
use schism_sim::host::lock;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use std::rc::Rc;

/// The maximum number of updates per message.
const MAX_BATCH_SIZE: usize = 256;

impl Node {
    /// Keeps `peer` up to date for as long as the process runs.
    pub(crate) async fn replicate_to(self: Rc<Self>, peer: HostId) {
        let is_neighbour = self.layout.are_neighbours(peer, self.id());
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
    async fn send_batch(self: &Rc<Self>, peer: HostId) -> bool {
        let (updates, upto) = self.memory.borrow().peer_table.pending(peer, MAX_BATCH_SIZE);
        let batch = encode(&UpdateBatch {
            heartbeat: self.heartbeat_for(peer),
            updates,
        });

        let timeout = if self.layout.are_neighbours(peer, self.id()) {
            self.layout.heartbeat
        } else {
            self.layout.takeover_after / 2
        };
        let response = self.call(peer, MessageKind::Replicate, batch, timeout).await;
        let Some(heartbeat) = response.ok().and_then(|bytes| decode::<Heartbeat>(&bytes)) else {
            return false;
        };

        self.on_response(peer);
        self.memory.borrow_mut().peer_table.on_ack(peer, upto);
        self.on_heartbeat(peer, &heartbeat);
        true
    }

    /// Exchanges the full state with `peer`. Both sides keep the newer version of each record. Returns whether the peer
    /// has responded.
    async fn exchange(self: &Rc<Self>, peer: HostId) -> bool {
        let number = self.memory.borrow_mut().peer_table.start_exchange(peer);
        let full_state = UpdateBatch {
            heartbeat: self.heartbeat_for(peer),
            updates: lock(&self.disk).replica.to_updates(),
        };

        let timeout = self.layout.takeover_after / 2;
        let response = self
            .call(peer, MessageKind::AntiEntropy, encode(&full_state), timeout)
            .await;
        let Some(batch) = response.ok().and_then(|bytes| decode::<UpdateBatch>(&bytes)) else {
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
