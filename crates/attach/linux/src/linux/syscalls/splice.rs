//! Copying between descriptors: sendfile(2) and splice(2).

use super::io::CHUNK_BYTES;
use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, check_flags, decode, match_call};
use crate::linux::descriptor::{Descriptor, Direction, OpenFile};
use crate::linux::thread::{SyscallError, Thread};
use crate::pipe::ReadMode;
use nix::errno::Errno;
use nix::libc::{
    MSG_DONTWAIT, O_APPEND, SO_RCVTIMEO, SO_SNDTIMEO, SPLICE_F_GIFT, SPLICE_F_MORE, SPLICE_F_MOVE, SPLICE_F_NONBLOCK,
};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::rc::Rc;
use syscalls::Sysno;

/// The source or the destination of a copy.
enum End {
    Simulated(Rc<OpenFile>),
    Kernel {
        file: File,
        offset: u64,
        /// The address of the offset, or 0 if it is the file's own.
        offset_address: Ptr,
    },
}

impl End {
    fn is_pipe(&self) -> bool {
        let End::Simulated(file) = self else { return false };
        file.object.is_pipe()
    }

    /// Returns the access mode and the status flags.
    fn flags(&self) -> Result<i32, Errno> {
        match self {
            End::Simulated(file) => Ok(file.flags()),
            End::Kernel { file, .. } => {
                let flags = rustix::fs::fcntl_getfl(file).map_err(|error| file_error(error.into()))?;
                Ok(flags.bits() as i32)
            }
        }
    }

    /// Fails unless the end can be copied from or to, at the offset that the program may have given.
    fn check_kind(&self, offset_address: Ptr) -> Result<(), Errno> {
        let is_valid = match self {
            End::Simulated(file) => offset_address == 0 && (file.object.is_pipe() || file.object.is_socket()),
            End::Kernel { offset, .. } => (*offset as i64) >= 0,
        };
        if is_valid { Ok(()) } else { Err(Errno::EINVAL) }
    }

    /// Returns the flags for waiting on this end, given those of splice(2), which apply only to pipes.
    fn wait_flags(&self, splice_flags: u32) -> i32 {
        if splice_flags & SPLICE_F_NONBLOCK != 0 && self.is_pipe() {
            MSG_DONTWAIT
        } else {
            0
        }
    }
}

/// The arguments of splice(2), in which those of sendfile(2) can also be expressed.
struct CopyRequest {
    is_sendfile: bool,
    in_fd: Fd,
    in_offset: Ptr,
    out_fd: Fd,
    out_offset: Ptr,
    count: usize,
    flags: u32,
}

impl CopyRequest {
    fn decode(call: Call) -> CopyRequest {
        match_call!(call, {
            sendfile(out_fd: Fd, in_fd: Fd, in_offset: Ptr, count: usize) =>
                CopyRequest { is_sendfile: true, in_fd, in_offset, out_fd, out_offset: 0, count, flags: 0 },
            splice(in_fd: Fd, in_offset: Ptr, out_fd: Fd, out_offset: Ptr, count: usize, flags: u32) =>
                CopyRequest { is_sendfile: false, in_fd, in_offset, out_fd, out_offset, count, flags },
        })
    }

    /// Fails unless this call can copy from `source` to `sink`.
    fn check_ends(&self, source: &End, sink: &End) -> Result<(), Errno> {
        let lacks_positions = source.is_pipe() || (self.is_sendfile && matches!(source, End::Simulated(_)));
        if (lacks_positions && self.in_offset != 0) || (sink.is_pipe() && self.out_offset != 0) {
            return Err(Errno::ESPIPE);
        }
        Direction::Read.check_access_mode(source.flags()?)?;
        Direction::Write.check_access_mode(sink.flags()?)?;
        source.check_kind(self.in_offset)?;
        sink.check_kind(self.out_offset)?;

        let has_right_kinds = match (source, sink) {
            _ if self.is_sendfile => matches!(source, End::Kernel { .. }),
            (End::Simulated(from), End::Simulated(to)) if from.object.is_same_pipe(&to.object) => false,
            _ => source.is_pipe() || sink.is_pipe(),
        };
        let appends = sink.flags()? & O_APPEND != 0 && !sink.is_pipe();
        if has_right_kinds && !appends {
            Ok(())
        } else {
            Err(Errno::EINVAL)
        }
    }
}

fn file_error(error: io::Error) -> Errno {
    match error.raw_os_error().map_or(Errno::EIO, Errno::from_raw) {
        Errno::EISDIR => Errno::EINVAL,
        errno => errno,
    }
}

impl Thread {
    fn open_end(&self, fd: Fd, offset_address: Ptr) -> Result<End, Errno> {
        if let Some(file) = self.process.file(fd) {
            return Ok(End::Simulated(file));
        }

        let mut file = self.process.leader.copy_descriptor(fd)?;
        let offset = match self.tracee.read_optional(offset_address)? {
            Some(offset) => offset,
            None => file.stream_position().map_err(file_error)?,
        };
        Ok(End::Kernel {
            file,
            offset,
            offset_address,
        })
    }

