//! Simulated TCP listeners and streams.

use super::name_resolution::{ToSocketAddrs, resolve_ip};
use crate::host::ip_address::host_address;
use crate::host::stream::{Stream, StreamListener};
use crate::host::{host_task, lock};
use schism_trace::HostId;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The first ephemeral port.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// A simulated `tokio::net::TcpListener`.
pub struct TcpListener {
    listener: StreamListener,
    local_addr: SocketAddr,
}

impl TcpListener {
    /// Binds a listener to a port of the current host. Port 0 selects a free port. A listener on 127.0.0.1 is reachable
    /// only from this host.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is taken, and `AddrNotAvailable` if the address belongs to another host.
    pub async fn bind(addr: impl ToSocketAddrs) -> io::Result<TcpListener> {
        let (host, mut addr) = (host_task::current_host(), addr.to_socket_addr()?);
        if resolve_ip(&host, addr.ip())? != host.id() {
            let message = format!("{addr} is not an address of {}", host.name());
            return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, message));
        }
        let ports = if addr.port() == 0 { FIRST_EPHEMERAL_PORT..=u16::MAX } else { addr.port()..=addr.port() };
        let mut listener = Err(io::ErrorKind::AddrInUse.into());
        for port in ports {
            listener = host.listen_at(port, addr.ip().is_loopback());
            if listener.is_ok() {
                addr.set_port(port);
                break;
            }
        }
        Ok(TcpListener { listener: listener?, local_addr: addr })
    }

    /// Accepts the next connection and returns it with the peer's address.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let stream = self.listener.accept().await;
        let (local, peer) = (stream.local(), stream.peer());
        let stream = TcpStream::new(stream, (host_address(local), self.local_addr.port()).into(), peer, None);
        let peer = stream.ends.peer;
        Ok((stream, peer))
    }

    /// Returns the address that the listener is bound to.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local_addr)
    }
}

/// A simulated `tokio::net::TcpStream`.
pub struct TcpStream {
    ends: Arc<Connection>,
}

/// The connection state that the halves of a stream share.
struct Connection {
    stream: Mutex<Stream>,
    local: SocketAddr,
    peer: SocketAddr,
}

impl TcpStream {
    /// Creates a stream. `port` is the remote port on the connecting side, and `None` on the accepting side.
    ///
    /// The connecting side gets an ephemeral port that is derived from the connection ID. No port is reused until the
    /// run has exhausted the ephemeral range.
    fn new(stream: Stream, local_addr: SocketAddr, peer: HostId, port: Option<u16>) -> TcpStream {
        let ephemeral_port =
            FIRST_EPHEMERAL_PORT + (stream.connection_id().0 % u64::from(u16::MAX - FIRST_EPHEMERAL_PORT)) as u16;
        let (local, peer) = match port {
            Some(port) => ((local_addr.ip(), ephemeral_port).into(), (host_address(peer), port).into()),
            None => (local_addr, (host_address(peer), ephemeral_port).into()),
        };
        TcpStream { ends: Arc::new(Connection { stream: Mutex::new(stream), local, peer }) }
    }

    /// Opens a connection to a host. During a partition this blocks, as a real connection attempt does, so use a
    /// timeout.
    ///
    /// # Errors
    /// Returns the errors of [`connect`](crate::host::Host::connect) and [`ToSocketAddrs`].
    pub async fn connect(to: impl ToSocketAddrs) -> io::Result<TcpStream> {
        let (host, to) = (host_task::current_host(), to.to_socket_addr()?);
        let peer = resolve_ip(&host, to.ip())?;
        let stream = host.connect(host.sim_state().host_name(peer), to.port()).await?;
        Ok(TcpStream::new(stream, (host_address(host.id()), 0).into(), peer, Some(to.port())))
    }

    /// Returns the local address of the connection.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.ends.local)
    }

    /// Returns the remote address of the connection.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.ends.peer)
    }

    /// Does nothing, because every write is sent immediately.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    /// Splits the stream into borrowed read and write halves.
    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        (ReadHalf(&self.ends), WriteHalf(&self.ends))
    }

    /// Splits the stream into owned halves that can move to separate tasks. Dropping the write half shuts down the
    /// write direction.
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        (OwnedReadHalf(self.ends.clone()), OwnedWriteHalf(self.ends))
    }
}

/// The borrowed read half of a [`TcpStream`].
pub struct ReadHalf<'a>(&'a Connection);

/// The borrowed write half of a [`TcpStream`].
pub struct WriteHalf<'a>(&'a Connection);

/// The owned read half of a [`TcpStream`].
pub struct OwnedReadHalf(Arc<Connection>);

/// The owned write half of a [`TcpStream`]. Dropping it shuts down the write direction.
pub struct OwnedWriteHalf(Arc<Connection>);

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        lock(&self.0.stream).shutdown_write();
    }
}

/// Implements the I/O traits by forwarding to the shared connection.
macro_rules! forward {
    (read $($half:ty),*) => {$(
        impl AsyncRead for $half {
            fn poll_read(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut *lock(&self.ends().stream)).poll_read(context, buffer)
            }
        }
    )*};
    (write $($half:ty),*) => {$(
        impl AsyncWrite for $half {
            fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
                Pin::new(&mut *lock(&self.ends().stream)).poll_write(context, bytes)
            }

            fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut *lock(&self.ends().stream)).poll_flush(context)
            }

            fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut *lock(&self.ends().stream)).poll_shutdown(context)
            }
        }
    )*};
    (ends $($half:ty: $field:tt),*) => {$(
        impl $half {
            fn ends(&self) -> &Connection {
                &self.$field
            }
        }

        impl std::fmt::Debug for $half {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{} -> {}", self.ends().local, self.ends().peer)
            }
        }
    )*};
}

forward!(ends TcpStream: ends, ReadHalf<'_>: 0, WriteHalf<'_>: 0, OwnedReadHalf: 0, OwnedWriteHalf: 0);
forward!(read TcpStream, ReadHalf<'_>, OwnedReadHalf);
forward!(write TcpStream, WriteHalf<'_>, OwnedWriteHalf);
