//! The open files that the simulator implements.
//!
//! Each has a placeholder in the kernel: a file of the same kind or, for any socket, a Unix socket. The placeholder
//! reserves the number of the descriptor and holds its close-on-exec flag. The kernel also checks the arguments that
//! create it, and responds to the calls that the simulator leaves alone.

use super::clock::Timer;
use super::counter::Counter;
use super::epoll::{Epoll, Pollable};
use super::inotify::Inotify;
use super::readiness::{READABLE, WRITABLE, poll_reader, poll_writer, to_errno};
use super::signals::SignalFd;
use super::socket_address::{self, Family};
use super::socket_options::OptionKey;
use super::tcp::TcpSocket;
use super::udp::UdpSocket;
use super::unix::{self, Ancillary, UnixSocket};
use crate::output::Output;
use crate::pipe::{PipeReader, PipeWriter, ReadMode};
use nix::errno::Errno;
use nix::libc::{self, O_APPEND, O_NONBLOCK, SOCK_STREAM};
use nix::poll::PollFlags;
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Waker;

/// The flags that `F_SETFL` changes.
const STATUS_FLAGS: i32 = O_NONBLOCK | O_APPEND;

/// What a descriptor refers to, unless it is a file that the kernel handles alone.
#[derive(Clone)]
pub(super) enum Descriptor {
    Simulated(Rc<OpenFile>),
    /// A file of the kernel that is open for writing.
    Writable {
        /// The inode number, if the simulator must keep the time of the file.
        inode: Option<u64>,
        /// The flags of open(2).
        flags: i32,
    },
    /// One of the machine's read-only files or directories.
    MachineFile,
    /// `/dev/urandom` or `/dev/random`.
    Random,
}

/// A descriptor in a message of a Unix socket: the kernel's file, and what the simulator knows of it.
pub(super) type PassedFile = (Rc<File>, Option<Descriptor>);
pub(super) type Message = unix::Message<PassedFile>;

/// The direction of a transfer.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    Read,
    Write,
}

impl Direction {
    /// Fails unless the access mode in these flags of open(2) permits this direction.
    pub(super) fn check_access_mode(self, flags: i32) -> Result<(), Errno> {
        match (self, flags & libc::O_ACCMODE) {
            (Direction::Read, libc::O_WRONLY) | (Direction::Write, libc::O_RDONLY) => Err(Errno::EBADF),
            _ => Ok(()),
        }
    }
}

/// An open file description, which duplicated descriptors share.
pub(super) struct OpenFile {
    pub object: Object,
    /// The inode number, which is unique among the simulated files of the host.
    pub inode: u64,
    /// The address family, if this is a TCP or UDP socket.
    pub family: Cell<Family>,
    /// The address that the socket is bound to, if no peer can reach it: `[::]` with `IPV6_V6ONLY`, or an address that
    /// the host lacks. On the simulated network, the socket has an ephemeral port of the loopback interface instead.
    pub unreachable_address: Cell<Option<SocketAddr>>,
    /// The flags of open(2) that are among [`STATUS_FLAGS`].
    status_flags: Cell<i32>,
    /// The socket options that the program has set.
    pub options: RefCell<BTreeMap<OptionKey, Vec<u8>>>,
}

impl OpenFile {
    /// Opens `object` with the flags of open(2).
    pub(super) fn new(object: Object, inode: u64, flags: i32) -> OpenFile {
        OpenFile {
            object,
            inode,
            family: Cell::default(),
            unreachable_address: Cell::default(),
            status_flags: Cell::new(flags & STATUS_FLAGS),
            options: RefCell::default(),
        }
    }

    /// Returns the access mode and the status flags (`F_GETFL`).
    pub(super) fn flags(&self) -> i32 {
        let access = match self.object {
            Object::PipeReader(_) | Object::Inotify(_) => libc::O_RDONLY,
            Object::PipeWriter(_) | Object::Output(_) => libc::O_WRONLY,
            _ => libc::O_RDWR,
        };
        access | self.status_flags.get()
    }

