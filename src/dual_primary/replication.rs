//! Replication to each peer. Updates are sent in batches and retried until acknowledged. After a loss of contact, the
//! full state is exchanged.

use super::messages::{Heartbeat, UpdateBatch};
use super::node::Node;
use schism_core::host::lock;
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::trace::{HostId, MessageKind};
use std::rc::Rc;

/// The maximum number of updates per message.
const MAX_BATCH_SIZE: usize = 256;

impl Node {
    /// Keeps `peer` up to date for as long as the process runs.
    pub(crate) async fn replicate_to(self: Rc<Self>, peer: HostId) {
        let is_neighbour = self.layout.are_neighbours(peer, self.id());
        loop {
            let changed = self.changed.notified();
            let (needs_exchange, has_pending) = {
                let peer_table = &self.memory.borrow().peer_table;
                let needs = peer_table.peer(peer).is_some_and(|peer| peer.needs_exchange());
                (needs, !peer_table.pending(peer, 1).0.is_empty())
            };
            let succeeded = if needs_exchange {
                self.exchange(peer).await
            } else if has_pending {
                if !is_neighbour {
                    // Clients do not wait for cross-site replication, so delay to accumulate a batch.
                    self.host.sleep(self.layout.heartbeat / 4).await;
                }
                self.send_batch(peer, is_neighbour).await
            } else {
                changed.await;
                true
            };
            if !succeeded {
                self.host
                    .sleep(self.layout.heartbeat / if is_neighbour { 8 } else { 2 })
                    .await;
            }
        }
    }

    async fn send_batch(self: &Rc<Self>, peer: HostId, is_neighbour: bool) -> bool {
        let (updates, upto) = self.memory.borrow().peer_table.pending(peer, MAX_BATCH_SIZE);
        let batch = encode(&UpdateBatch {
            heartbeat: self.heartbeat_for(peer),
            updates,
        });
        let timeout = if is_neighbour {
            self.layout.heartbeat
        } else {
            self.layout.takeover_after / 2
        };
        let response = self
            .host
            .transport()
            .call(peer, MessageKind::Replicate, batch, timeout, None)
            .await;
        let Some(heartbeat) = response.ok().and_then(|bytes| decode::<Heartbeat>(&bytes)) else {
            return false;
        };
        {
            let peer_table = &mut self.memory.borrow_mut().peer_table;
            peer_table.on_response(peer, self.host.local_ns());
            peer_table.on_ack(peer, upto);
        }
        self.on_heartbeat(peer, &heartbeat);
        true
    }

    /// Exchanges the full state with `peer`. Both sides keep the newer version of each record.
    async fn exchange(self: &Rc<Self>, peer: HostId) -> bool {
        let number = self.memory.borrow_mut().peer_table.start_exchange(peer);
        let full_state = UpdateBatch {
            heartbeat: self.heartbeat_for(peer),
            updates: lock(&self.disk).replica.to_updates(),
        };
        let timeout = self.layout.takeover_after / 2;
        let transport = self.host.transport();
        let call = transport.call(peer, MessageKind::AntiEntropy, encode(&full_state), timeout, None);
        let response = call.await.ok().and_then(|bytes| decode::<UpdateBatch>(&bytes));
        if let Some(batch) = &response {
            self.memory
                .borrow_mut()
                .peer_table
                .on_response(peer, self.host.local_ns());
            self.merge_and_forward(&batch.updates);
        }
        self.memory
            .borrow_mut()
            .peer_table
            .end_exchange(peer, number, response.is_some());
        if let Some(batch) = &response {
            self.on_heartbeat(peer, &batch.heartbeat);
        }
        response.is_some()
    }
}
