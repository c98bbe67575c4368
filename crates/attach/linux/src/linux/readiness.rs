//! The events of poll(2), and the errors of simulated files.

use crate::pipe::{PipeReader, PipeWriter};
use nix::errno::Errno;
use nix::libc::{SHUT_RD, SHUT_RDWR, SHUT_WR};
use nix::poll::PollFlags;
use schism_sim::network::stream::Readiness;
use std::io::ErrorKind;
use std::task::Waker;

/// The peer has shut down its writing half (`POLLRDHUP`), which nix does not define.
pub(super) const POLLRDHUP: PollFlags = PollFlags::from_bits_retain(nix::libc::POLLRDHUP);
/// The events that hold when a read would not block.
pub(super) const READABLE: PollFlags = PollFlags::POLLIN.union(PollFlags::POLLRDNORM);
/// The events that hold when a write would not block.
pub(super) const WRITABLE: PollFlags = PollFlags::POLLOUT.union(PollFlags::POLLWRNORM);
/// The events that poll(2) and epoll(7) report without being asked for them.
pub(super) const ALWAYS_REPORTED: PollFlags = PollFlags::POLLERR.union(PollFlags::POLLHUP);

/// The directions of a socket that shutdown(2) ends.
#[derive(Clone, Copy, Default)]
pub(super) struct ShutDown {
    pub reads: bool,
    pub writes: bool,
}

impl ShutDown {
    /// Decodes the second argument of shutdown(2).
    pub(super) fn decode(how: i32) -> Result<ShutDown, Errno> {
        if !(SHUT_RD..=SHUT_RDWR).contains(&how) {
            return Err(Errno::EINVAL);
        }
        Ok(ShutDown {
            reads: how != SHUT_WR,
            writes: how != SHUT_RD,
        })
    }
}

/// Returns the events of a connected socket.
pub(super) fn socket_events(readiness: Readiness) -> PollFlags {
    let mut events = PollFlags::empty();
    events.set(READABLE, readiness.has_data || readiness.is_read_closed);
    events.set(WRITABLE, readiness.has_room);
    events.set(POLLRDHUP, readiness.is_read_closed);
    events.set(
        PollFlags::POLLHUP,
        readiness.is_read_closed && readiness.is_write_closed,
    );
    events.set(PollFlags::POLLERR, readiness.has_error);
    events
}

/// Returns the events of a pipe's reading end, and wakes `waker` when they may have changed.
pub(super) fn poll_reader(PipeReader(pipe): &PipeReader, waker: &Waker) -> PollFlags {
    pipe.readers.register(waker);
    let mut events = PollFlags::empty();
    events.set(READABLE, pipe.unread_bytes() > 0);
    events.set(PollFlags::POLLHUP, pipe.is_write_closed.get());
    events
}

/// Returns the events of a pipe's writing end, and wakes `waker` when they may have changed.
pub(super) fn poll_writer(PipeWriter(pipe): &PipeWriter, waker: &Waker) -> PollFlags {
    pipe.writers.register(waker);
    let mut events = PollFlags::empty();
    events.set(WRITABLE, !pipe.is_full() || pipe.is_read_closed.get());
    events.set(PollFlags::POLLERR, pipe.is_read_closed.get());
    events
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
