//! Opening and closing of RPC connections.
//!
//! Connecting takes one round trip. If the destination has no listening process, the connection is then refused. A
//! partition drops the handshake, so the attempt times out. A hold does not affect handshakes.
//!
//! When a process crashes, its connections are closed as a kernel would close them, and each peer is notified after the
//! link latency. See [`super::link_model`] for the effect of a lost frame on its connection.

use super::connection_table::Endpoints;
use super::link_model::{ConnectionId, DeliveryPolicy};
use super::protocol_message::ProtocolMessage;
use super::rpc_frame::RpcFrame;
use super::sim_network::Network;
use crate::mutex::lock;
use schism_trace::HostId;
use std::io;
use std::time::Duration;

impl Network {
    /// Opens a connection from `caller` to `server`. The caller is notified when the server's process ends.
    ///
    /// # Errors
    /// Returns `TimedOut` after `timeout` if the link is partitioned, and `ConnectionRefused` if no process is
    /// listening.
    pub(crate) async fn connect(
        &self,
        caller: HostId,
        server: HostId,
        connection_id: ConnectionId,
        timeout: Duration,
    ) -> io::Result<()> {
        let time_out = |elapsed: Duration| async move {
            tokio::time::sleep(timeout.saturating_sub(elapsed)).await;
            Err(io::ErrorKind::TimedOut.into())
        };
        let outbound = self.one_way_latency(caller, server);
        let inbound = self.one_way_latency(server, caller);

        if self.is_partitioned(caller, server) || self.is_partitioned(server, caller) {
            return time_out(Duration::ZERO).await;
        }

        tokio::time::sleep(outbound).await;
        if self.is_partitioned(caller, server) {
            return time_out(outbound).await;
        }

        let serving_process = || lock(&self.connections).serving.get(&server).copied();
        let contacted_process = serving_process();
        tokio::time::sleep(inbound).await;
        if self.is_partitioned(server, caller) {
            return time_out(outbound + inbound).await;
        }

        let is_still_serving = contacted_process.is_some() && serving_process() == contacted_process;
        if !is_still_serving {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }

        lock(&self.connections)
            .open
            .insert(connection_id, Endpoints { caller, server });
        self.links.open(server, caller, connection_id);
        self.links.open(caller, server, connection_id);
        Ok(())
    }

    /// Closes a connection from the caller's side. Requests in flight are still delivered, but replies are dropped.
    pub(crate) fn disconnect(&self, caller: HostId, server: HostId, connection_id: ConnectionId) {
        lock(&self.connections).open.remove(&connection_id);
        self.links.close(caller, server, connection_id);
        self.links.abandon(server, caller, connection_id);
    }

    /// Closes all connections of a crashed process.
    pub(crate) fn close_connections(&self, host: HostId) {
        let closed = lock(&self.connections).remove_host(host);
        for (connection_id, Endpoints { caller, server }) in closed {
            if server == host {
                let close_frame = ProtocolMessage::Rpc(RpcFrame::Close(connection_id));
                self.links
                    .send_untraced(server, caller, DeliveryPolicy::Frame(connection_id), close_frame);
                self.links.close(server, caller, connection_id);
                self.links.close(caller, server, connection_id);
            } else {
                self.links.close(caller, server, connection_id);
                self.links.abandon(server, caller, connection_id);
            }
        }
    }
}
