//! The methods of [`Host`] for RPCs, streams and datagrams.

use super::{Host, SimStateAccess};
use crate::network::datagram_socket::DatagramSocket;
use crate::network::rpc_transport::RpcHandler;
use crate::network::stream::{Stream, TcpOptions};
use crate::network::stream_listener::{ConnectionAttempt, StreamListener};
use std::io;
use std::net::Ipv4Addr;

impl Host {
    /// Serves RPCs with `handler` until the process crashes.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the process is already serving.
    #[doc(hidden)]
    pub async fn serve(&self, handler: RpcHandler) -> io::Result<()> {
        self.transport().serve(handler).await
    }

    /// Listens for stream connections on `port`. While 128 connections wait to be accepted, further ones are refused.
    /// Every write to an accepted stream is sent at once.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is already in use.
    pub fn listen(&self, port: u16) -> io::Result<StreamListener> {
        self.network().listen(self.id(), port)
    }

    /// Connects to `port` on the host called `to`, such as `n2`. Every write to the stream is sent at once.
    ///
    /// During a partition the call hangs, as a real connection attempt would, so use a timeout.
    ///
    /// # Errors
    /// Returns `NotFound` if the host is unknown, `ConnectionRefused` if nothing listens on the port, and `TimedOut`
    /// after about two minutes without a response.
    pub async fn connect(&self, to: &str, port: u16) -> io::Result<Stream> {
        let no_host = || io::Error::new(io::ErrorKind::NotFound, format!("unknown host `{to}`"));
        let to = (self.sim_state().host_by_name(to).ok_or_else(no_host)?, port);

        let options = TcpOptions {
            is_nodelay: true,
            ..TcpOptions::default()
        };
        let attempt = ConnectionAttempt {
            to,
            is_loopback: false,
            local_port: None,
            options,
        };

        self.network().connect_stream(self.id(), attempt).await
    }

    /// Binds a datagram socket to `port`, or to a free ephemeral port if `port` is `None`.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is already bound or no port is free.
    #[doc(hidden)]
    pub fn bind_datagram_socket(&self, port: Option<u16>) -> io::Result<DatagramSocket> {
        self.network()
            .bind_datagram_socket(self.id(), Ipv4Addr::UNSPECIFIED.into(), port)
    }
}
