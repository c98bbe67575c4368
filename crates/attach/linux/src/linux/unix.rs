//! Unix sockets of all three types. See unix(7). `F` is a file that a message can carry.

use super::readiness::{ShutDown, socket_events};
use crate::pipe::ReadMode;
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::libc::{AF_UNIX, SOCK_DGRAM, SOCK_SEQPACKET, SOCK_STREAM};
use nix::poll::PollFlags;
use schism_sim::network::stream::Readiness;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Waker;

/// The number of unread bytes at which writes block (`net.core.wmem_default`).
pub(super) const CAPACITY_BYTES: usize = 212_992;
/// The address of a socket without a name.
pub(super) const UNNAMED: [u8; 2] = (AF_UNIX as u16).to_ne_bytes();

/// The name under which a host finds a socket.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SocketName {
    File {
        device: u64,
        inode: u64,
    },
    /// Each type of socket has its own abstract names.
    Abstract {
        name: Vec<u8>,
        socket_type: i32,
    },
}

/// The sender of a message, as in `struct ucred`.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct SenderIds {
    pub process: u32,
    pub user: u32,
    pub group: u32,
}

impl SenderIds {
    /// The sender of a message that was sent before either socket asked for credentials. It has the overflow IDs.
    const UNKNOWN: SenderIds = SenderIds {
        process: 0,
        user: 65_534,
        group: 65_534,
    };
}

/// What a write sends besides its bytes.
pub(super) struct Ancillary<F> {
    pub files: Vec<F>,
    /// The IDs of the sending process, which the message has only if either socket has `SO_PASSCRED`.
    pub own_ids: Option<SenderIds>,
    /// The IDs that the sender has given with `SCM_CREDENTIALS`.
    pub claimed_ids: Option<SenderIds>,
}

impl<F> Default for Ancillary<F> {
    fn default() -> Ancillary<F> {
        Ancillary {
            files: Vec::new(),
            own_ids: None,
            claimed_ids: None,
        }
    }
}

/// The result of a read, or the bytes of one write.
#[derive(Clone)]
pub(super) struct Message<F> {
    pub bytes: Vec<u8>,
    pub files: Vec<F>,
    /// The sender's `sockaddr`, if the socket reports it.
    pub sender: Vec<u8>,
    /// The sender's IDs. They are zero for a message of the kernel.
    pub sender_ids: SenderIds,
}

impl<F> From<Vec<u8>> for Message<F> {
    fn from(bytes: Vec<u8>) -> Message<F> {
        Message {
            bytes,
            files: Vec::new(),
            sender: Vec::new(),
            sender_ids: SenderIds::default(),
        }
    }
}

/// The part of a socket that its peers can reach.
struct Inbox<F> {
    messages: RefCell<VecDeque<Message<F>>>,
    unread_bytes: Cell<usize>,
    /// Whether either side has ended this direction.
    is_closed: Cell<bool>,
    /// Whether the socket no longer exists.
    is_dropped: Cell<bool>,
    /// The socket that this one is connected to, which is the only one that may send to it. Dropping the socket clears
    /// this, so that two peers do not keep each other alive.
    peer: RefCell<Option<Rc<Inbox<F>>>>,
    /// Whether the peer has closed its socket without reading everything.
    is_reset: Cell<bool>,
    /// The socket's `sockaddr`.
    address: RefCell<Vec<u8>>,
    /// The ID of the process that created the socket or its listener.
    owner: u32,
    /// Whether the socket has `SO_PASSCRED`.
    passes_credentials: Cell<bool>,
    /// Whether the socket is in the backlog of a listener, so that its program could not yet ask for credentials.
    awaits_accept: Cell<bool>,
    readers: WaitQueue,
    writers: WaitQueue,
}

