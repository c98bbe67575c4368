//! UDP.

use super::address::{ToSocketAddrs, host_of};
use crate::host::address::address;
use crate::host::datagram::Socket;
use crate::host::{Host, lock, task};
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

/// As `tokio::net::UdpSocket`.
pub struct UdpSocket {
    host: Host,
    socket: Socket,
    peer: Mutex<Option<SocketAddr>>,
}

impl UdpSocket {
    /// Binds a socket to a port of this host; port 0: to a free one.
    ///
    /// # Errors
    /// `AddrInUse` when the port is taken.
    pub async fn bind(at: impl ToSocketAddrs) -> io::Result<UdpSocket> {
        let (host, at) = (task::current(), at.to_socket_addr()?);
        let socket = host.datagrams(Some(at.port()).filter(|port| *port != 0))?;
        Ok(UdpSocket { host, socket, peer: Mutex::default() })
    }

    /// Where it is bound.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok((address(self.host.id()), self.socket.port()).into())
    }

    /// Has [`UdpSocket::send`] send to this address, and [`UdpSocket::recv`] receive from there only.
    ///
    /// # Errors
    /// See [`ToSocketAddrs`].
    pub async fn connect(&self, to: impl ToSocketAddrs) -> io::Result<()> {
        *lock(&self.peer) = Some(to.to_socket_addr()?);
        Ok(())
    }

    /// Sends a datagram. That it does not arrive is no error.
    ///
    /// # Errors
    /// `HostUnreachable` if no host has this address.
    pub async fn send_to(&self, bytes: &[u8], to: impl ToSocketAddrs) -> io::Result<usize> {
        let to = to.to_socket_addr()?;
        self.socket.send(bytes, (host_of(&self.host, to.ip())?, to.port()));
        Ok(bytes.len())
    }

    /// Sends a datagram to where the socket is connected.
    ///
    /// # Errors
    /// `NotConnected` before [`UdpSocket::connect`].
    pub async fn send(&self, bytes: &[u8]) -> io::Result<usize> {
        let to = *lock(&self.peer);
        self.send_to(bytes, to.ok_or(io::ErrorKind::NotConnected)?).await
    }

    /// The next datagram and its sender. What the buffer has no room for is gone.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let datagram = self.socket.receive().await;
            let from: SocketAddr = (address(datagram.from.0), datagram.from.1).into();
            if lock(&self.peer).is_none_or(|peer| peer == from) {
                let length = datagram.bytes.len().min(buffer.len());
                buffer[..length].copy_from_slice(&datagram.bytes[..length]);
                return Ok((length, from));
            }
        }
    }

    /// The next datagram from where the socket is connected.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub async fn recv(&self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(self.recv_from(buffer).await?.0)
    }
}
