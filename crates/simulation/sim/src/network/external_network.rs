//! The interface between the links and an external datagram network, such as turmoil's.
//!
//! The links apply message faults and holds, and then pass each request or reply to the external network as one
//! datagram. The external network supplies latency and partitions. A receiver sees only data that was decoded from a
//! delivered datagram.
//!
//! A datagram is the encoded frame, followed by the frame's number on its link (8 bytes, little-endian).

use super::links::Handoff;
use super::protocol_message::ProtocolMessage;
use super::sim_network::Network;
use schism_trace::time::TrueTime;
use schism_trace::{HostId, postcard_encoding};
use std::future::poll_fn;
use std::time::Duration;

impl Network {
    /// Waits for the next datagram that `from` sends, and returns it with its destination. The network advances in
    /// ticks, so a datagram is returned at the start of the tick in which it is due.
    pub(crate) async fn next_datagram(&self, from: HostId, tick: Duration) -> (HostId, Vec<u8>) {
        let Handoff { to, number, body } = poll_fn(|context| {
            let next_tick = self.context.recorder().now().round_down(tick) + tick;
            self.links
                .poll_handoff(from, next_tick - Duration::from_nanos(1), context)
        })
        .await;
        let ProtocolMessage::Rpc(frame) = body else {
            unreachable!("only frames travel on an external network")
        };

        let mut datagram = postcard_encoding::encode(&frame);
        datagram.extend(number.to_le_bytes());
        (to, datagram)
    }

    /// Accepts a datagram that the network has delivered to `to`.
    ///
    /// # Panics
    /// Panics if the datagram was not produced by [`Network::next_datagram`].
    pub(crate) fn receive_datagram(&self, from: HostId, to: HostId, datagram: &[u8]) {
        let (frame, number) = datagram.split_last_chunk().expect("a datagram ends with its number");
        let frame = postcard::from_bytes(frame).expect("the network does not corrupt datagrams");
        self.links
            .receive_external(from, to, u64::from_le_bytes(*number), ProtocolMessage::Rpc(frame));
    }

    /// Ends a tick at `now`, and records the loss of every datagram that was due during the tick but was not delivered.
    pub(crate) fn end_tick(&self, now: TrueTime) {
        self.context.recorder().set_step(now);
        self.links.sync_external();
    }
}
