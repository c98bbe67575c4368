//! Asynchronous I/O of the kernel. See io_setup(2), io_submit(2) and io_getevents(2).
//!
//! A request is performed while it is submitted, which Linux also does if a file system has no better way.

use super::time::Unit;
use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::constant_names;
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

// The opcodes of requests.
const IOCB_CMD_PREAD: u16 = 0;
const IOCB_CMD_PWRITE: u16 = 1;
const IOCB_CMD_FSYNC: u16 = 2;
const IOCB_CMD_FDSYNC: u16 = 3;
const IOCB_CMD_PREADV: u16 = 7;
const IOCB_CMD_PWRITEV: u16 = 8;

/// A `struct iocb`.
struct Request {
    address: Ptr,
    /// The value that the program gets back in the event.
    data: u64,
    /// The flags of pwritev2(2).
    flags: u64,
    opcode: u16,
    fd: u64,
    buffer: Ptr,
    length: u64,
    offset: u64,
    /// The eventfd that counts the completion, if any.
    event_fd: Option<Fd>,
}

impl Request {
    fn decode(address: Ptr, words: [u64; 8]) -> Request {
        let notifies = words[7] & NOTIFIES != 0;
        Request {
            address,
            data: words[0],
            flags: words[1] >> 32,
            opcode: words[2] as u16,
            fd: words[2] >> 32,
            buffer: words[3],
            length: words[4],
            offset: words[5],
            event_fd: notifies.then_some((words[7] >> 32) as Fd),
        }
    }

    /// Returns the system call that has the same effect, if the opcode is supported.
    fn equivalent_call(&self) -> Option<Call> {
        let call = |number, iov, count| Call {
            number,
            registers: [self.fd, iov, count, self.offset, 0, self.flags],
        };

        Some(match self.opcode {
            IOCB_CMD_PREAD => call(Sysno::preadv2, self.address + BUFFER_OFFSET, 1),
            IOCB_CMD_PWRITE => call(Sysno::pwritev2, self.address + BUFFER_OFFSET, 1),
            IOCB_CMD_FSYNC => call(Sysno::fsync, 0, 0),
            IOCB_CMD_FDSYNC => call(Sysno::fdatasync, 0, 0),
            IOCB_CMD_PREADV => call(Sysno::preadv2, self.buffer, self.length),
            IOCB_CMD_PWRITEV => call(Sysno::pwritev2, self.buffer, self.length),
            _ => return None,
        })
    }
}

impl Thread {
    pub(super) async fn asynchronous_io(&mut self, call: Call) -> SyscallResult {
        match_call!(call, {
            io_setup(capacity: u32, result: Ptr) => self.io_setup(capacity, result),
            io_destroy(id: u64) => self.io_destroy(id),
            // Every request has already completed.
            io_cancel() => Err(Errno::EINVAL.into()),
            io_submit(id: u64, count: u64, requests: Ptr) => self.io_submit(id, count, requests).await,
            io_getevents() => self.io_getevents(call).await,
        })
    }

    fn aio_context(&self, id: u64) -> Result<Rc<AioContext>, Errno> {
        self.process
            .aio_contexts
            .borrow()
            .get(&id)
            .cloned()
            .ok_or(Errno::EINVAL)
    }

    fn io_setup(&self, capacity: u32, result: Ptr) -> SyscallResult {
        let is_initialized = self.tracee.read::<u64>(result)? == 0;
        if !is_initialized || capacity == 0 {
            return Err(Errno::EINVAL.into());
        }

        let protection = libc::PROT_READ as u64;
        let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64;
        let id = self.execute(Sysno::mmap, &[0, CONTEXT_BYTES, protection, flags, u64::MAX])?;

        self.process.aio_contexts.borrow_mut().insert(id, Rc::default());
        self.tracee.write(result, id)?;
        SUCCESS
    }

    fn io_destroy(&self, id: u64) -> SyscallResult {
        let context = self.process.aio_contexts.borrow_mut().remove(&id);
        context.ok_or(Errno::EINVAL)?.waiters.notify();
        self.execute(Sysno::munmap, &[id, CONTEXT_BYTES]).and(SUCCESS)
    }

    /// Submits requests until one is invalid. Its error is reported only if it is the first.
    async fn io_submit(&mut self, id: u64, count: u64, requests: Ptr) -> SyscallResult {
        let context = self.aio_context(id)?;
        for index in 0..count {
            let request = self.tracee.read(requests + index * size_of::<Ptr>() as u64)?;
            match self.submit(&context, request).await {
                Err(SyscallError::Errno(_)) if index > 0 => return Ok(Outcome::Return(index)),
                result => result?,
            }
        }
        Ok(Outcome::Return(count))
    }

    /// Waits for `min` events or the timeout, and moves up to `max` events to `result`. See io_getevents(2).
    async fn io_getevents(&mut self, call: Call) -> SyscallResult {
        decode!(call, id: u64, min: usize, max: usize, result: Ptr, timeout: Ptr);
        let context = self.aio_context(id)?;
        let wait = Wait::until(self.read_timeout(timeout, Unit::Nanos)?);

        // MariaDB ends the thread that waits here by destroying the context.
        let process = self.process.clone();
        let is_destroyed = || !process.aio_contexts.borrow().contains_key(&id);
        let can_return = |waker: &_| {
            context.waiters.register(waker);
            (context.events.borrow().len() >= min || is_destroyed()).then_some(())
        };
        self.block(wait, can_return).await?;
        if is_destroyed() {
            return Err(Errno::EINVAL.into());
        }

        let count = max.min(context.events.borrow().len());
        let events: Vec<_> = context.events.borrow_mut().drain(..count).collect();
        self.tracee.write_slice(result, &events)?;
        Ok(Outcome::Return(count as u64))
    }

    /// Performs the request in the `struct iocb` at `address`, and adds its event to `context`.
    async fn submit(&mut self, context: &AioContext, address: Ptr) -> Result<(), SyscallError> {
        let request = Request::decode(address, self.tracee.read(address)?);
        // Whether an operation would block differs between machines.
        if request.flags as i32 & libc::RWF_NOWAIT != 0 {
            return self.refuse_with_fallback("io_submit(RWF_NOWAIT)", Errno::EOPNOTSUPP);
        }
        let Some(call) = request.equivalent_call() else {
            return self.refuse(
                &self.name_with(constant_names::aio_command(request.opcode)),
                Errno::EINVAL,
            );
        };
        if !self.tracee.has_descriptor(request.fd as Fd) {
            return Err(Errno::EBADF.into());
        }

        // A request that fails still completes, with the negated error number as its result.
        let result = match self.perform_request(call).await {
            Err(SyscallError::Errno(errno)) => -(errno as i64) as u64,
            result => result?,
        };
        // A `struct io_event`, whose secondary result is unused.
        let event = [request.data, address, result, 0];
        context.events.borrow_mut().push_back(event);
        context.waiters.notify();

        if let Some(fd) = request.event_fd
            && let Some(file) = self.process.file(fd)
            && let Object::EventFd(counter) = &file.object
        {
            counter.add(1);
        }
        Ok(())
    }

    /// Performs a read, write or sync, and returns its result.
    async fn perform_request(&mut self, call: Call) -> Result<u64, SyscallError> {
        let outcome = match call.number {
            Sysno::preadv2 => Outcome::Passthrough,
            Sysno::pwritev2 => self.write_file(call).await?,
            _ => self.sync(call).await?,
        };
        match outcome {
            Outcome::Return(value) => Ok(value),
            _ => self.execute_call(call),
        }
    }
}
