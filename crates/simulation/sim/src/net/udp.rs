//! Simulated UDP sockets.

use super::name_resolution::{ToSocketAddrs, resolve_ip, resolve_local, uses_loopback};
use crate::host::{Host, current_host};
use crate::network::datagram_socket::DatagramSocket;
use crate::network::ip_address::interface_address;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The largest payload of a UDP datagram over IPv4.
const MAX_PAYLOAD_BYTES: usize = 65_507;
/// The default size of the receive buffer (`net.core.rmem_default`).
const RECEIVE_BUFFER_BYTES: usize = 212_992;

/// A simulated `tokio::net::UdpSocket`.
pub struct UdpSocket {
    host: Host,
    socket: DatagramSocket,
    /// The address that the socket is bound to.
    ip: IpAddr,
}

impl std::fmt::Debug for UdpSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "UdpSocket({}:{})", self.ip, self.socket.port())
    }
}

impl UdpSocket {
    /// Binds a socket to a port of the current host. Port 0 selects a free port.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is taken, and `AddrNotAvailable` if the address belongs to another host.
    pub async fn bind(addr: impl ToSocketAddrs) -> io::Result<UdpSocket> {
        let host = current_host();
        let addr = resolve_local(&host, addr)?;
        let port = Some(addr.port()).filter(|port| *port != 0);
        let socket = host.network().bind_datagram_socket(host.id(), addr.ip(), port)?;
        socket.set_capacity(RECEIVE_BUFFER_BYTES);

        Ok(UdpSocket {
            host,
            socket,
            ip: addr.ip(),
        })
    }

    /// Sets the size of the receive buffer. Datagrams that arrive while it is full are dropped.
    pub fn set_receive_buffer(&self, bytes: usize) {
        self.socket.set_capacity(bytes);
    }

    /// Returns the address that the socket is bound to.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        // Connecting selects the interface of a socket that is bound to all of them.
        let ip = match self.socket.peer() {
            Some(peer) if self.ip.is_unspecified() => interface_address(self.host.id(), peer.ip().is_loopback()),
            _ => self.ip,
        };
        Ok((ip, self.socket.port()).into())
    }

    /// Returns the address that the socket is connected to.
    ///
    /// # Errors
    /// Returns `NotConnected` if [`UdpSocket::connect`] has not been called.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket.peer().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Sets the peer address for [`UdpSocket::send`], and drops the datagrams that later arrive from any other.
    ///
    /// # Errors
    /// Returns an error if the address cannot be resolved.
    pub async fn connect(&self, to: impl ToSocketAddrs) -> io::Result<()> {
        let to = to.to_socket_addr()?;
        let ip = interface_address(resolve_ip(&self.host, to.ip())?, uses_loopback(to.ip()));
        self.socket.set_peer(Some((ip, to.port()).into()));
        Ok(())
    }

    /// Undoes [`UdpSocket::connect`].
    #[doc(hidden)]
    pub fn disconnect(&self) {
        self.socket.set_peer(None);
    }

    /// Sends a datagram to `to`. Success does not imply delivery.
    ///
    /// # Errors
    /// Returns `HostUnreachable` if no host has this address. Returns `InvalidInput` if `bytes` is longer than 65,507
    /// bytes, or if the socket is bound to the loopback address and `to` is another host.
    pub async fn send_to(&self, bytes: &[u8], to: impl ToSocketAddrs) -> io::Result<usize> {
        let to = to.to_socket_addr()?;
        let host = resolve_ip(&self.host, to.ip())?;
        if bytes.len() > MAX_PAYLOAD_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "message too long"));
        }
        if self.ip.is_loopback() && host != self.host.id() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("cannot reach {to} from {}", self.ip),
            ));
        }

        self.socket.send_to(bytes, (host, to.port()), uses_loopback(to.ip()));
        if self.socket.peer() == Some(to) {
            self.socket.expect_refusal((host, to.port()), uses_loopback(to.ip()));
        }

        Ok(bytes.len())
    }

    /// Sends a datagram to the connected peer.
    ///
    /// # Errors
    /// Returns `NotConnected` if [`UdpSocket::connect`] has not been called.
    pub async fn send(&self, bytes: &[u8]) -> io::Result<usize> {
        self.send_to(bytes, self.peer_addr()?).await
    }

    /// Receives a datagram and returns its length and sender. Bytes that do not fit in `buffer` are discarded. This
    /// method is cancel safe.
    ///
    /// # Errors
    /// Returns `ConnectionRefused` if the socket is connected and has sent a datagram to a closed port.
    pub async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let datagram = tokio::select! {
            biased;
            () = self.socket.refusal() => return Err(io::ErrorKind::ConnectionRefused.into()),
            datagram = self.socket.receive() => datagram,
        };
        let (host, port) = datagram.from;
        let from = SocketAddr::new(interface_address(host, datagram.is_loopback), port);

        let length = datagram.bytes.len().min(buffer.len());
        buffer[..length].copy_from_slice(&datagram.bytes[..length]);
        Ok((length, from))
    }

    /// Receives a datagram from the connected peer.
    ///
    /// # Errors
    /// Returns `ConnectionRefused` if the socket is connected and has sent a datagram to a closed port.
    pub async fn recv(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let (length, _) = self.recv_from(buffer).await?;
        Ok(length)
    }
}
