//! This end of a pipe to a process. What has left the process's group may hold the other end after the process was ended, as
//! long as it likes: nobody waits for that.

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

/// How often it is looked whether the process has been ended meanwhile.
const LOOK: Duration = Duration::from_millis(100);
/// The most that is still read then, in bytes. More does not fit into a pipe: it was written later, and by somebody else.
const LEFT: usize = 1 << 20;

/// One end, for as long as the process is wanted.
pub(crate) struct Pipe<T> {
    end: T,
    is_over: Arc<AtomicBool>,
    left: usize,
}

impl<T: Handle> Pipe<T> {
    /// An end that is given up once `is_over` is set, which is when the process has been ended.
    pub(crate) fn new(end: T, is_over: &Arc<AtomicBool>) -> Pipe<T> {
        Pipe { end, is_over: is_over.clone(), left: LEFT }
    }

    /// Whether there is something to read within this time, if only the end. Elsewhere than on Unix a read alone can tell.
    pub(crate) fn has_more(&self, wait: Duration) -> bool {
        self.is_ready(true, wait)
    }

    #[cfg(unix)]
    fn is_ready(&self, reads: bool, wait: Duration) -> bool {
        let flags = if reads { PollFlags::IN } else { PollFlags::OUT };
        let wait = Timespec { tv_sec: wait.as_secs() as i64, tv_nsec: i64::from(wait.subsec_nanos()) };
        // An error is one of the read or write that follows.
        !matches!(poll(&mut [PollFd::new(&self.end, flags)], Some(&wait)), Ok(0))
    }

    #[cfg(not(unix))]
    fn is_ready(&self, _reads: bool, _wait: Duration) -> bool {
        true
    }
}

impl<T: Handle + Write> Pipe<T> {
    /// An end to write to: as much at a time as there is room for.
    ///
    /// # Errors
    /// When the system refuses.
    pub(crate) fn to_write(end: T, is_over: &Arc<AtomicBool>) -> io::Result<Pipe<T>> {
        #[cfg(unix)]
        rustix::io::ioctl_fionbio(&end, true)?;
        Ok(Pipe::new(end, is_over))
    }
}

impl<T: Handle + Read> Read for Pipe<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.is_ready(true, LOOK) {
            if self.is_over.load(Ordering::SeqCst) {
                return Ok(0);
            }
        }
        if !self.is_over.load(Ordering::SeqCst) {
            return self.end.read(buffer);
        }
        let most = buffer.len().min(self.left);
        let read = self.end.read(&mut buffer[..most])?;
        self.left -= read;
        Ok(read)
    }
}

impl<T: Handle + Write> Write for Pipe<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.end.write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => return written,
            }
            if !self.is_ready(false, LOOK) && self.is_over.load(Ordering::SeqCst) {
                return Err(ErrorKind::BrokenPipe.into());
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.end.flush()
    }
}
