//! A TCP socket of a process. A task carries its bytes over a stream of the simulated network.

use super::channel::{Channel, WRITABLE};
use super::incoming::{Incoming, UNBOUND, complete};
use crate::pipe::{PipeReader, PipeWriter};
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::poll::PollFlags;
use schism_sim::host::Host;
use schism_sim::net::{TcpListener, TcpStream};
use std::cell::Cell;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Waker;
use tokio::io::{AsyncWriteExt, copy};

/// The states of a TCP socket.
#[derive(Default)]
pub(super) enum TcpSocket {
    #[default]
    New,
    /// The listener reserves the port.
    Bound(Rc<TcpListener>),
    Listening(SocketAddr, Incoming<(TcpStream, SocketAddr)>),
    /// A connection that is being established, is open or has failed.
    Connected(Connection),
}

/// The process's end of a connection.
pub(super) struct Connection {
    pub channel: Channel,
    shared: Rc<SharedState>,
}

/// The state that a connection shares with its task.
#[derive(Default)]
struct SharedState {
    /// The local and the remote address, once the handshake has completed.
    addresses: Cell<Option<(SocketAddr, SocketAddr)>>,
    resets_on_close: Cell<bool>,
}

impl TcpSocket {
    pub(super) fn bind(&mut self, address: SocketAddr) -> Result<(), Errno> {
        let TcpSocket::New = self else { return Err(Errno::EINVAL) };
        *self = TcpSocket::Bound(Rc::new(complete(TcpListener::bind(address))?));
        Ok(())
    }

    pub(super) fn listen(&mut self) -> Result<(), Errno> {
        match self {
            TcpSocket::New => self.bind(UNBOUND).and_then(|()| self.listen()),
            TcpSocket::Bound(listener) => {
                let listener = listener.clone();
                let incoming = Incoming::new(move || {
                    let listener = listener.clone();
                    Box::pin(async move { listener.accept().await })
                });
                *self = TcpSocket::Listening(self.local_address(), incoming);
                Ok(())
            }
            TcpSocket::Listening(..) => Ok(()),
            TcpSocket::Connected(_) => Err(Errno::EINVAL),
        }
    }

    pub(super) fn is_listening(&self) -> bool {
        matches!(self, TcpSocket::Listening(..))
    }

    pub(super) fn accept(&mut self, host: &Host) -> Result<(TcpSocket, SocketAddr), Errno> {
        let TcpSocket::Listening(_, incoming) = self else { return Err(Errno::EINVAL) };
        let (stream, peer) = incoming.take().ok_or(Errno::EAGAIN)?;
        let (connection, carrier) = Connection::new();
        carrier.establish(&stream);
        host.spawn(carrier.carry(stream));
        Ok((TcpSocket::Connected(connection), peer))
    }

    /// Starts to connect, or reports the result of an earlier attempt. See connect(2).
    pub(super) fn connect(&mut self, host: &Host, peer: SocketAddr) -> Result<(), Errno> {
        match self {
            TcpSocket::New | TcpSocket::Bound(_) => {
                let (connection, carrier) = Connection::new();
                host.spawn(carrier.connect(peer));
                *self = TcpSocket::Connected(connection);
                Err(Errno::EINPROGRESS)
            }
            TcpSocket::Connected(connection) if connection.is_connecting() => Err(Errno::EALREADY),
            TcpSocket::Connected(connection) if connection.shared.addresses.get().is_none() => {
                Err(connection.channel.take_error().unwrap_or(Errno::ECONNABORTED))
            }
            TcpSocket::Connected(_) | TcpSocket::Listening(..) => Err(Errno::EISCONN),
        }
    }

    pub(super) fn connection(&self) -> Result<&Connection, Errno> {
        if let TcpSocket::Connected(connection) = self { Ok(connection) } else { Err(Errno::ENOTCONN) }
    }