    /// Advances the offset of a file of the kernel.
    fn advance_end(&self, end: End, bytes: usize) -> Result<(), Errno> {
        let End::Kernel {
            mut file,
            offset,
            offset_address,
        } = end
        else {
            return Ok(());
        };

        let new_offset = offset + bytes as u64;
        if offset_address == 0 {
            file.seek(SeekFrom::Start(new_offset)).map(drop).map_err(file_error)
        } else {
            self.tracee.write(offset_address, new_offset)
        }
    }

    /// Copies bytes between two descriptors, as for splice(2) or sendfile(2). The kernel executes the call if neither
    /// descriptor is simulated.
    pub(super) async fn splice(&mut self, call: Call) -> SyscallResult {
        let request = CopyRequest::decode(call);
        let out_fd = request.out_fd;

        // The kernel would copy real random bytes. Linux 5.12 fails like this too.
        if let Some(Descriptor::Random) = self.process.descriptor(request.in_fd) {
            return self.refuse("sendfile or splice from a random device", Errno::EINVAL);
        }

        let is_between_kernel_files = self.process.file(request.in_fd).is_none() && self.process.file(out_fd).is_none();
        if is_between_kernel_files {
            self.touch(out_fd);
            return if self.is_synchronous(out_fd) {
                self.sync(call).await
            } else {
                self.execute_call(call).map(Outcome::Return)
            };
        }

        if !request.is_sendfile {
            if request.count == 0 {
                return SUCCESS;
            }
            check_flags(
                request.flags,
                SPLICE_F_MOVE | SPLICE_F_NONBLOCK | SPLICE_F_MORE | SPLICE_F_GIFT,
            )?;
        }
        let source = self.open_end(request.in_fd, request.in_offset)?;
        let sink = self.open_end(out_fd, request.out_offset)?;
        request.check_ends(&source, &sink)?;

        let copied = self.copy_chunks(&source, &sink, &request).await?;
        // The kernel has synced each chunk, which took no time.
        if self.is_synchronous(out_fd) {
            tokio::time::sleep(self.machine.host.disk_latency()).await;
        }

        self.touch(out_fd);
        self.advance_end(source, copied)?;
        self.advance_end(sink, copied)?;
        Ok(Outcome::Return(copied as u64))
    }

    /// Returns the number of bytes copied. After the first byte, an error only ends the copy early.
    async fn copy_chunks(&mut self, source: &End, sink: &End, request: &CopyRequest) -> Result<usize, SyscallError> {
        let mut copied = 0;
        while copied < request.count {
            match self.copy_chunk(source, sink, request, copied).await {
                Ok(0) => break,
                Err(error) if error.is_reported_to_program() && copied > 0 => break,
                result => copied += result?,
            }

            // A blocking `sendfile` copies everything, and `splice` what is available.
            if !request.is_sendfile {
                break;
            }
        }
        Ok(copied)
    }

    /// Copies the next chunk, after `done` bytes have been copied, and returns its length.
    async fn copy_chunk(
        &mut self,
        source: &End,
        sink: &End,
        request: &CopyRequest,
        done: usize,
    ) -> Result<usize, SyscallError> {
        let max_bytes = (request.count - done).min(CHUNK_BYTES);
        let done = done as u64;
        let bytes = self.peek_chunk(source, request, done, max_bytes).await?;

        let written = match sink {
            // This is the end of the source, or an empty message.
            _ if bytes.is_empty() => 0,
            End::Simulated(file) => {
                let flags = sink.wait_flags(request.flags);
                let result = self.retry(file, SO_SNDTIMEO, flags, || file.object.write(&bytes)).await;
                self.signal_broken_pipe(file, result, flags)?
            }
            End::Kernel { file, offset, .. } => self
                .with_disk(|| file.write_at(&bytes, offset + done))
                .map_err(file_error)?,
        };

        // The bytes leave a simulated source only once the sink has taken them.
        if let End::Simulated(file) = source {
            file.object.read(written, ReadMode::Consume)?;
        }
        Ok(written)
    }

    /// Returns up to `max_bytes` that follow the `done` bytes already copied, and leaves them in the source.
    async fn peek_chunk(
        &mut self,
        source: &End,
        request: &CopyRequest,
        done: u64,
        max_bytes: usize,
    ) -> Result<Vec<u8>, SyscallError> {
        match source {
            End::Simulated(file) => {
                let flags = source.wait_flags(request.flags);
                let peek = || file.object.read(max_bytes, ReadMode::Peek);
                let mut bytes = self.retry(file, SO_RCVTIMEO, flags, peek).await?.bytes;
                bytes.truncate(max_bytes);
                Ok(bytes)
            }
            End::Kernel { file, offset, .. } => {
                let mut bytes = vec![0; max_bytes];
                let length = self
                    .with_disk(|| file.read_at(&mut bytes, offset + done))
                    .map_err(file_error)?;
                bytes.truncate(length);
                Ok(bytes)
            }
        }
    }
}