impl<F> Inbox<F> {
    fn new(owner: u32) -> Inbox<F> {
        Inbox {
            messages: RefCell::default(),
            unread_bytes: Cell::new(0),
            is_closed: Cell::new(false),
            is_dropped: Cell::new(false),
            peer: RefCell::default(),
            is_reset: Cell::new(false),
            address: RefCell::new(UNNAMED.to_vec()),
            owner,
            passes_credentials: Cell::new(false),
            awaits_accept: Cell::new(false),
            readers: WaitQueue::default(),
            writers: WaitQueue::default(),
        }
    }

    fn push(&self, message: Message<F>) {
        self.unread_bytes.update(|bytes| bytes + message.bytes.len());
        self.messages.borrow_mut().push_back(message);
        self.readers.notify();
    }

    fn close(&self) {
        self.is_closed.set(true);
        self.readers.notify();
        self.writers.notify();
    }

    fn peer(&self) -> Option<Rc<Inbox<F>>> {
        self.peer.borrow().clone()
    }

    fn is_connected_to(&self, other: &Rc<Inbox<F>>) -> bool {
        self.peer().is_some_and(|peer| Rc::ptr_eq(&peer, other))
    }

    /// Fails if this socket is connected to one other than `sender`.
    fn check_sender(&self, sender: &Rc<Inbox<F>>) -> Result<(), Errno> {
        if self.peer().is_none() || self.is_connected_to(sender) {
            Ok(())
        } else {
            Err(Errno::EPERM)
        }
    }

    fn is_full(&self) -> bool {
        self.unread_bytes.get() >= CAPACITY_BYTES
    }
}

pub(super) struct UnixSocket<F> {
    /// `SOCK_STREAM`, `SOCK_SEQPACKET` or `SOCK_DGRAM`.
    pub socket_type: i32,
    inbox: Rc<Inbox<F>>,
    is_write_shut_down: Cell<bool>,
    /// The number of connections that may wait to be accepted, if the socket listens.
    backlog_capacity: Cell<Option<usize>>,
    backlog: RefCell<VecDeque<UnixSocket<F>>>,
}

impl<F: Clone> UnixSocket<F> {
    pub(super) fn new(socket_type: i32, owner: u32) -> UnixSocket<F> {
        UnixSocket {
            socket_type,
            inbox: Rc::new(Inbox::new(owner)),
            is_write_shut_down: false.into(),
            backlog_capacity: None.into(),
            backlog: RefCell::default(),
        }
    }

    /// Connects two new sockets to each other.
    pub(super) fn join(&self, other: &UnixSocket<F>) {
        self.set_peer(Some(&other.inbox));
        other.set_peer(Some(&self.inbox));
        self.inbox.readers.notify();
    }

    /// Replaces the peer. A datagram socket discards what an earlier one has sent.
    fn set_peer(&self, peer: Option<&Rc<Inbox<F>>>) {
        let Some(earlier) = self.inbox.peer.replace(peer.cloned()) else {
            return;
        };
        if self.inbox.is_connected_to(&earlier) {
            return;
        }

        let discarded = self.inbox.messages.take();
        self.inbox.unread_bytes.set(0);
        self.inbox.writers.notify();
        if !discarded.is_empty() && earlier.is_connected_to(&self.inbox) {
            earlier.is_reset.set(true);
            earlier.readers.notify();
        }
    }

    /// Removes the peer of a datagram socket.
    pub(super) fn disconnect(&self) {
        assert_eq!(self.socket_type, SOCK_DGRAM);
        self.set_peer(None);
    }

    pub(super) fn set_address(&self, address: Vec<u8>) {
        self.inbox.address.replace(address);
    }

    pub(super) fn address(&self) -> Vec<u8> {
        self.inbox.address.borrow().clone()
    }

    pub(super) fn has_name(&self) -> bool {
        *self.inbox.address.borrow() != UNNAMED
    }

    /// Returns whether the socket has `SO_PASSCRED`.
    pub(super) fn passes_credentials(&self) -> bool {
        self.inbox.passes_credentials.get()
    }