    /// Fails if the access mode or the kind of the file rules out transfers in `direction`.
    pub(super) fn check_direction(&self, direction: Direction) -> Result<(), Errno> {
        direction.check_access_mode(self.flags())?;
        match (direction, &self.object) {
            (_, Object::Epoll(_)) | (Direction::Write, Object::SignalFd(_) | Object::TimerFd { .. }) => {
                Err(Errno::EINVAL)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn set_flags(&self, flags: i32) {
        self.status_flags.set(flags & STATUS_FLAGS);
    }

    pub(super) fn is_nonblocking(&self) -> bool {
        self.status_flags.get() & O_NONBLOCK != 0
    }

    /// Returns the target of the file's link in `/proc/PID/fd`.
    pub(super) fn link_target(&self) -> String {
        match self.object {
            Object::Unix(_) | Object::Netlink(_) | Object::Tcp(_) | Object::Udp(_) => {
                format!("socket:[{}]", self.inode)
            }
            Object::PipeReader(_) | Object::PipeWriter(_) | Object::Output(_) => format!("pipe:[{}]", self.inode),
            Object::Epoll(_) => "anon_inode:[eventpoll]".into(),
            Object::EventFd(_) => "anon_inode:[eventfd]".into(),
            Object::Inotify(_) => "anon_inode:inotify".into(),
            Object::SignalFd(_) => "anon_inode:[signalfd]".into(),
            Object::TimerFd { .. } => "anon_inode:[timerfd]".into(),
        }
    }

    /// Returns the address of a TCP or UDP socket, as the program sees it.
    pub(super) fn local_address(&self) -> Result<SocketAddr, Errno> {
        if let Some(address) = self.unreachable_address.get() {
            return Ok(address);
        }

        let address = match &self.object {
            Object::Tcp(socket) => socket.local_address(),
            Object::Udp(socket) => socket.borrow().local_address(),
            _ => return Err(Errno::ENOTSOCK),
        };

        let family = self.family.get();
        let is_connected = self.peer_address().is_ok();
        Ok(if is_connected {
            family.endpoint(address)
        } else {
            family.binding(address)
        })
    }

    /// Returns the address to which a TCP or UDP socket is connected, as the program sees it.
    pub(super) fn peer_address(&self) -> Result<SocketAddr, Errno> {
        let address = match &self.object {
            Object::Tcp(socket) => socket.peer_address()?,
            Object::Udp(socket) => socket.borrow().peer_address()?,
            _ => return Err(Errno::ENOTCONN),
        };
        Ok(self.family.get().endpoint(address))
    }

    /// Returns `true` if the program has set a socket option to a value other than 0.
    pub(super) fn is_enabled(&self, key: OptionKey) -> bool {
        self.option(key)
            .is_some_and(|value| value.iter().any(|byte| *byte != 0))
    }

    /// Returns the value to which the program has set a socket option.
    pub(super) fn option(&self, key: OptionKey) -> Option<Ref<'_, Vec<u8>>> {
        Ref::filter_map(self.options.borrow(), |options| options.get(&key)).ok()
    }
}

/// The kinds of simulated file.
pub(super) enum Object {
    PipeReader(PipeReader),
    PipeWriter(PipeWriter),
    Unix(UnixSocket<PassedFile>),
    /// A routing socket, which holds the responses to its requests.
    Netlink(UnixSocket<PassedFile>),
    Tcp(Rc<TcpSocket>),
    Udp(RefCell<UdpSocket>),
    Epoll(Epoll),
    EventFd(Counter),
    Inotify(Rc<Inotify>),
    /// Its placeholder is a real one, from which the signals are read.
    SignalFd(SignalFd),
    TimerFd {
        clock_id: i32,
        expiries: Rc<Counter>,
        timer: RefCell<Option<Timer>>,
    },
    /// Standard output or error.
    Output(Rc<Output>),
}

impl Object {
    /// Reads without blocking. A datagram is returned whole.
    pub(super) fn read(&self, max_bytes: usize, mode: ReadMode) -> Result<Message, Errno> {
        let bytes = match self {
            Object::PipeReader(PipeReader(pipe)) => pipe.read(max_bytes, mode).map_err(to_errno),
            Object::Unix(socket) | Object::Netlink(socket) => return socket.read(max_bytes, mode),
            Object::Tcp(socket) => socket.read(max_bytes, mode),
            Object::Udp(socket) => {
                let (bytes, sender) = socket.borrow_mut().receive(mode)?;
                return Ok(Message {
                    sender: socket_address::encode(sender),
                    ..bytes.into()
                });
            }
            Object::EventFd(counter) => counter.read(max_bytes),
            Object::Inotify(inotify) => inotify.read(max_bytes),
            Object::TimerFd { expiries, .. } => expiries.read(max_bytes),
            _ => Err(Errno::EINVAL),
        };
        bytes.map(Message::from)
    }

    /// Writes without blocking, to the peer if this is a socket. Returns the number of bytes written.
    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        match self {
            Object::PipeWriter(PipeWriter(pipe)) => pipe.write(bytes).map_err(to_errno),
            Object::Unix(socket) => socket.write(bytes, &Ancillary::default(), None),
            Object::Tcp(socket) => socket.write(bytes),
            Object::Udp(socket) => socket.borrow_mut().send(bytes, None),
            Object::EventFd(counter) => counter.write(bytes),
            Object::Output(output) => {
                output.write(bytes);
                Ok(bytes.len())
            }
            _ => Err(Errno::EINVAL),
        }
    }

    /// Returns the number of bytes that wait in a socket or a pipe (`FIONREAD`). Only the first datagram counts.
    pub(super) fn unread_bytes(&self) -> Result<usize, Errno> {
        match self {
            Object::Tcp(socket) if socket.is_listening() => Err(Errno::EINVAL),
            Object::Tcp(socket) => Ok(socket.with_stream(|stream| stream.unread_bytes()).unwrap_or(0)),
            Object::Udp(socket) => Ok(socket.borrow_mut().unread_bytes()),
            Object::Unix(socket) | Object::Netlink(socket) => socket.unread_bytes(),
            Object::PipeReader(PipeReader(pipe)) | Object::PipeWriter(PipeWriter(pipe)) => Ok(pipe.unread_bytes()),
            _ => Ok(0),
        }
    }

    pub(super) fn is_socket(&self) -> bool {
        matches!(
            self,
            Object::Unix(_) | Object::Netlink(_) | Object::Tcp(_) | Object::Udp(_)
        )
    }

    pub(super) fn is_pipe(&self) -> bool {
        matches!(self, Object::PipeReader(_) | Object::PipeWriter(_) | Object::Output(_))
    }

    /// Returns `true` if this is the reading end of the pipe to which `other` writes.
    pub(super) fn is_same_pipe(&self, other: &Object) -> bool {
        matches!((self, other), (Object::PipeReader(reader), Object::PipeWriter(writer)) if Rc::ptr_eq(&reader.0, &writer.0))
    }

    /// Returns the type and the permissions of the file (`st_mode`).
    pub(super) fn mode(&self) -> u32 {
        if self.is_socket() {
            libc::S_IFSOCK | 0o777
        } else if self.is_pipe() {
            libc::S_IFIFO | 0o600
        } else {
            0o600
        }
    }

    /// Returns whether reads and writes transfer whole messages.
    pub(super) fn has_messages(&self) -> bool {
        matches!(self, Object::Udp(_) | Object::Netlink(_))
            || matches!(self, Object::Unix(socket) if socket.socket_type != SOCK_STREAM)
    }
}

impl Pollable for OpenFile {
    fn poll(&self, waker: &Waker) -> PollFlags {
        match &self.object {
            Object::PipeReader(reader) => poll_reader(reader, waker),
            Object::PipeWriter(writer) => poll_writer(writer, waker),
            Object::Unix(socket) | Object::Netlink(socket) => socket.poll(waker),
            Object::Tcp(socket) => socket.poll(waker),
            Object::Udp(socket) => socket.borrow_mut().poll(waker),
            Object::Epoll(epoll) => epoll.poll(waker),
            Object::EventFd(counter) => counter.poll(waker),
            Object::Inotify(inotify) => inotify.poll(waker),
            Object::SignalFd(signals) => signals.poll(waker),
            Object::TimerFd { expiries, .. } => expiries.poll(waker) & READABLE,
            Object::Output(_) => WRITABLE,
        }
    }
}
