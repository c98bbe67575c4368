//! Simulated UDP sockets.

use super::name_resolution::{ToSocketAddrs, resolve_ip};
use crate::host::datagram_socket::DatagramSocket;
use crate::host::ip_address::host_address;
use crate::host::{Host, host_task, lock};
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

/// A simulated `tokio::net::UdpSocket`.
pub struct UdpSocket {
    host: Host,
    socket: DatagramSocket,
    peer: Mutex<Option<SocketAddr>>,
}

impl UdpSocket {
    /// Binds a socket to a port of the current host. Port 0 selects a free port.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is taken.
    pub async fn bind(addr: impl ToSocketAddrs) -> io::Result<UdpSocket> {
        let (host, addr) = (host_task::current_host(), addr.to_socket_addr()?);
        let socket = host.bind_datagram_socket(Some(addr.port()).filter(|port| *port != 0))?;
        Ok(UdpSocket { host, socket, peer: Mutex::default() })
    }

    /// Returns the address that the socket is bound to.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok((host_address(self.host.id()), self.socket.port()).into())
    }

    /// Sets the peer address for [`UdpSocket::send`], and limits [`UdpSocket::recv`] to datagrams from that address.
    ///
    /// # Errors
    /// Returns an error if the address cannot be resolved.
    pub async fn connect(&self, to: impl ToSocketAddrs) -> io::Result<()> {
        *lock(&self.peer) = Some(to.to_socket_addr()?);
        Ok(())
    }

    /// Sends a datagram to `to`. Success does not imply delivery.
    ///
    /// # Errors
    /// Returns `HostUnreachable` if no host has this address.
    pub async fn send_to(&self, bytes: &[u8], to: impl ToSocketAddrs) -> io::Result<usize> {
        let to = to.to_socket_addr()?;
        self.socket.send(bytes, (resolve_ip(&self.host, to.ip())?, to.port()));
        Ok(bytes.len())
    }

    /// Sends a datagram to the connected peer.
    ///
    /// # Errors
    /// Returns `NotConnected` if [`UdpSocket::connect`] has not been called.
    pub async fn send(&self, bytes: &[u8]) -> io::Result<usize> {
        let to = *lock(&self.peer);
        self.send_to(bytes, to.ok_or(io::ErrorKind::NotConnected)?).await
    }

    /// Receives a datagram and returns its length and sender. Bytes that do not fit in `buffer` are discarded.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let datagram = self.socket.receive().await;
            let from: SocketAddr = (host_address(datagram.from.0), datagram.from.1).into();
            if lock(&self.peer).is_none_or(|peer| peer == from) {
                let length = datagram.bytes.len().min(buffer.len());
                buffer[..length].copy_from_slice(&datagram.bytes[..length]);
                return Ok((length, from));
            }
        }
    }

    /// Receives a datagram from the connected peer.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub async fn recv(&self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(self.recv_from(buffer).await?.0)
    }
}
