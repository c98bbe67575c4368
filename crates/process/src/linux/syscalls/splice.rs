//! Copying between descriptors: sendfile(2) and splice(2).

use super::io::CHUNK_BYTES;
use super::{Call, Fd, Outcome, Ptr, SyscallResult, decode, match_call};
use crate::linux::descriptor::{Object, OpenFile};
use crate::linux::thread::{SyscallError, Thread};
use nix::errno::Errno;
use nix::libc::{MSG_DONTWAIT, SO_RCVTIMEO, SO_SNDTIMEO, SPLICE_F_NONBLOCK};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::rc::Rc;
use syscalls::Sysno;

/// The source or the destination of a copy.
enum End {
    Simulated(Rc<OpenFile>),
    /// A file of the kernel, the offset in it, and the address of that offset, or 0 if it is the file's own.
    Kernel(File, u64, Ptr),
}

fn file_error(error: io::Error) -> Errno {
    Errno::from_raw(error.raw_os_error().unwrap_or(Errno::EIO as i32))
}

impl Thread {
    fn open_end(&self, fd: Fd, offset_address: Ptr) -> Result<End, Errno> {
        if let Some(file) = self.process.file(fd) {
            return if offset_address == 0 {
                Ok(End::Simulated(file))
            } else {
                Err(Errno::ESPIPE)
            };
        }
        let mut file = self.process.leader.copy_descriptor(fd)?;
        let offset = self
            .tracee
            .read_optional(offset_address)?
            .map_or_else(|| file.stream_position().map_err(file_error), Ok)?;
        Ok(End::Kernel(file, offset, offset_address))
    }

    /// Advances the offset of a file of the kernel.
    fn advance_end(&self, end: End, bytes: usize) -> Result<(), Errno> {
        match end {
            End::Simulated(_) => Ok(()),
            End::Kernel(mut file, offset, 0) => file
                .seek(SeekFrom::Start(offset + bytes as u64))
                .map(drop)
                .map_err(file_error),
            End::Kernel(_, offset, address) => self.tracee.write(address, offset + bytes as u64),
        }
    }

    pub(super) async fn splice(&mut self, call: Call) -> SyscallResult {
        let (from, to, count, flags) = match_call!(call, {
            sendfile(out_fd: Fd, in_fd: Fd, offset: Ptr, count: usize) => ((in_fd, offset), (out_fd, 0), count, 0),
            splice(in_fd: Fd, in_offset: Ptr, out_fd: Fd, out_offset: Ptr, count: usize, flags: u32) =>
                ((in_fd, in_offset), (out_fd, out_offset), count, flags),
        });
        if self.process.file(from.0).is_none() && self.process.file(to.0).is_none() {
            self.touch(to.0);
            return if self.is_synchronous(to.0) {
                self.sync(call).await
            } else {
                self.execute_call(call).map(Outcome::Return)
            };
        }
        let (source, sink) = (self.open_end(from.0, from.1)?, self.open_end(to.0, to.1)?);
        let is_pipe = |end: &End| matches!(end, End::Simulated(file) if matches!(file.object, Object::PipeReader(_) | Object::PipeWriter(_)));
        let is_allowed = if call.number == Sysno::sendfile {
            matches!(source, End::Kernel(..))
        } else {
            is_pipe(&source) || is_pipe(&sink)
        };
        if !is_allowed {
            return Err(Errno::EINVAL.into());
        }
        let flags = |end: &End| {
            if flags & SPLICE_F_NONBLOCK != 0 && is_pipe(end) {
                MSG_DONTWAIT
            } else {
                0
            }
        };
        let mut copied = 0;
        // A blocking `sendfile` copies everything, and `splice` what is available.
        while copied < count && (copied == 0 || call.number == Sysno::sendfile) {
            let max_bytes = (count - copied).min(CHUNK_BYTES);
            match self
                .copy_chunk(
                    (&source, flags(&source)),
                    (&sink, flags(&sink)),
                    copied as u64,
                    max_bytes,
                )
                .await
            {
                Ok(0) => break,
                Err(SyscallError::Errno(_) | SyscallError::Restartable) if copied > 0 => break,
                result => copied += self.signal_broken_pipe(result, 0)?,
            }
        }
        // The kernel has synced each chunk, which took no time.
        if self.is_synchronous(to.0) {
            tokio::time::sleep(self.machine.host.disk_latency()).await;
        }
        self.touch(to.0);
        [source, sink]
            .into_iter()
            .try_for_each(|end| self.advance_end(end, copied))?;
        Ok(Outcome::Return(copied as u64))
    }

    /// Copies up to `max_bytes`, after `done` bytes have been copied. Each end comes with the flags for waiting on it.
    async fn copy_chunk(
        &mut self,
        source: (&End, i32),
        sink: (&End, i32),
        done: u64,
        max_bytes: usize,
    ) -> Result<usize, SyscallError> {
        let bytes = match source.0 {
            // The bytes stay in the source until the destination has taken them.
            End::Simulated(file) => {
                self.retry(file, SO_RCVTIMEO, source.1, || file.object.read(max_bytes, true))
                    .await?
                    .bytes
            }
            End::Kernel(file, offset, _) => {
                let mut bytes = vec![0; max_bytes];
                let length = self
                    .with_disk(|| file.read_at(&mut bytes, offset + done))
                    .map_err(file_error)?;
                bytes.truncate(length);
                bytes
            }
        };
        let length = match sink.0 {
            _ if bytes.is_empty() => return Ok(0),
            End::Simulated(file) => {
                self.retry(file, SO_SNDTIMEO, sink.1, || file.object.write(&bytes))
                    .await?
            }
            End::Kernel(file, offset, _) => self
                .with_disk(|| file.write_at(&bytes, offset + done))
                .map_err(file_error)?,
        };
        if let End::Simulated(file) = source.0 {
            file.object.read(length, false)?;
        }
        Ok(length)
    }
}
