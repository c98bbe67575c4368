//! Simulated TCP listeners and streams.

use super::name_resolution::{ToSocketAddrs, resolve_ip, resolve_local, uses_loopback};
use crate::executor::host_task;
use crate::host::lock;
use crate::network::ip_address::interface_address;
use crate::network::stream::{Stream, StreamListener};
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

impl std::fmt::Debug for TcpListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TcpListener({})", self.local_addr)
    }
}

impl TcpListener {
    /// Binds a listener to a port of the current host. Port 0 selects a free port. A listener on 127.0.0.1 is reachable
    /// only from this host.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is taken, and `AddrNotAvailable` if the address belongs to another host.
    pub async fn bind(addr: impl ToSocketAddrs) -> io::Result<TcpListener> {
        let host = host_task::current_host();
        let mut addr = resolve_local(&host, addr)?;
        let ports = if addr.port() == 0 { FIRST_EPHEMERAL_PORT..=u16::MAX } else { addr.port()..=addr.port() };
        let mut listener = Err(io::ErrorKind::AddrInUse.into());
        for port in ports {
            listener = host.listen_at(addr.ip(), port, false);
            if listener.is_ok() {
                addr.set_port(port);
                break;
            }
        }
        Ok(TcpListener { listener: listener?, local_addr: addr })
    }

    /// Accepts the next connection and returns it with the peer's address. This method is cancel safe.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let stream = self.listener.accept().await;
        let peer_port = ephemeral_port(&stream);
        let stream = TcpStream::new(stream, self.local_addr.port(), peer_port);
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

/// Returns the port of the connecting side, which is derived from the connection ID. No port is reused until the run
/// has exhausted the ephemeral range.
fn ephemeral_port(stream: &Stream) -> u16 {
    FIRST_EPHEMERAL_PORT + (stream.connection_id().0 % u64::from(u16::MAX - FIRST_EPHEMERAL_PORT)) as u16
}

impl TcpStream {
    fn new(stream: Stream, local_port: u16, peer_port: u16) -> TcpStream {
        let local = (interface_address(stream.local(), stream.is_loopback()), local_port).into();
        let peer = (interface_address(stream.peer(), stream.is_loopback()), peer_port).into();
        TcpStream { ends: Arc::new(Connection { stream: Mutex::new(stream), local, peer }) }
    }

    /// Opens a connection to a host. During a partition this blocks, as a real connection attempt does, so use a
    /// timeout.
    ///
    /// # Errors
    /// Returns the errors of [`connect`](crate::host::Host::connect) and [`ToSocketAddrs`].
    pub async fn connect(to: impl ToSocketAddrs) -> io::Result<TcpStream> {
        let (host, to) = (host_task::current_host(), to.to_socket_addr()?);
        let stream = host.connect_to((resolve_ip(&host, to.ip())?, to.port()), uses_loopback(to.ip())).await?;
        let local_port = ephemeral_port(&stream);
        Ok(TcpStream::new(stream, local_port, to.port()))
    }

    /// Does nothing, because every write is sent immediately.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    /// Makes closing the stream reset the connection.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn set_zero_linger(&self) -> io::Result<()> {
        lock(&self.ends.stream).resets_on_close = true;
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

            /// Returns the local address of the connection.
            ///
            /// # Errors
            /// Never fails. The `Result` matches tokio's signature.
            pub fn local_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.ends().local)
            }

            /// Returns the remote address of the connection.
            ///
            /// # Errors
            /// Never fails. The `Result` matches tokio's signature.
            pub fn peer_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.ends().peer)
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
