//! Simulated TCP listeners and streams.

use super::name_resolution::{ToSocketAddrs, resolve_ip, resolve_local, uses_loopback};
use crate::host::current_host;
use crate::mutex::lock;
use crate::network::ip_address::interface_address;
use crate::network::stream::{Stream, TcpOptions};
use crate::network::stream_listener::{ConnectionAttempt, DEFAULT_BACKLOG, StreamListener};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The largest backlog (`net.core.somaxconn`).
const MAX_BACKLOG: u32 = 4096;

/// A simulated `tokio::net::TcpSocket`: a socket that neither listens nor is connected yet.
#[derive(Default)]
pub struct TcpSocket {
    options: TcpOptions,
    bound: Option<TcpListener>,
}

impl TcpSocket {
    /// Changes the socket options.
    pub fn configure(&mut self, change: impl FnOnce(&mut TcpOptions)) {
        change(&mut self.options);
        if let Some(bound) = &self.bound {
            bound.configure(|options| *options = self.options);
        }
    }

    /// Binds the socket to an address of the current host. Port 0 selects a free port.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is taken, `AddrNotAvailable` if the address belongs to another host, and
    /// `InvalidInput` if the socket is already bound.
    pub fn bind(&mut self, addr: impl ToSocketAddrs) -> io::Result<()> {
        if self.bound.is_some() {
            return Err(io::ErrorKind::InvalidInput.into());
        }

        let host = current_host();
        let addr = resolve_local(&host, addr)?;
        let listener = host
            .network()
            .bind_port(host.id(), addr.ip(), addr.port(), self.options)?;

        self.bound = Some(TcpListener {
            local_addr: (addr.ip(), listener.port()).into(),
            listener,
        });
        Ok(())
    }

    /// Returns the address that the socket is bound to, if any.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.bound.as_ref().map(|bound| bound.local_addr)
    }

    /// Starts to listen, on a free port unless the socket is bound. As on Linux, `backlog + 1` connections can wait.
    ///
    /// # Errors
    /// Returns `AddrInUse` if another socket listens on the address.
    pub fn listen(mut self, backlog: u32) -> io::Result<TcpListener> {
        let Some(bound) = self.bound else {
            self.bind((Ipv4Addr::UNSPECIFIED, 0))?;
            return self.listen(backlog);
        };

        bound.set_backlog(backlog)?;
        Ok(bound)
    }

    /// Opens a connection to a host. See [`TcpStream::connect`].
    ///
    /// # Errors
    /// Returns the errors of [`connect`](crate::host::Host::connect) and [`ToSocketAddrs`].
    pub async fn connect(self, to: impl ToSocketAddrs) -> io::Result<TcpStream> {
        let host = current_host();
        let to = to.to_socket_addr()?;
        let attempt = ConnectionAttempt {
            to: (resolve_ip(&host, to.ip())?, to.port()),
            is_loopback: uses_loopback(to.ip()),
            local_port: self.local_addr().map(|addr| addr.port()),
            options: self.options,
        };

        let stream = host.network().connect_stream(host.id(), attempt).await?;
        Ok(TcpStream::new(stream))
    }
}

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
        let mut socket = TcpSocket::default();
        socket.configure(|options| options.reuses_address = true);
        socket.bind(addr)?;
        socket.listen(DEFAULT_BACKLOG as u32 - 1)
    }

    /// Changes the socket options, which later connections inherit.
    pub fn configure(&self, change: impl FnOnce(&mut TcpOptions)) {
        self.listener.configure(change);
    }

    /// Changes the backlog. See [`TcpSocket::listen`].
    ///
    /// # Errors
    /// Returns `AddrInUse` if another socket listens on the address.
    pub fn set_backlog(&self, backlog: u32) -> io::Result<()> {
        self.listener.listen(backlog.min(MAX_BACKLOG) as usize + 1)
    }

    /// Accepts the next connection and returns it with the peer's address. This method is cancel safe.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let stream = TcpStream::new(self.listener.accept().await);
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
    fn new(stream: Stream) -> TcpStream {
        let is_loopback = stream.is_loopback();
        let local = SocketAddr::new(interface_address(stream.local(), is_loopback), stream.local_port());
        let peer = SocketAddr::new(interface_address(stream.peer(), is_loopback), stream.peer_port());

        TcpStream {
            ends: Arc::new(Connection {
                stream: Mutex::new(stream),
                local,
                peer,
            }),
        }
    }

    /// Opens a connection to a host. During a partition this blocks, as a real connection attempt does, so use a
    /// timeout.
    ///
    /// # Errors
    /// Returns the errors of [`connect`](crate::host::Host::connect) and [`ToSocketAddrs`].
    pub async fn connect(to: impl ToSocketAddrs) -> io::Result<TcpStream> {
        TcpSocket::default().connect(to).await
    }

    /// Calls `f` with the underlying stream, for example to [set socket options](Stream::configure).
    #[doc(hidden)]
    pub fn with_stream<T>(&self, f: impl FnOnce(&Stream) -> T) -> T {
        f(&lock(&self.ends.stream))
    }

    /// Sets whether a small write is sent even if an earlier one is unacknowledged.
    ///
    /// # Errors
    /// Never fails. The `Result` matches tokio's signature.
    pub fn set_nodelay(&self, is_nodelay: bool) -> io::Result<()> {
        self.with_stream(|stream| stream.configure(|options| options.is_nodelay = is_nodelay));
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
