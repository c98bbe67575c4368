//! The simulator's end of a pipe to a process. A descendant that has left the process group can keep the other end open
//! indefinitely, so I/O stops blocking once the process has been killed.

#[cfg(unix)]
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, ErrorKind, Read, Write};
#[cfg(unix)]
use std::os::fd::AsFd as Handle;
#[cfg(windows)]
use std::os::windows::io::AsHandle as Handle;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The interval between checks for whether the process has been killed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of bytes to read after the process was killed. A pipe buffer cannot hold more than this, so any
/// further data must have been written later by another process.
const MAX_DRAIN_BYTES: usize = 1 << 20;

enum Direction {
    Read,
    Write,
}

/// One end of a pipe that stops blocking once its process has been killed.
pub(crate) struct InterruptiblePipe<T> {
    end: T,
    is_terminated: Arc<AtomicBool>,
    drain_budget: usize,
}

impl<T: Handle> InterruptiblePipe<T> {
    /// Wraps a pipe end. The caller must set `is_terminated` when the process is killed.
    pub(crate) fn new(end: T, is_terminated: &Arc<AtomicBool>) -> InterruptiblePipe<T> {
        InterruptiblePipe {
            end,
            is_terminated: is_terminated.clone(),
            drain_budget: MAX_DRAIN_BYTES,
        }
    }

    /// Returns `true` if data or end of file becomes available within `wait`. Always returns `true` on non-Unix
    /// platforms.
    pub(crate) fn is_readable(&self, wait: Duration) -> bool {
        self.is_ready(Direction::Read, wait)
    }

    #[cfg(unix)]
    fn is_ready(&self, direction: Direction, wait: Duration) -> bool {
        let flags = match direction {
            Direction::Read => PollFlags::IN,
            Direction::Write => PollFlags::OUT,
        };
        let wait = Timespec {
            tv_sec: wait.as_secs() as i64,
            tv_nsec: i64::from(wait.subsec_nanos()),
        };

        // Treat errors as ready: the following read or write reports them.
        !matches!(poll(&mut [PollFd::new(&self.end, flags)], Some(&wait)), Ok(0))
    }

    #[cfg(not(unix))]
    fn is_ready(&self, _direction: Direction, _wait: Duration) -> bool {
        true
    }
}

impl<T: Handle + Write> InterruptiblePipe<T> {
    /// Wraps the write end of a pipe and makes it non-blocking.
    ///
    /// # Errors
    /// Returns an error if the pipe cannot be made non-blocking.
    pub(crate) fn new_writer(end: T, is_terminated: &Arc<AtomicBool>) -> io::Result<InterruptiblePipe<T>> {
        #[cfg(unix)]
        rustix::io::ioctl_fionbio(&end, true)?;
        Ok(InterruptiblePipe::new(end, is_terminated))
    }
}

impl<T: Handle + Read> Read for InterruptiblePipe<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.is_readable(POLL_INTERVAL) {
            if self.is_terminated.load(Ordering::SeqCst) {
                return Ok(0);
            }
        }
        if !self.is_terminated.load(Ordering::SeqCst) {
            return self.end.read(buffer);
        }

        let limit = buffer.len().min(self.drain_budget);
        let read = self.end.read(&mut buffer[..limit])?;
        self.drain_budget -= read;
        Ok(read)
    }
}

impl<T: Handle + Write> Write for InterruptiblePipe<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.end.write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => return written,
            }
            let has_room = self.is_ready(Direction::Write, POLL_INTERVAL);
            if !has_room && self.is_terminated.load(Ordering::SeqCst) {
                return Err(ErrorKind::BrokenPipe.into());
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.end.flush()
    }
}
