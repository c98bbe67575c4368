//! A TCP socket of a process, on the simulated network.

use super::incoming::{Incoming, UNBOUND};
use super::readiness::{WRITABLE, socket_events, to_errno};
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::poll::PollFlags;
use schism_sim::host::Host;
use schism_sim::net::{self, TcpListener, TcpOptions, TcpStream};
use schism_sim::network::stream::{Readiness, Stream};
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use tokio::task::AbortHandle;

/// A TCP socket. The task that connects it also refers to it.
#[derive(Default)]
pub(super) struct TcpSocket {
    state: RefCell<State>,
    options: Cell<TcpOptions>,
    /// Notified when the state or the readiness of the stream changes.
    waiters: Arc<WaitQueue>,
}

enum State {
    New(net::TcpSocket),
    Listening(Rc<TcpListener>, Incoming<(TcpStream, SocketAddr)>),
    Connecting(Attempt),
    /// The attempt to connect has failed, with this error until the program has seen it.
    Failed(Option<Errno>),
    Connected(TcpStream),
}

impl Default for State {
    fn default() -> State {
        State::New(net::TcpSocket::default())
    }
}

/// The task that connects a socket, and the address that the socket was bound to. Dropping this cancels the task.
struct Attempt(AbortHandle, Option<SocketAddr>);

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl TcpSocket {
    fn set_state(&self, state: State) {
        self.state.replace(state);
        self.configure(|_| ());
        self.waiters.notify();
    }

    pub(super) fn options(&self) -> TcpOptions {
        self.options.get()
    }

    pub(super) fn configure(&self, change: impl FnOnce(&mut TcpOptions)) {
        let mut changed = self.options.get();
        change(&mut changed);
        self.options.set(changed);
        let replace = |options: &mut TcpOptions| *options = changed;
        match &mut *self.state.borrow_mut() {
            State::New(socket) => socket.configure(replace),
            State::Listening(listener, _) => listener.configure(replace),
            State::Connected(stream) => stream.with_stream(|stream| stream.configure(replace)),
            State::Connecting(_) | State::Failed(_) => {}
        }
    }

    pub(super) fn bind(&self, address: SocketAddr) -> Result<(), Errno> {
        let State::New(socket) = &mut *self.state.borrow_mut() else {
            return Err(Errno::EINVAL);
        };
        socket.bind(address).map_err(|error| to_errno(error.kind()))
    }

    pub(super) fn listen(&self, backlog: u32) -> Result<(), Errno> {
        let listener = match &mut *self.state.borrow_mut() {
            State::New(socket) => Rc::new(
                std::mem::take(socket)
                    .listen(backlog)
                    .map_err(|error| to_errno(error.kind()))?,
            ),
            State::Listening(listener, _) => {
                return listener.set_backlog(backlog).map_err(|error| to_errno(error.kind()));
            }
            _ => return Err(Errno::EINVAL),
        };
        let acceptor = listener.clone();
        let incoming = Incoming::new(move || {
            let acceptor = acceptor.clone();
            Box::pin(async move { acceptor.accept().await })
        });
        self.set_state(State::Listening(listener, incoming));
        Ok(())
    }

    pub(super) fn is_listening(&self) -> bool {
        matches!(*self.state.borrow(), State::Listening(..))
    }

    pub(super) fn accept(&self) -> Result<(Rc<TcpSocket>, SocketAddr), Errno> {
        let State::Listening(_, incoming) = &mut *self.state.borrow_mut() else {
            return Err(Errno::EINVAL);
        };
        let (stream, peer) = incoming.take().ok_or(Errno::EAGAIN)??;
        let (state, options) = (State::Connected(stream).into(), self.options.clone());
        Ok((
            Rc::new(TcpSocket {
                state,
                options,
                waiters: Arc::default(),
            }),
            peer,
        ))
    }

    /// Starts to connect, or reports the result of an earlier attempt. See connect(2).
    pub(super) fn connect(self: &Rc<Self>, host: &Host, peer: SocketAddr) -> Result<(), Errno> {
        let socket = match &mut *self.state.borrow_mut() {
            State::New(socket) => Ok(std::mem::take(socket)),
            State::Failed(error) => Err(error.unwrap_or(Errno::ECONNABORTED)),
            State::Connecting(_) => return Err(Errno::EALREADY),
            State::Connected(_) | State::Listening(..) => return Err(Errno::EISCONN),
        };
        let socket = socket.inspect_err(|_| self.set_state(State::default()))?;
        let (this, bound) = (Rc::downgrade(self), socket.local_addr());
        let task = host.spawn(async move {
            let result = socket.connect(peer).await;
            let state = result.map_or_else(|error| State::Failed(Some(to_errno(error.kind()))), State::Connected);
            if let Some(this) = this.upgrade() {
                this.set_state(state);
            }
        });
        self.set_state(State::Connecting(Attempt(task.abort_handle(), bound)));
        Err(Errno::EINPROGRESS)
    }

    /// Calls `f` with the stream of a connected socket.
    pub(super) fn with_stream<T>(&self, f: impl FnOnce(&Stream) -> T) -> Result<T, Errno> {
        match &mut *self.state.borrow_mut() {
            State::Connected(stream) => Ok(stream.with_stream(f)),
            State::Connecting(_) => Err(Errno::EAGAIN),
            _ => Err(Errno::ENOTCONN),
        }
    }

    pub(super) fn take_error(&self) -> Option<Errno> {
        match &mut *self.state.borrow_mut() {
            State::Connected(stream) => stream.with_stream(Stream::take_error).map(to_errno),
            State::Failed(error) => error.take(),
            _ => None,
        }
    }

    pub(super) fn read(&self, max_bytes: usize, peeks: bool) -> Result<Vec<u8>, Errno> {
        let mut bytes = Vec::new();
        let result = self.with_stream(|stream| stream.try_read(max_bytes, peeks, |piece| bytes.extend(piece)));
        result
            .map_err(|error| self.take_error().unwrap_or(error))?
            .map(|()| bytes)
            .map_err(to_errno)
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        match self.with_stream(|stream| stream.try_write(bytes)) {
            Err(Errno::ENOTCONN) => Err(self.take_error().unwrap_or(Errno::EPIPE)),
            result => result?.map_err(to_errno),
        }
    }

    /// Ends the streams that `how` selects. See shutdown(2).
    pub(super) fn shutdown(&self, how: i32) -> Result<(), Errno> {
        if matches!(*self.state.borrow(), State::Listening(..) | State::Connecting(_)) {
            self.set_state(State::default());
            return Ok(());
        }
        self.with_stream(|stream| {
            if how != nix::libc::SHUT_WR {
                stream.shutdown_read();
            }
            if how != nix::libc::SHUT_RD {
                stream.shutdown_write();
            }
        })
    }

    pub(super) fn local_address(&self) -> SocketAddr {
        let address = match &*self.state.borrow() {
            State::New(socket) => socket.local_addr(),
            State::Listening(listener, _) => listener.local_addr().ok(),
            State::Connecting(Attempt(_, bound)) => *bound,
            State::Connected(stream) => stream.local_addr().ok(),
            State::Failed(_) => None,
        };
        address.unwrap_or(UNBOUND)
    }

    pub(super) fn peer_address(&self) -> Result<SocketAddr, Errno> {
        let State::Connected(stream) = &*self.state.borrow() else {
            return Err(Errno::ENOTCONN);
        };
        stream.peer_addr().map_err(|_| Errno::ENOTCONN)
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        match &mut *self.state.borrow_mut() {
            State::New(_) => WRITABLE | PollFlags::POLLHUP,
            State::Listening(_, incoming) => incoming.poll(waker),
            State::Connecting(_) => PollFlags::empty(),
            State::Failed(error) => {
                let has_error = error.is_some();
                socket_events(Readiness {
                    has_data: false,
                    has_room: true,
                    is_read_closed: true,
                    is_write_closed: true,
                    has_error,
                })
            }
            State::Connected(stream) => {
                socket_events(stream.with_stream(|stream| stream.poll_readiness(&self.waiters.clone().into())))
            }
        }
    }
}
