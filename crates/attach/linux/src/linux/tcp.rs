//! A TCP socket of a process, on the simulated network.

use super::incoming::{Incoming, UNBOUND};
use super::readiness::{ShutDown, WRITABLE, socket_events, to_errno};
use crate::pipe::ReadMode;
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

// The kernel's numbers for the states of a socket.
pub(super) const ESTABLISHED: u8 = 1;
pub(super) const CLOSED: u8 = 7;
pub(super) const LISTENING: u8 = 10;

/// A TCP socket. The task that connects it also refers to it.
#[derive(Default)]
pub(super) struct TcpSocket {
    state: RefCell<State>,
    options: Cell<TcpOptions>,
    /// Whether a call of connect(2) has started an attempt, and no later one has reported its result.
    is_result_unreported: Cell<bool>,
    /// Notified when the state or the readiness of the stream changes.
    waiters: Arc<WaitQueue>,
}

enum State {
    New(net::TcpSocket),
    Listening(Listener),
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

/// A listening socket. Dropping it resets the connections that the program has not accepted.
struct Listener {
    socket: Rc<TcpListener>,
    incoming: Incoming<(TcpStream, SocketAddr)>,
}

impl Listener {
    fn new(socket: TcpListener) -> Listener {
        let socket = Rc::new(socket);
        let acceptor = socket.clone();
        let incoming = Incoming::new(move || {
            let acceptor = acceptor.clone();
            Box::pin(async move { acceptor.accept().await })
        });
        Listener { socket, incoming }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // The simulated socket resets the others.
        if let Some((stream, _)) = self.incoming.prefetched() {
            stream.with_stream(|stream| stream.configure(|options| options.resets_on_close = true));
        }
    }
}

/// An attempt to connect a socket. Dropping this cancels its task.
struct Attempt {
    task: AbortHandle,
    bound_address: Option<SocketAddr>,
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl TcpSocket {
    fn set_state(&self, state: State) {
        self.state.replace(state);
        self.apply_options();
        self.waiters.notify();
    }

    pub(super) fn options(&self) -> TcpOptions {
        self.options.get()
    }

    pub(super) fn set_options(&self, options: TcpOptions) {
        self.options.set(options);
        self.apply_options();
    }

    /// Passes the options on to the socket of the simulated network.
    fn apply_options(&self) {
        let replace = |options: &mut TcpOptions| *options = self.options.get();
        match &mut *self.state.borrow_mut() {
            State::New(socket) => socket.configure(replace),
            State::Listening(listener) => listener.socket.configure(replace),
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
            State::New(socket) => std::mem::take(socket).listen(backlog),
            State::Listening(listener) => {
                return listener
                    .socket
                    .set_backlog(backlog)
                    .map_err(|error| to_errno(error.kind()));
            }
            _ => return Err(Errno::EINVAL),
        };

        let listener = listener.map_err(|error| to_errno(error.kind()))?;
        self.set_state(State::Listening(Listener::new(listener)));
        Ok(())
    }

    pub(super) fn is_listening(&self) -> bool {
        matches!(*self.state.borrow(), State::Listening(..))
    }

    pub(super) fn kernel_state(&self) -> u8 {
        if self.peer_address().is_ok() {
            ESTABLISHED
        } else if self.is_listening() {
            LISTENING
        } else {
            CLOSED
        }
    }

    pub(super) fn accept(&self) -> Result<(Rc<TcpSocket>, SocketAddr), Errno> {
        let State::Listening(listener) = &mut *self.state.borrow_mut() else {
            return Err(Errno::EINVAL);
        };
        let (stream, peer) = listener.incoming.take().ok_or(Errno::EAGAIN)??;

        let accepted = TcpSocket {
            state: RefCell::new(State::Connected(stream)),
            options: self.options.clone(),
            ..TcpSocket::default()
        };
        Ok((Rc::new(accepted), peer))
    }

    /// Starts to connect, or reports the result of an earlier attempt. See connect(2).
    pub(super) fn connect(self: &Rc<Self>, host: &Host, peer: SocketAddr) -> Result<(), Errno> {
        let is_connected = matches!(*self.state.borrow(), State::Connected(_));
        if is_connected && self.is_result_unreported.take() {
            return Ok(());
        }
        let socket = self.take_unconnected_socket()?;
        self.is_result_unreported.set(true);

        let this = Rc::downgrade(self);
        let bound_address = socket.local_addr();
        let task = host.spawn(async move {
            let state = match socket.connect(peer).await {
                Ok(stream) => State::Connected(stream),
                Err(error) => State::Failed(Some(to_errno(error.kind()))),
            };
            if let Some(this) = this.upgrade() {
                this.set_state(state);
            }
        });

        self.set_state(State::Connecting(Attempt {
            task: task.abort_handle(),
            bound_address,
        }));
        Err(Errno::EINPROGRESS)
    }

    /// Takes the socket for a new connection attempt. In any other state, returns the error of connect(2).
    fn take_unconnected_socket(&self) -> Result<net::TcpSocket, Errno> {
        let mut state = self.state.borrow_mut();
        match &mut *state {
            State::New(socket) => Ok(std::mem::take(socket)),
            State::Failed(error) => {
                let error = error.unwrap_or(Errno::ECONNABORTED);
                drop(state);
                // Once the program has seen the failure, it can try again.
                self.set_state(State::default());
                Err(error)
            }
            State::Connecting(_) => Err(Errno::EALREADY),
            State::Connected(_) | State::Listening(..) => Err(Errno::EISCONN),
        }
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

    /// Returns `true` if the connection has failed, and all its data has been read.
    pub(super) fn would_read_fail(&self) -> bool {
        self.poll(Waker::noop()).contains(PollFlags::POLLERR) && self.with_stream(Stream::unread_bytes) == Ok(0)
    }

    pub(super) fn read(&self, max_bytes: usize, mode: ReadMode) -> Result<Vec<u8>, Errno> {
        // Even a call without a buffer waits for data.
        if max_bytes == 0 {
            return self.read(1, ReadMode::Peek).map(|_| Vec::new());
        }

        let peeks = mode == ReadMode::Peek;
        let mut bytes = Vec::new();
        let result = self.with_stream(|stream| stream.try_read(max_bytes, peeks, |piece| bytes.extend(piece)));
        match result {
            Ok(Ok(())) => Ok(bytes),
            Ok(Err(kind)) => Err(to_errno(kind)),
            Err(_) if matches!(*self.state.borrow(), State::Failed(None)) => Ok(bytes),
            Err(not_connected) => Err(self.take_error().unwrap_or(not_connected)),
        }
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        match self.with_stream(|stream| stream.try_write(bytes)) {
            Err(Errno::ENOTCONN) => Err(self.take_error().unwrap_or(Errno::EPIPE)),
            result => result?.map_err(to_errno),
        }
    }

    /// Ends one or both streams. See shutdown(2).
    pub(super) fn shutdown(&self, directions: ShutDown) -> Result<(), Errno> {
        if self.is_listening() && !directions.reads {
            return Ok(());
        }
        if matches!(*self.state.borrow(), State::Listening(..) | State::Connecting(_)) {
            self.set_state(State::default());
            return Ok(());
        }

        self.peer_address()?;
        self.with_stream(|stream| {
            if directions.reads {
                stream.shutdown_read();
            }
            if directions.writes {
                stream.shutdown_write();
            }
        })
    }

    pub(super) fn local_address(&self) -> SocketAddr {
        let address = match &*self.state.borrow() {
            State::New(socket) => socket.local_addr(),
            State::Listening(listener) => listener.socket.local_addr().ok(),
            State::Connecting(attempt) => attempt.bound_address,
            State::Connected(stream) => stream.local_addr().ok(),
            State::Failed(_) => None,
        };
        address.unwrap_or(UNBOUND)
    }

    pub(super) fn peer_address(&self) -> Result<SocketAddr, Errno> {
        match &*self.state.borrow() {
            State::Connected(stream) if !stream.with_stream(Stream::has_ended) => {
                stream.peer_addr().or(Err(Errno::ENOTCONN))
            }
            _ => Err(Errno::ENOTCONN),
        }
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        match &mut *self.state.borrow_mut() {
            State::New(_) => WRITABLE | PollFlags::POLLHUP,
            State::Listening(listener) => listener.incoming.poll(waker),
            State::Connecting(_) => PollFlags::empty(),
            State::Failed(error) => socket_events(Readiness {
                has_data: false,
                has_room: true,
                is_read_closed: true,
                is_write_closed: true,
                has_error: error.is_some(),
            }),
            State::Connected(stream) => {
                let wake_waiters = Waker::from(self.waiters.clone());
                socket_events(stream.with_stream(|stream| stream.poll_readiness(&wake_waiters)))
            }
        }
    }
}
