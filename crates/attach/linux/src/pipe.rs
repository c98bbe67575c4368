//! A bounded byte queue between two ends, each of which is a descriptor of a process or a task of the simulator.

use crate::wait_queue::WaitQueue;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The number of unread bytes at which writes block, as in a Linux pipe.
pub(crate) const CAPACITY_BYTES: usize = 64 << 10;
/// The largest write that is never split (`PIPE_BUF`).
const ATOMIC_WRITE_BYTES: usize = 4096;

/// Whether a read removes the bytes that it returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    Consume,
    Peek,
}

/// The state that the two ends share.
#[derive(Default)]
pub(crate) struct Pipe {
    bytes: RefCell<VecDeque<u8>>,
    pub is_read_closed: Cell<bool>,
    pub is_write_closed: Cell<bool>,
    pub readers: WaitQueue,
    pub writers: WaitQueue,
}

/// The reading end of a pipe to a simulated program.
pub struct PipeReader(pub(crate) Rc<Pipe>);

/// The writing end of a pipe to a simulated program. Dropping it ends the stream.
pub struct PipeWriter(pub(crate) Rc<Pipe>);

/// Creates an empty pipe.
pub(crate) fn pipe() -> (PipeReader, PipeWriter) {
    let pipe = Rc::<Pipe>::default();
    (PipeReader(pipe.clone()), PipeWriter(pipe))
}

impl Pipe {
    pub(crate) fn unread_bytes(&self) -> usize {
        self.bytes.borrow().len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.unread_bytes() >= CAPACITY_BYTES
    }

    /// Returns up to `max_bytes`. An empty result is the end of the stream.
    pub(crate) fn read(&self, max_bytes: usize, mode: ReadMode) -> Result<Vec<u8>, ErrorKind> {
        let was_full = self.is_full();
        let mut bytes = self.bytes.borrow_mut();
        if bytes.is_empty() && max_bytes > 0 {
            return if self.is_write_closed.get() {
                Ok(Vec::new())
            } else {
                Err(ErrorKind::WouldBlock)
            };
        }

        let length = max_bytes.min(bytes.len());
        let read = bytes.make_contiguous()[..length].to_vec();
        if mode == ReadMode::Consume {
            bytes.drain(..length);
            if was_full {
                self.writers.notify();
            }
        }
        Ok(read)
    }

    /// Appends as many bytes as fit, and returns their number.
    pub(crate) fn write(&self, bytes: &[u8]) -> Result<usize, ErrorKind> {
        if self.is_read_closed.get() || self.is_write_closed.get() {
            return Err(ErrorKind::BrokenPipe);
        }
        if self.is_full() {
            return Err(ErrorKind::WouldBlock);
        }

        let room = (CAPACITY_BYTES - self.unread_bytes()).max(ATOMIC_WRITE_BYTES);
        let length = bytes.len().min(room);
        self.bytes.borrow_mut().extend(&bytes[..length]);
        self.readers.notify();
        Ok(length)
    }

    /// Ends the stream.
    pub(crate) fn close_write(&self) {
        let was_closed = self.is_write_closed.replace(true);
        if !was_closed {
            self.readers.notify();
        }
    }
}

impl Drop for PipeReader {
    fn drop(&mut self) {
        self.0.is_read_closed.set(true);
        self.0.writers.notify();
    }
}

impl Drop for PipeWriter {
    fn drop(&mut self) {
        self.0.close_write();
    }
}

/// Converts the result of an attempt. If it would block, the task waits in `queue`.
fn poll_result<T>(result: Result<T, ErrorKind>, queue: &WaitQueue, context: &Context<'_>) -> Poll<io::Result<T>> {
    if matches!(result, Err(ErrorKind::WouldBlock)) {
        queue.register(context.waker());
        return Poll::Pending;
    }
    Poll::Ready(result.map_err(io::Error::from))
}

impl AsyncRead for PipeReader {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let result = self.0.read(buffer.remaining(), ReadMode::Consume);
        let bytes = ready!(poll_result(result, &self.0.readers, context))?;
        buffer.put_slice(&bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PipeWriter {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        poll_result(self.0.write(bytes), &self.0.writers, context)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.close_write();
        Poll::Ready(Ok(()))
    }
}