    pub(super) fn set_passes_credentials(&self, is_enabled: bool) {
        self.inbox.passes_credentials.set(is_enabled);
    }

    /// Returns the ID of the peer's process.
    pub(super) fn peer_process(&self) -> Option<u32> {
        self.inbox.peer().map(|peer| peer.owner)
    }

    pub(super) fn peer_address(&self) -> Result<Vec<u8>, Errno> {
        let peer = self.inbox.peer().ok_or(Errno::ENOTCONN)?;
        Ok(peer.address.borrow().clone())
    }

    pub(super) fn listen(&self, backlog: u32) -> Result<(), Errno> {
        if self.socket_type == SOCK_DGRAM {
            return Err(Errno::EOPNOTSUPP);
        }
        if self.inbox.peer().is_some() || !self.has_name() {
            return Err(Errno::EINVAL);
        }

        self.backlog_capacity.set(Some(backlog as usize + 1));
        Ok(())
    }

    pub(super) fn is_listening(&self) -> bool {
        self.backlog_capacity.get().is_some()
    }

    pub(super) fn accept(&self) -> Result<UnixSocket<F>, Errno> {
        if self.socket_type == SOCK_DGRAM {
            return Err(Errno::EOPNOTSUPP);
        }
        if !self.is_listening() {
            return Err(Errno::EINVAL);
        }

        let accepted = self.backlog.borrow_mut().pop_front().ok_or(Errno::EAGAIN)?;
        accepted.inbox.awaits_accept.set(false);
        self.inbox.writers.notify();
        Ok(accepted)
    }

    /// Wakes `waker` when this socket may have room for another connection or datagram.
    pub(super) fn wake_when_drained(&self, waker: &Waker) {
        self.inbox.writers.register(waker);
    }

    /// Connects to `to`. A datagram socket only remembers its peer. Any other is joined to a new socket, which waits in
    /// the backlog of `to` until it is accepted.
    pub(super) fn connect(&self, to: &UnixSocket<F>) -> Result<(), Errno> {
        if to.socket_type != self.socket_type {
            return Err(Errno::EPROTOTYPE);
        }
        if self.socket_type == SOCK_DGRAM {
            to.inbox.check_sender(&self.inbox)?;
            self.set_peer(Some(&to.inbox));
            return Ok(());
        }

        let backlog_capacity = to.backlog_capacity.get().ok_or(Errno::ECONNREFUSED)?;
        if to.inbox.is_closed.get() {
            return Err(Errno::ECONNREFUSED);
        }
        if to.backlog.borrow().len() >= backlog_capacity {
            return Err(Errno::EAGAIN);
        }
        if self.inbox.peer().is_some() {
            return Err(Errno::EISCONN);
        }
        if self.is_listening() {
            return Err(Errno::EINVAL);
        }

        let accepted = UnixSocket::new(self.socket_type, to.inbox.owner);
        accepted.set_address(to.address());
        accepted.set_passes_credentials(to.passes_credentials());
        accepted.inbox.awaits_accept.set(true);
        self.join(&accepted);
        to.backlog.borrow_mut().push_back(accepted);
        to.inbox.readers.notify();
        Ok(())
    }

    /// Queues a message for this socket.
    pub(super) fn deliver(&self, message: Message<F>) {
        self.inbox.push(message);
    }

    /// Takes the error that the peer has caused by closing its socket (`SO_ERROR`).
    pub(super) fn take_error(&self) -> Option<Errno> {
        self.inbox.is_reset.take().then_some(Errno::ECONNRESET)
    }

    /// Reports a reset, unless the socket is a stream. That does so only after its last byte has been read.
    fn report_early_reset(&self) -> Result<(), Errno> {
        if self.socket_type == SOCK_STREAM {
            return Ok(());
        }
        self.take_error().map_or(Ok(()), Err)
    }

    fn lacks_connection(&self) -> bool {
        self.socket_type != SOCK_DGRAM && self.inbox.peer().is_none()
    }

