//! The open files that the simulator implements.
//!
//! Each has a placeholder in the kernel, an unconnected Unix socket. The placeholder reserves the number of the
//! descriptor and holds its close-on-exec flag.

use super::channel::{Channel, READABLE, WRITABLE};
use super::clock::Timer;
use super::counter::Counter;
use super::epoll::{Epoll, Pollable};
use super::tcp::TcpSocket;
use super::udp::UdpSocket;
use crate::output::Output;
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::libc::{SO_LINGER, SOL_SOCKET};
use nix::poll::PollFlags;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Waker;

/// What a descriptor refers to, unless it is a file that the kernel handles alone.
#[derive(Clone)]
pub(super) enum Descriptor {
    Simulated(Rc<OpenFile>),
    /// A file of the kernel that is open for writing.
    Writable {
        /// The inode number, if the simulator must keep the time of the file.
        inode: Option<u64>,
        /// Whether each write is synced (`O_DSYNC`).
        is_synced: bool,
    },
    /// `/dev/urandom` or `/dev/random`.
    Random,
}

/// An open file description, which duplicated descriptors share.
pub(super) struct OpenFile {
    pub object: Object,
    pub is_nonblocking: Cell<bool>,
    /// The socket options that the program has set, by level and name.
    pub options: RefCell<BTreeMap<(i32, i32), Vec<u8>>>,
    /// The threads that wait for a TCP socket that neither listens nor connects yet.
    pub early_waiters: WaitQueue,
}

/// The kinds of simulated file.
pub(super) enum Object {
    Pipe(Channel),
    /// A Unix socket. Only those from `socketpair` are connected.
    Unix(Channel),
    Tcp(RefCell<TcpSocket>),
    Udp(RefCell<UdpSocket>),
    Epoll(Epoll),
    EventFd(Counter),
    TimerFd {
        clock_id: u64,
        expiries: Rc<Counter>,
        timer: RefCell<Option<Timer>>,
    },
    /// Standard output or error.
    Output(Rc<Output>),
}

impl Descriptor {
    pub(super) fn new(object: Object, is_nonblocking: bool) -> Descriptor {
        let (options, early_waiters) = Default::default();
        let file = OpenFile { object, is_nonblocking: Cell::new(is_nonblocking), options, early_waiters };
        Descriptor::Simulated(Rc::new(file))
    }
}

impl Object {
    /// Reads without blocking. A datagram is returned whole, with its sender.
    pub(super) fn read(&self, max_bytes: usize, peeks: bool) -> Result<(Vec<u8>, Option<SocketAddr>), Errno> {
        let bytes = match self {
            Object::Pipe(channel) | Object::Unix(channel) => channel.read(max_bytes, peeks),
            Object::Tcp(socket) => socket.borrow().connection()?.channel.read(max_bytes, peeks),
            Object::Udp(socket) => return socket.borrow_mut().receive(peeks).map(|(bytes, from)| (bytes, Some(from))),
            Object::EventFd(counter) => counter.read(max_bytes),
            Object::TimerFd { expiries, .. } => expiries.read(max_bytes),
            Object::Epoll(_) | Object::Output(_) => Err(Errno::EINVAL),
        };
        Ok((bytes?, None))
    }

    /// Writes without blocking, and returns the number of bytes written. Only datagrams use `to`.
    pub(super) fn write(&self, bytes: &[u8], to: Option<SocketAddr>) -> Result<usize, Errno> {
        match self {
            Object::Unix(Channel { writer: None, .. }) => Err(Errno::ECONNREFUSED),
            Object::Pipe(channel) | Object::Unix(channel) => channel.write(bytes),
            Object::Tcp(socket) => socket.borrow().connection()?.write(bytes),
            Object::Udp(socket) => socket.borrow_mut().send(bytes, to),
            Object::EventFd(counter) => {
                counter.add(u64::from_ne_bytes(bytes.try_into().map_err(|_| Errno::EINVAL)?));
                Ok(bytes.len())
            }
            Object::Output(output) => {
                output.write(bytes);
                Ok(bytes.len())
            }
            Object::Epoll(_) | Object::TimerFd { .. } => Err(Errno::EINVAL),
        }
    }

    /// Calls `f` with the channel of a pipe or a connected socket.
    pub(super) fn with_channel<T>(&self, f: impl FnOnce(&Channel) -> T) -> Result<T, Errno> {
        match self {
            Object::Pipe(channel) | Object::Unix(channel) => Ok(f(channel)),
            Object::Tcp(socket) => Ok(f(&socket.borrow().connection()?.channel)),
            _ => Err(Errno::ENOTCONN),
        }
    }

    pub(super) fn is_socket(&self) -> bool {
        matches!(self, Object::Unix(_) | Object::Tcp(_) | Object::Udp(_))
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        let linger = self.options.get_mut().get(&(SOL_SOCKET, SO_LINGER));
        let is_zero_linger = linger.is_some_and(|value| *value == [1, 0, 0, 0, 0, 0, 0, 0]);
        if let Object::Tcp(socket) = &self.object
            && let Ok(connection) = socket.borrow().connection()
            && (is_zero_linger || connection.channel.unread_bytes() > 0)
        {
            connection.reset_on_close();
        }
    }
}

impl Pollable for OpenFile {
    fn poll(&self, waker: &Waker) -> PollFlags {
        match &self.object {
            Object::Pipe(channel) | Object::Unix(channel) => channel.poll(waker),
            Object::Tcp(socket) => socket.borrow_mut().poll(waker, &self.early_waiters),
            Object::Udp(socket) => socket.borrow_mut().poll(waker),
            Object::Epoll(epoll) => epoll.poll(waker),
            Object::EventFd(counter) => counter.poll(waker),
            Object::TimerFd { expiries, .. } => expiries.poll(waker) & READABLE,
            Object::Output(_) => WRITABLE,
        }
    }
}
