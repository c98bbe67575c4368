//! TCP: a listener, a connection, and its halves.

use super::address::{ToSocketAddrs, host_of};
use crate::host::address::address;
use crate::host::stream::{Listener, Stream};
use crate::host::{lock, task};
use schism_trace::HostId;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The first port that is given to a socket which asks for any free one.
const EPHEMERAL: u16 = 32_768;

/// As `tokio::net::TcpListener`.
pub struct TcpListener {
    listener: Listener,
    at: SocketAddr,
}

impl TcpListener {
    /// Listens at a port of this host; port 0: at a free one. At 127.0.0.1 only this host reaches it.
    ///
    /// # Errors
    /// `AddrInUse` when something listens there already, `AddrNotAvailable` at the address of another host.
    pub async fn bind(at: impl ToSocketAddrs) -> io::Result<TcpListener> {
        let (host, mut at) = (task::current(), at.to_socket_addr()?);
        if host_of(&host, at.ip())? != host.id() {
            let why = format!("{at} is not an address of {}", host.name());
            return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, why));
        }
        let ports = if at.port() == 0 { EPHEMERAL..=u16::MAX } else { at.port()..=at.port() };
        let mut listener = Err(io::ErrorKind::AddrInUse.into());
        for port in ports {
            listener = host.listen_at(port, at.ip().is_loopback());
            if listener.is_ok() {
                at.set_port(port);
                break;
            }
        }
        Ok(TcpListener { listener: listener?, at })
    }

    /// The next connection, and who made it.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let stream = self.listener.accept().await;
        let (local, peer) = (stream.local(), stream.peer());
        let stream = TcpStream::new(stream, (address(local), self.at.port()).into(), peer, None);
        let peer = stream.ends.peer;
        Ok((stream, peer))
    }

    /// Where it listens.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.at)
    }
}

/// As `tokio::net::TcpStream`.
pub struct TcpStream {
    ends: Arc<Ends>,
}

/// A connection, which its halves share.
struct Ends {
    stream: Mutex<Stream>,
    local: SocketAddr,
    peer: SocketAddr,
}

impl TcpStream {
    /// The caller's end has a port that no other connection of the run has, as far as there are enough.
    fn new(stream: Stream, own: SocketAddr, peer: HostId, port: Option<u16>) -> TcpStream {
        let callers = EPHEMERAL + (stream.flow().0 % u64::from(u16::MAX - EPHEMERAL)) as u16;
        let (local, peer) = match port {
            Some(port) => ((own.ip(), callers).into(), (address(peer), port).into()),
            None => (own, (address(peer), callers).into()),
        };
        TcpStream { ends: Arc::new(Ends { stream: Mutex::new(stream), local, peer }) }
    }

    /// Connects to a port of a host. During a cut this hangs, as a real connection does: bound it with a time-out.
    ///
    /// # Errors
    /// As [`connect`](crate::host::Host::connect), and those of [`ToSocketAddrs`].
    pub async fn connect(to: impl ToSocketAddrs) -> io::Result<TcpStream> {
        let (host, to) = (task::current(), to.to_socket_addr()?);
        let peer = host_of(&host, to.ip())?;
        let stream = host.connect(host.fabric().name(peer), to.port()).await?;
        Ok(TcpStream::new(stream, (address(host.id()), 0).into(), peer, Some(to.port())))
    }

    /// The address of this end.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.ends.local)
    }

    /// The address of the other end.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.ends.peer)
    }

    /// Does nothing: every write is sent at once.
    ///
    /// # Errors
    /// None; tokio's has some.
    pub fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    /// Two halves that borrow it.
    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        (ReadHalf(&self.ends), WriteHalf(&self.ends))
    }

    /// Two halves, for two tasks. Dropping the second one ends what it writes.
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        (OwnedReadHalf(self.ends.clone()), OwnedWriteHalf(self.ends))
    }
}

/// Reads a [`TcpStream`] that is borrowed.
pub struct ReadHalf<'a>(&'a Ends);

/// Writes to a [`TcpStream`] that is borrowed.
pub struct WriteHalf<'a>(&'a Ends);

/// Reads a connection.
pub struct OwnedReadHalf(Arc<Ends>);

/// Writes to a connection, and ends that direction when it is dropped.
pub struct OwnedWriteHalf(Arc<Ends>);

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        lock(&self.0.stream).shut();
    }
}

/// Reads and writes go to the connection that the halves share.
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
            fn ends(&self) -> &Ends {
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