    /// Fails if the state of this socket prevents sending to any other.
    pub(super) fn check_can_send(&self) -> Result<(), Errno> {
        self.report_early_reset()?;
        if self.lacks_connection() {
            Err(Errno::ENOTCONN)
        } else if self.is_write_shut_down.get() {
            Err(Errno::EPIPE)
        } else {
            Ok(())
        }
    }

    /// Sends to `to`, or else to the peer. Returns the number of bytes sent.
    pub(super) fn write(
        &self,
        bytes: &[u8],
        ancillary: &Ancillary<F>,
        to: Option<&UnixSocket<F>>,
    ) -> Result<usize, Errno> {
        self.check_can_send()?;
        let peer = match to {
            Some(to) if to.socket_type != self.socket_type => return Err(Errno::EPROTOTYPE),
            Some(to) => to.inbox.clone(),
            None => self.inbox.peer().ok_or(Errno::ENOTCONN)?,
        };
        if self.socket_type == SOCK_DGRAM && peer.is_dropped.get() {
            self.disconnect();
            return Err(Errno::ECONNREFUSED);
        }
        peer.check_sender(&self.inbox)?;
        if peer.is_closed.get() {
            return Err(Errno::EPIPE);
        }
        if peer.is_full() {
            return Err(Errno::EAGAIN);
        }

        // A stream takes as many bytes as fit. Other sockets send the whole message or nothing.
        let length = match self.socket_type {
            SOCK_STREAM if bytes.is_empty() => return Ok(0),
            SOCK_STREAM => bytes.len().min(CAPACITY_BYTES - peer.unread_bytes.get()),
            _ if bytes.len() > CAPACITY_BYTES => return Err(Errno::EMSGSIZE),
            _ => bytes.len(),
        };

        let needs_ids = self.passes_credentials() || peer.passes_credentials.get() || peer.awaits_accept.get();
        let own_ids = if needs_ids { ancillary.own_ids } else { None };
        let sender = if self.has_name() { self.address() } else { Vec::new() };
        peer.push(Message {
            bytes: bytes[..length].to_vec(),
            files: ancillary.files.clone(),
            sender,
            sender_ids: ancillary.claimed_ids.or(own_ids).unwrap_or(SenderIds::UNKNOWN),
        });
        Ok(length)
    }

    /// Reads without blocking. Unless the socket is a stream, a message is returned whole.
    pub(super) fn read(&self, max_bytes: usize, mode: ReadMode) -> Result<Message<F>, Errno> {
        match self.socket_type {
            SOCK_STREAM if self.lacks_connection() => return Err(Errno::EINVAL),
            SOCK_SEQPACKET if self.lacks_connection() => return Err(Errno::ENOTCONN),
            _ => self.report_early_reset()?,
        }
        if self.inbox.messages.borrow().is_empty() {
            return self.read_empty_inbox();
        }

        let was_full = self.inbox.is_full();
        let read = self.read_messages(max_bytes, mode);
        if was_full {
            self.inbox.writers.notify();
        }
        Ok(read)
    }

    /// Returns the end of the stream, or the reason why there is nothing to read.
    fn read_empty_inbox(&self) -> Result<Message<F>, Errno> {
        if let Some(error) = self.take_error() {
            Err(error)
        } else if self.socket_type != SOCK_DGRAM && self.inbox.is_closed.get() {
            Ok(Vec::new().into())
        } else {
            Err(Errno::EAGAIN)
        }
    }

    /// Reads from the inbox, which must not be empty.
    fn read_messages(&self, max_bytes: usize, mode: ReadMode) -> Message<F> {
        if self.socket_type == SOCK_STREAM {
            self.read_stream(max_bytes, mode)
        } else {
            self.read_first_message(mode)
        }
    }

    fn read_first_message(&self, mode: ReadMode) -> Message<F> {
        let mut messages = self.inbox.messages.borrow_mut();
        let first = messages[0].clone();
        if mode == ReadMode::Consume {
            self.inbox.unread_bytes.update(|bytes| bytes - first.bytes.len());
            messages.pop_front();
        }
        first
    }

