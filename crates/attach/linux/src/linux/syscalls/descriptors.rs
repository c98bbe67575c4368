//! Creating, duplicating and closing descriptors.

use super::{Call, ClockId, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::counter::Counter;
use crate::linux::descriptor::{Descriptor, Object, OpenFile};
use crate::linux::epoll::Epoll;
use crate::linux::interfaces::{self, REQUEST_BYTES};
use crate::linux::signals::SignalFd;
use crate::linux::thread::Thread;
use crate::pipe::{CAPACITY_BYTES, pipe};
use nix::errno::Errno;
use nix::libc;
use std::cell::RefCell;
use std::rc::Rc;
use syscalls::Sysno;

/// The last of the ioctls that concern routes and interfaces, which begin with `SIOCADDRT`.
const LAST_NETWORK_IOCTL: u64 = 0x89ff;

/// Returns the arguments of `socket` for a placeholder. All calls that create descriptors use the bits of `O_CLOEXEC`
/// and `O_NONBLOCK` for their flags.
fn placeholder_args(flags: i32) -> [u64; 3] {
    [
        libc::AF_UNIX as u64,
        (libc::SOCK_DGRAM | flags & libc::O_CLOEXEC) as u64,
        0,
    ]
}

impl Thread {
    /// Returns the simulated file of a descriptor. Fails with `EBADF` if that is closed, and with `error` if it is a file
    /// of the kernel.
    pub(super) fn simulated_file(&self, fd: Fd, error: Errno) -> Result<Rc<OpenFile>, Errno> {
        match self.process.file(fd) {
            Some(file) => Ok(file),
            None if self.tracee.has_descriptor(fd) => Err(error),
            None => Err(Errno::EBADF),
        }
    }

    /// Makes the kernel's new descriptor `fd` the placeholder of `object`.
    pub(super) fn install_object(&self, fd: Fd, object: Object, flags: i32) {
        let file = self.machine.open(object, flags);
        self.process.set_descriptor(fd, Some(Descriptor::Simulated(file)));
    }

    /// Ends the current call by returning a new descriptor for `file`.
    pub(super) fn return_file(&self, file: Rc<OpenFile>, flags: i32) -> SyscallResult {
        let fd = self.execute(Sysno::socket, &placeholder_args(flags))?;
        self.process.set_descriptor(fd as Fd, Some(Descriptor::Simulated(file)));
        Ok(Outcome::Return(fd))
    }

    /// Ends the current call by writing new descriptors for two sockets to `array`.
    pub(super) fn open_pair(&self, sockets: [Object; 2], array: Ptr, flags: i32) -> SyscallResult {
        let [family, socket_type, protocol] = placeholder_args(flags);
        self.execute(Sysno::socketpair, &[family, socket_type, protocol, array])?;
        self.install_pair(sockets, array, flags)
    }

    /// Makes the two descriptors that the kernel has written to `array` the placeholders of `objects`.
    fn install_pair(&self, objects: [Object; 2], array: Ptr, flags: i32) -> SyscallResult {
        for (fd, object) in self.tracee.read::<[Fd; 2]>(array)?.into_iter().zip(objects) {
            self.install_object(fd, object, flags);
        }
        SUCCESS
    }

    pub(super) fn pipe(&self, call: Call, array: Ptr, flags: i32) -> SyscallResult {
        self.execute_call(call)?;
        let (reader, writer) = pipe();
        self.install_pair([Object::PipeReader(reader), Object::PipeWriter(writer)], array, flags)
    }

    pub(super) fn create_event_file(&self, call: Call) -> SyscallResult {
        let counter = |initial: u32, flags: i32| Counter::new(initial.into(), flags & libc::EFD_SEMAPHORE != 0);
        let (object, flags) = match_call!(call, {
            epoll_create() => (Object::Epoll(Epoll::default()), 0),
            epoll_create1(flags: i32) => (Object::Epoll(Epoll::default()), flags),
            eventfd(initial: u32) => (Object::EventFd(counter(initial, 0)), 0),
            eventfd2(initial: u32, flags: i32) => (Object::EventFd(counter(initial, flags)), flags),
            timerfd_create(clock_id: ClockId, flags: i32) =>
                (Object::TimerFd { clock_id, expiries: Rc::default(), timer: RefCell::default() }, flags),
        });

        let fd = self.execute_call(call)?;
        self.install_object(fd as Fd, object, flags);
        Ok(Outcome::Return(fd))
    }

    pub(super) fn signalfd(&self, fd: Fd, mask_address: Ptr, mask_bytes: u64, flags: i32) -> SyscallResult {
        let args = [fd as u64, mask_address, mask_bytes, (flags | libc::O_NONBLOCK) as u64];
        let fd = self.execute(Sysno::signalfd4, &args)? as Fd;
        let mask = self.tracee.read::<u64>(mask_address)?;

        match self.process.file(fd).as_deref().map(|file| &file.object) {
            Some(Object::SignalFd(known)) => known.mask.set(mask),
            _ => {
                let object = Object::SignalFd(SignalFd {
                    mask: mask.into(),
                    state: self.machine.signals.clone(),
                });
                self.install_object(fd, object, flags);
            }
        }
        Ok(Outcome::Return(fd as u64))
    }

    pub(super) fn close(&self, call: Call) -> SyscallResult {
        decode!(call, first: u32, last: u32, flags: u32);
        // With any other flag, `close_range` closes nothing yet, or fails.
        let closes_range = flags & !libc::CLOSE_RANGE_UNSHARE == 0;
        if call.number == Sysno::close {
            self.process.set_descriptor(first as Fd, None);
        } else if closes_range {
            self.process
                .descriptors
                .borrow_mut()
                .retain(|fd, _| !(first..=last).contains(&(*fd as u32)));
        }
        Ok(Outcome::Passthrough)
    }

    /// Ends a call for which the kernel has returned `copy`, a duplicate of `fd`.
    pub(super) fn finish_duplicate(&self, fd: Fd, copy: u64) -> SyscallResult {
        self.process.set_descriptor(copy as Fd, self.process.descriptor(fd));
        Ok(Outcome::Return(copy))
    }

    pub(super) async fn fcntl(&mut self, call: Call, fd: Fd, command: i32, value: u64) -> SyscallResult {
        match (command, self.process.file(fd)) {
            (libc::F_DUPFD | libc::F_DUPFD_CLOEXEC, _) => self.finish_duplicate(fd, self.execute_call(call)?),
            (libc::F_SETLKW, _) => self.lock_file(call, libc::F_SETLK, value).await,
            (libc::F_OFD_SETLKW, _) => self.lock_file(call, libc::F_OFD_SETLK, value).await,
            (libc::F_GETFL, Some(file)) => Ok(Outcome::Return(file.flags() as u64)),
            (libc::F_SETFL, Some(file)) => {
                file.set_flags(value as i32);
                SUCCESS
            }
            (libc::F_GETPIPE_SZ | libc::F_SETPIPE_SZ, Some(file)) if file.object.is_pipe() => {
                Ok(Outcome::Return(CAPACITY_BYTES as u64))
            }
            _ => Ok(Outcome::Passthrough),
        }
    }

    pub(super) fn ioctl(&self, fd: Fd, request: u32, value: Ptr) -> SyscallResult {
        let Some(file) = self.process.file(fd) else {
            return Ok(Outcome::Passthrough);
        };

        match (u64::from(request), &file.object) {
            (libc::FIONBIO, _) => match self.tracee.read::<i32>(value)? {
                0 => file.set_flags(file.flags() & !libc::O_NONBLOCK),
                _ => file.set_flags(file.flags() | libc::O_NONBLOCK),
            },
            (libc::FIONREAD, object) if object.is_socket() || object.is_pipe() => {
                self.tracee.write(value, object.unread_bytes()? as u32)?
            }
            (libc::TIOCOUTQ, Object::Tcp(socket)) => {
                let queued_bytes = socket.with_stream(|stream| stream.queued_bytes()).unwrap_or(0);
                self.tracee.write(value, queued_bytes as u32)?;
            }
            (libc::SIOCGIFCONF, _) => self.list_interfaces(value)?,
            (request, _) if interfaces::QUERIES.contains(&request) => {
                let response = interfaces::query(self.machine.host.id(), request, self.tracee.read(value)?)?;
                self.tracee.write(value, response)?;
            }
            (libc::SIOCADDRT..=LAST_NETWORK_IOCTL, object) if object.is_socket() => {
                return self.refuse_network_ioctl(request);
            }
            _ => return Ok(Outcome::Passthrough),
        }
        SUCCESS
    }

    /// Completes the `struct ifconf` at `address`. If it has no buffer, reports only the size that one would need.
    fn list_interfaces(&self, address: Ptr) -> Result<(), Errno> {
        let [capacity, buffer] = self.tracee.read::<[u64; 2]>(address)?;
        let all = interfaces::list(self.machine.host.id());

        let mut count = all.len();
        if buffer != 0 {
            count = count.min(capacity as u32 as usize / REQUEST_BYTES);
            self.tracee.write_slice(buffer, &all[..count])?;
        }
        self.tracee.write(address, (count * REQUEST_BYTES) as u32)
    }
}
