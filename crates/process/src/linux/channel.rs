//! The two directions of a connected socket, or one end of a pipe.

use crate::pipe::{PipeReader, PipeWriter, pipe};
use nix::errno::Errno;
use nix::poll::PollFlags;
use std::io::ErrorKind;
use std::task::Waker;

/// The peer has shut down its writing half (`POLLRDHUP`), which nix does not define.
const POLLRDHUP: PollFlags = PollFlags::from_bits_retain(nix::libc::POLLRDHUP);
/// The events that hold when a read would not block.
pub(super) const READABLE: PollFlags = PollFlags::POLLIN.union(PollFlags::POLLRDNORM);
/// The events that hold when a write would not block.
pub(super) const WRITABLE: PollFlags = PollFlags::POLLOUT.union(PollFlags::POLLWRNORM);

/// The queues that a descriptor reads from and writes to.
#[derive(Default)]
pub(super) struct Channel {
    pub reader: Option<PipeReader>,
    pub writer: Option<PipeWriter>,
}

impl From<PipeReader> for Channel {
    fn from(reader: PipeReader) -> Channel {
        Channel { reader: Some(reader), writer: None }
    }
}

impl From<PipeWriter> for Channel {
    fn from(writer: PipeWriter) -> Channel {
        Channel { reader: None, writer: Some(writer) }
    }
}

impl Channel {
    /// Creates a channel in both directions. Also returns the reader of what it writes and the writer of what it reads.
    pub(super) fn duplex() -> (Channel, PipeReader, PipeWriter) {
        let ((reader, incoming), (outgoing, writer)) = (pipe(), pipe());
        (Channel { reader: Some(reader), writer: Some(writer) }, outgoing, incoming)
    }

    pub(super) fn read(&self, max_bytes: usize, peeks: bool) -> Result<Vec<u8>, Errno> {
        self.reader.as_ref().ok_or(Errno::EBADF)?.0.read(max_bytes, peeks).map_err(to_errno)
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        self.writer.as_ref().ok_or(Errno::EBADF)?.0.write(bytes).map_err(to_errno)
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.reader.as_ref().map_or(0, |reader| reader.0.unread_bytes())
    }

    /// Takes the pending error of the connection.
    pub(super) fn take_error(&self) -> Option<Errno> {
        self.reader.as_ref()?.0.error.take().map(to_errno)
    }

    /// Ends the streams that `how` selects. See shutdown(2).
    pub(super) fn shutdown(&self, how: i32) {
        self.reader.iter().filter(|_| how != nix::libc::SHUT_WR).for_each(|reader| reader.0.close_write());
        self.writer.iter().filter(|_| how != nix::libc::SHUT_RD).for_each(|writer| writer.0.close_write());
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        let mut events = PollFlags::empty();
        let (mut can_receive, mut can_send) = (false, false);
        if let Some(PipeReader(pipe)) = &self.reader {
            pipe.readers.register(waker);
            can_receive = !pipe.is_write_closed.get();
            // A pipe reports its end only as a hang-up.
            let is_socket_at_end = !can_receive && self.writer.is_some();
            events.set(READABLE, pipe.unread_bytes() > 0 || is_socket_at_end);
            events.set(POLLRDHUP, is_socket_at_end);
            events.set(PollFlags::POLLERR, pipe.error.get().is_some());
        }
        if let Some(PipeWriter(pipe)) = &self.writer {
            pipe.writers.register(waker);
            can_send = !pipe.is_read_closed.get() && !pipe.is_write_closed.get();
            events.set(WRITABLE, !pipe.is_full() || !can_send);
        }
        if !can_receive && !can_send {
            let is_write_end = self.reader.is_none() && self.writer.is_some();
            events |= if is_write_end { PollFlags::POLLERR } else { PollFlags::POLLHUP };
        }
        events
    }
}

/// Converts an error of a pipe or of the simulated network.
pub(super) fn to_errno(kind: ErrorKind) -> Errno {
    match kind {
        ErrorKind::WouldBlock => Errno::EAGAIN,
        ErrorKind::BrokenPipe => Errno::EPIPE,
        ErrorKind::ConnectionRefused => Errno::ECONNREFUSED,
        ErrorKind::ConnectionReset => Errno::ECONNRESET,
        ErrorKind::TimedOut => Errno::ETIMEDOUT,
        ErrorKind::HostUnreachable => Errno::ENETUNREACH,
        ErrorKind::AddrInUse => Errno::EADDRINUSE,
        ErrorKind::AddrNotAvailable => Errno::EADDRNOTAVAIL,
        ErrorKind::NotConnected => Errno::ENOTCONN,
        _ => Errno::EINVAL,
    }
}