    /// Joins messages up to `max_bytes`. The read also ends after a message with files and, if it reports the
    /// sender's IDs, before a message with other IDs.
    fn read_stream(&self, max_bytes: usize, mode: ReadMode) -> Message<F> {
        let mut messages = self.inbox.messages.borrow_mut();
        let mut read = Message {
            bytes: Vec::new(),
            files: Vec::new(),
            sender: messages[0].sender.clone(),
            sender_ids: messages[0].sender_ids,
        };

        let mut emptied_messages = 0;
        for message in messages.iter_mut() {
            if self.passes_credentials() && message.sender_ids != read.sender_ids {
                break;
            }

            let length = message.bytes.len().min(max_bytes - read.bytes.len());
            read.bytes.extend(&message.bytes[..length]);
            read.files.extend(message.files.iter().cloned());

            if mode == ReadMode::Consume {
                self.inbox.unread_bytes.update(|bytes| bytes - length);
                message.bytes.drain(..length);
                message.files.clear();
                if message.bytes.is_empty() {
                    emptied_messages += 1;
                }
            }

            if !read.files.is_empty() || read.bytes.len() == max_bytes {
                break;
            }
        }

        messages.drain(..emptied_messages);
        read
    }

    /// Returns the number of queued bytes or, for a datagram socket, the length of the first message.
    pub(super) fn unread_bytes(&self) -> Result<usize, Errno> {
        if self.is_listening() {
            return Err(Errno::EINVAL);
        }
        Ok(match self.inbox.messages.borrow().front() {
            Some(first) if self.socket_type == SOCK_DGRAM => first.bytes.len(),
            _ => self.inbox.unread_bytes.get(),
        })
    }

    /// Returns the other end of a connection. The peer of a datagram socket does not learn of its state.
    fn connected_peer(&self) -> Option<Rc<Inbox<F>>> {
        if self.socket_type == SOCK_DGRAM {
            return None;
        }
        self.inbox.peer()
    }

    /// Ends one or both directions. See shutdown(2).
    pub(super) fn shutdown(&self, directions: ShutDown) {
        if directions.reads {
            self.inbox.close();
        }
        if directions.writes {
            self.is_write_shut_down.set(true);
            self.inbox.readers.notify();
            if let Some(peer) = self.connected_peer() {
                peer.close();
            }
        }
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.inbox.readers.register(waker);
        let peer = self.inbox.peer();
        if let Some(peer) = &peer {
            peer.writers.register(waker);
        }

        // A write to a closed peer fails instead of blocking.
        let would_write_block = peer.is_some_and(|peer| peer.is_full() && !peer.is_closed.get());
        let has_peer_stopped_reading = self.connected_peer().is_some_and(|peer| peer.is_closed.get());
        let mut events = socket_events(Readiness {
            has_data: !self.inbox.messages.borrow().is_empty() || !self.backlog.borrow().is_empty(),
            has_room: !would_write_block && !self.is_listening(),
            is_read_closed: self.inbox.is_closed.get(),
            is_write_closed: self.is_write_shut_down.get() || has_peer_stopped_reading,
            has_error: self.inbox.is_reset.get(),
        });

        if self.lacks_connection() && !self.is_listening() {
            events |= PollFlags::POLLHUP;
        }
        events
    }
}

impl<F> Drop for UnixSocket<F> {
    fn drop(&mut self) {
        // The messages may hold files, which must be closed although the peer keeps the inbox.
        self.inbox.messages.take();
        self.inbox.is_dropped.set(true);
        self.inbox.close();
        if let Some(peer) = self.inbox.peer.take()
            && self.socket_type != SOCK_DGRAM
        {
            peer.is_reset
                .set(self.inbox.unread_bytes.get() > 0 || self.inbox.awaits_accept.get());
            peer.close();
        }
    }
}
