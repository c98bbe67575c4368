//! Asynchronous I/O of the kernel. See io_setup(2), io_submit(2) and io_getevents(2).
//!
//! A request is performed while it is submitted, which Linux also does if a file system has no better way.

use super::time::Unit;
use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::descriptor::Object;
use crate::linux::process::AioContext;
use crate::linux::thread::{SyscallError, Thread, Wait};
use nix::errno::Errno;
use nix::libc;
use std::rc::Rc;
use syscalls::Sysno;

/// The offset in `struct iocb` of `aio_buf`, which forms a `struct iovec` with the next field.
const BUFFER_OFFSET: u64 = 24;
/// The flag that asks for a notification through an eventfd (`IOCB_FLAG_RESFD`).
const NOTIFIES: u64 = 1;
/// The size of the memory that identifies a context. libaio reads it, and finds no ring of events there.
const CONTEXT_BYTES: u64 = 4096;

impl Thread {
    pub(super) async fn asynchronous_io(&mut self, call: Call) -> SyscallResult {
        let context = |id: u64| {
            self.process
                .aio_contexts
                .borrow()
                .get(&id)
                .cloned()
                .ok_or(Errno::EINVAL)
        };
        match_call!(call, {
            io_setup(_capacity: u32, result: Ptr) => {
                let (protection, flags) = (libc::PROT_READ as u64, (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64);
                let id = self.execute(Sysno::mmap, &[0, CONTEXT_BYTES, protection, flags, u64::MAX])?;
                self.process.aio_contexts.borrow_mut().insert(id, Rc::default());
                self.tracee.write(result, id)?;
                SUCCESS
            },
            io_destroy(id: u64) => {
                self.process.aio_contexts.borrow_mut().remove(&id).ok_or(Errno::EINVAL)?.waiters.notify();
                self.execute(Sysno::munmap, &[id, CONTEXT_BYTES]).and(SUCCESS)
            },
            // Every request has already completed.
            io_cancel() => Err(Errno::EINVAL.into()),
            io_submit(id: u64, count: u64, requests: Ptr) => {
                // The kernel can execute only one call per stop, so the thread repeats this one for each request.
                let (context, done) = (context(id)?, std::mem::take(&mut self.submitted_requests));
                if done == count {
                    return Ok(Outcome::Return(count));
                }
                match self.submit(&context, self.tracee.read(requests + done * size_of::<Ptr>() as u64)?).await {
                    Err(SyscallError::Errno(_)) if done > 0 => Ok(Outcome::Return(done)),
                    result => {
                        self.submitted_requests = result.map(|()| done + 1)?;
                        Ok(Outcome::Retry)
                    }
                }
            },
            io_getevents(id: u64, min: usize, max: usize, result: Ptr, timeout: Ptr) => {
                let (context, wait) = (context(id)?, Wait::until(self.read_timeout(timeout, Unit::Nanos)?));
                // MariaDB ends the thread that waits here by destroying the context.
                let process = self.process.clone();
                let is_destroyed = || !process.aio_contexts.borrow().contains_key(&id);
                let has_enough = |waker: &_| {
                    context.waiters.register(waker);
                    (context.events.borrow().len() >= min || is_destroyed()).then_some(())
                };
                self.block(wait, has_enough).await?;
                if is_destroyed() {
                    return Err(Errno::EINVAL.into());
                }
                let count = max.min(context.events.borrow().len());
                self.tracee.write_slice(result, &Vec::from_iter(context.events.borrow_mut().drain(..count)))?;
                Ok(Outcome::Return(count as u64))
            },
        })
    }

    /// Performs the request in the `struct iocb` at `address`, and adds its event to `context`.
    async fn submit(&mut self, context: &AioContext, address: Ptr) -> Result<(), SyscallError> {
        let [
            data,
            key_and_flags,
            opcode_and_fd,
            buffer,
            length,
            offset,
            _,
            notification,
        ] = self.tracee.read::<[u64; 8]>(address)?;
        let (flags, fd) = (key_and_flags >> 32, opcode_and_fd >> 32);
        let (number, iov, count) = match opcode_and_fd as u16 {
            // Whether an operation would block differs between machines.
            _ if flags as i32 & libc::RWF_NOWAIT != 0 => return Err(Errno::EOPNOTSUPP.into()),
            0 => (Sysno::preadv2, address + BUFFER_OFFSET, 1),
            1 => (Sysno::pwritev2, address + BUFFER_OFFSET, 1),
            2 => (Sysno::fsync, 0, 0),
            3 => (Sysno::fdatasync, 0, 0),
            7 => (Sysno::preadv2, buffer, length),
            8 => (Sysno::pwritev2, buffer, length),
            _ => return self.refuse("io_submit", Errno::EINVAL, false).map(drop),
        };
        let call = Call {
            number,
            registers: [fd, iov, count, offset, 0, flags],
        };
        let outcome = match number {
            _ if !self.tracee.has_descriptor(fd as Fd) => return Err(Errno::EBADF.into()),
            Sysno::preadv2 => Ok(Outcome::Passthrough),
            Sysno::pwritev2 => self.write_file(call).await,
            _ => self.sync(call).await,
        };
        let result = outcome.and_then(|outcome| match outcome {
            Outcome::Return(value) => Ok(value),
            _ => self.execute_call(call),
        });
        let result = match result {
            Err(SyscallError::Errno(errno)) => -(errno as i64) as u64,
            result => result?,
        };
        context.events.borrow_mut().push_back([data, address, result, 0]);
        context.waiters.notify();
        let event_file = self
            .process
            .file((notification >> 32) as Fd)
            .filter(|_| notification & NOTIFIES != 0);
        if let Some(Object::EventFd(counter)) = event_file.as_deref().map(|file| &file.object) {
            counter.add(1);
        }
        Ok(())
    }
}