    pub(super) fn local_address(&self) -> SocketAddr {
        match self {
            TcpSocket::New => UNBOUND,
            TcpSocket::Bound(listener) => listener.local_addr().unwrap_or(UNBOUND),
            TcpSocket::Listening(address, _) => *address,
            TcpSocket::Connected(connection) => connection.shared.addresses.get().map_or(UNBOUND, |(local, _)| local),
        }
    }

    pub(super) fn peer_address(&self) -> Result<SocketAddr, Errno> {
        Ok(self.connection()?.shared.addresses.get().ok_or(Errno::ENOTCONN)?.1)
    }

    /// Returns the current events, and wakes `waker` when they may have changed. The caller notifies `early_waiters`
    /// when the socket starts to listen or to connect.
    pub(super) fn poll(&mut self, waker: &Waker, early_waiters: &WaitQueue) -> PollFlags {
        match self {
            TcpSocket::New | TcpSocket::Bound(_) => {
                early_waiters.register(waker);
                WRITABLE | PollFlags::POLLHUP
            }
            TcpSocket::Listening(_, incoming) => incoming.poll(waker),
            TcpSocket::Connected(connection) => {
                let events = connection.channel.poll(waker);
                if connection.is_connecting() { PollFlags::empty() } else { events }
            }
        }
    }
}

impl Connection {
    fn new() -> (Connection, Carrier) {
        let ((channel, outgoing, incoming), shared) = (Channel::duplex(), Rc::<SharedState>::default());
        (Connection { channel, shared: shared.clone() }, Carrier { outgoing, incoming, shared })
    }

    fn is_connecting(&self) -> bool {
        let has_task = self.channel.writer.as_ref().is_some_and(|writer| !writer.0.is_read_closed.get());
        has_task && self.shared.addresses.get().is_none()
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        if self.is_connecting() {
            return Err(Errno::EAGAIN);
        }
        self.channel.take_error().map_or_else(|| self.channel.write(bytes), Err)
    }

    /// Makes closing the socket reset the connection.
    pub(super) fn reset_on_close(&self) {
        self.shared.resets_on_close.set(true);
    }
}

/// The network's end of a connection.
struct Carrier {
    outgoing: PipeReader,
    incoming: PipeWriter,
    shared: Rc<SharedState>,
}

impl Carrier {
    async fn connect(self, peer: SocketAddr) {
        let result = tokio::select! {
            biased;
            () = self.incoming.0.read_closed() => return,
            result = TcpStream::connect(peer) => result,
        };
        match result {
            Ok(stream) => {
                self.establish(&stream);
                self.carry(stream).await;
            }
            Err(error) => self.incoming.0.error.set(Some(error.kind())),
        }
    }

    fn establish(&self, stream: &TcpStream) {
        self.shared.addresses.set(stream.local_addr().ok().zip(stream.peer_addr().ok()));
        self.outgoing.0.writers.notify();
    }

    /// Copies bytes in both directions. Like a kernel, this sends the remaining bytes after the socket is closed.
    async fn carry(self, mut stream: TcpStream) {
        let (Carrier { mut outgoing, mut incoming, shared }, (mut reader, mut writer)) = (self, stream.split());
        let (received, resets_on_close) = (incoming.0.clone(), &shared.resets_on_close);
        let received = &received;
        let send = async move {
            let is_sent = copy(&mut outgoing, &mut writer).await.is_ok();
            if is_sent && !(resets_on_close.get() && received.is_read_closed.get()) {
                // Shutting down a simulated stream cannot fail.
                let _ = writer.shutdown().await;
            }
            Ok(())
        };
        let receive = async move {
            let result = tokio::select! {
                biased;
                () = received.read_closed() => Ok(0),
                result = copy(&mut reader, &mut incoming) => result,
            };
            if result.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset) {
                received.error.set(Some(ErrorKind::ConnectionReset));
                return Err(());
            }
            drop(incoming);
            received.read_closed().await;
            if resets_on_close.get() { Err(()) } else { Ok(()) }
        };
        // A reset by either end discards the bytes that the peer has no room for.
        if tokio::try_join!(biased; send, receive).is_err() {
            // This cannot fail either.
            let _ = stream.set_zero_linger();
        }
    }
}
