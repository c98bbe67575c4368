//! Creating, duplicating and closing descriptors.

use super::{Outcome, SUCCESS, SyscallResult};
use crate::linux::counter::Counter;
use crate::linux::descriptor::{Descriptor, Object};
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

/// Returns the arguments of `socket` for a placeholder. All calls that create descriptors use the bits of `O_CLOEXEC`
/// and `O_NONBLOCK` for their flags.
fn placeholder_args(flags: u64) -> [u64; 3] {
    [libc::AF_UNIX as u64, (libc::SOCK_DGRAM | flags as i32 & libc::O_CLOEXEC) as u64, 0]
}

fn descriptor(object: Object, flags: u64) -> Option<Descriptor> {
    Some(Descriptor::new(object, flags as i32 & libc::O_NONBLOCK != 0))
}

impl Thread {
    /// Returns the error for a descriptor that a call cannot use, which is `error` unless the descriptor is closed.
    pub(super) fn descriptor_error(&self, fd: u64, error: Errno) -> Errno {
        if self.tracee.has_descriptor(fd as i32) { error } else { Errno::EBADF }
    }

    /// Ends the current call by returning a new descriptor for `object`.
    pub(super) fn open_object(&self, object: Object, flags: u64) -> SyscallResult {
        let fd = self.execute(Sysno::socket, &placeholder_args(flags))?;
        self.process.set_descriptor(fd, descriptor(object, flags));
        Ok(Outcome::Return(fd))
    }

    /// Ends the current call by writing new descriptors for two objects to `array`.
    pub(super) fn open_pair(&self, objects: [Object; 2], array: u64, flags: u64) -> SyscallResult {
        self.execute(Sysno::socketpair, &[&placeholder_args(flags)[..], &[array]].concat())?;
        for (fd, object) in self.tracee.read::<[u32; 2]>(array)?.into_iter().zip(objects) {
            self.process.set_descriptor(fd.into(), descriptor(object, flags));
        }
        SUCCESS
    }

    pub(super) fn pipe(&self, array: u64, flags: u64) -> SyscallResult {
        let (reader, writer) = pipe();
        self.open_pair([Object::PipeReader(reader), Object::PipeWriter(writer)], array, flags)
    }

    pub(super) fn create_event_file(&self, syscall: Sysno, a: u64, b: u64) -> SyscallResult {
        let counter = |flags: u64| Counter::new((a as u32).into(), flags as i32 & libc::EFD_SEMAPHORE != 0);
        match syscall {
            Sysno::epoll_create => self.open_object(Object::Epoll(Epoll::default()), 0),
            Sysno::epoll_create1 => self.open_object(Object::Epoll(Epoll::default()), a),
            Sysno::eventfd => self.open_object(Object::EventFd(counter(0)), 0),
            Sysno::eventfd2 => self.open_object(Object::EventFd(counter(b)), b),
            _ => {
                self.open_object(Object::TimerFd { clock_id: a, expiries: Rc::default(), timer: RefCell::default() }, b)
            }
        }
    }

    pub(super) fn signalfd(&self, fd: u64, mask_address: u64, mask_bytes: u64, flags: u64) -> SyscallResult {
        let mask = self.tracee.read::<u64>(mask_address)?;
        let fd = self.execute(Sysno::signalfd4, &[fd, mask_address, mask_bytes, flags | libc::O_NONBLOCK as u64])?;
        match self.process.file(fd).as_deref().map(|file| &file.object) {
            Some(Object::SignalFd(known)) => known.mask.set(mask),
            _ => {
                let object = Object::SignalFd(SignalFd { mask: mask.into(), state: self.machine.signals.clone() });
                self.process.set_descriptor(fd, descriptor(object, flags));
            }
        }
        Ok(Outcome::Return(fd))
    }

    pub(super) fn close(&self, syscall: Sysno, [first, last, flags, ..]: [u64; 6]) -> SyscallResult {
        if syscall == Sysno::close {
            self.process.set_descriptor(first, None);
        } else if flags as u32 & libc::CLOSE_RANGE_CLOEXEC == 0 {
            let closed = first as u32..=last as u32;
            self.process.descriptors.borrow_mut().retain(|fd, _| !closed.contains(&(*fd as u32)));
        }
        Ok(Outcome::Passthrough)
    }

    pub(super) fn duplicate(&self, syscall: Sysno, args: [u64; 6]) -> SyscallResult {
        let fd = self.execute(syscall, &args)?;
        self.process.set_descriptor(fd, self.process.descriptor(args[0]));
        Ok(Outcome::Return(fd))
    }

    pub(super) async fn fcntl(&mut self, args @ [fd, command, value, ..]: [u64; 6]) -> SyscallResult {
        match (command as i32, self.process.file(fd)) {
            (libc::F_DUPFD | libc::F_DUPFD_CLOEXEC, _) => self.duplicate(Sysno::fcntl, args),
            (libc::F_SETLKW, _) => self.lock_file(Sysno::fcntl, args, [fd, libc::F_SETLK as u64, value]).await,
            (libc::F_OFD_SETLKW, _) => self.lock_file(Sysno::fcntl, args, [fd, libc::F_OFD_SETLK as u64, value]).await,
            (libc::F_GETFL, Some(file)) => {
                let nonblocking = if file.is_nonblocking.get() { libc::O_NONBLOCK } else { 0 };
                Ok(Outcome::Return((libc::O_RDWR | nonblocking) as u64))
            }
            (libc::F_SETFL, Some(file)) => {
                file.is_nonblocking.set(value as i32 & libc::O_NONBLOCK != 0);
                SUCCESS
            }
            (libc::F_GETPIPE_SZ | libc::F_SETPIPE_SZ, Some(_)) => Ok(Outcome::Return(CAPACITY_BYTES as u64)),
            _ => Ok(Outcome::Passthrough),
        }
    }

    pub(super) fn ioctl(&self, fd: u64, request: u64, value: u64) -> SyscallResult {
        let Some(file) = self.process.file(fd) else { return Ok(Outcome::Passthrough) };
        let host = self.machine.host.id();
        match (u64::from(request as u32), &file.object) {
            (libc::FIONBIO, _) => file.is_nonblocking.set(self.tracee.read::<i32>(value)? != 0),
            (libc::FIONREAD, object) => self.tracee.write(value, object.unread_bytes() as u32)?,
            (libc::TIOCOUTQ, Object::Tcp(socket)) => {
                self.tracee.write(value, socket.with_stream(|stream| stream.queued_bytes()).unwrap_or(0) as u32)?
            }
            (libc::SIOCGIFCONF, _) => {
                let ([capacity, address], all) = (self.tracee.read::<[u64; 2]>(value)?, interfaces::list(host));
                let count =
                    if address == 0 { all.len() } else { all.len().min(capacity as u32 as usize / REQUEST_BYTES) };
                self.tracee.write_slice(address, &all[..if address == 0 { 0 } else { count }])?;
                self.tracee.write(value, (count * REQUEST_BYTES) as u32)?;
            }
            (request @ libc::SIOCGIFNAME..=libc::SIOCGIFINDEX, _) => {
                self.tracee.write(value, interfaces::query(host, request, self.tracee.read(value)?)?)?
            }
            _ => return Ok(Outcome::Passthrough),
        }
        SUCCESS
    }
}
