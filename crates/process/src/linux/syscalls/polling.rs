//! Waiting for descriptors and futexes.

use super::time::Unit;
use super::{Outcome, SUCCESS, SyscallResult};
use crate::linux::clock::Deadline;
use crate::linux::descriptor::{Object, OpenFile};
use crate::linux::epoll::Pollable;
use crate::linux::futex::Futex;
use crate::linux::readiness::{READABLE, WRITABLE};
use crate::linux::thread::{SyscallError, Thread, Wait, unsupported};
use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use std::rc::Rc;
use syscalls::Sysno;

/// The largest number of descriptors that a process can have.
const MAX_DESCRIPTORS: u64 = 4096;
/// The system calls that return the number of ready descriptors.
pub(super) const POLLS: [Sysno; 7] = [
    Sysno::poll,
    Sysno::ppoll,
    Sysno::select,
    Sysno::pselect6,
    Sysno::epoll_wait,
    Sysno::epoll_pwait,
    Sysno::epoll_pwait2,
];

impl Thread {
    /// Returns the deadline for a timeout in milliseconds, where a negative one is infinite.
    fn deadline_after_ms(&self, timeout: u64) -> Option<Deadline> {
        self.deadline_after(u64::try_from(timeout as i32).ok().map(|millis| millis * 1_000_000))
    }

    /// Waits until one of the descriptors has one of its events, and returns the events of each. Negative descriptors
    /// are ignored.
    async fn poll_descriptors(
        &mut self,
        interests: &[(i32, PollFlags)],
        wait: Wait,
    ) -> Result<Vec<PollFlags>, SyscallError> {
        let files: Vec<Option<Rc<OpenFile>>> = interests.iter().map(|(fd, _)| self.process.file(*fd as u64)).collect();
        let tracee = self.tracee;
        let ready = self.block(wait, |waker| {
            let poll = |(&(fd, interest), file): (&(i32, PollFlags), &Option<Rc<OpenFile>>)| match file {
                Some(file) => file.poll_for(interest, waker),
                None if fd < 0 => PollFlags::empty(),
                None if !tracee.has_descriptor(fd) => PollFlags::POLLNVAL,
                // A file of the kernel is always ready.
                None => interest & (READABLE | WRITABLE),
            };
            let events: Vec<PollFlags> = interests.iter().zip(&files).map(poll).collect();
            events.iter().any(|events| !events.is_empty()).then_some(events)
        });
        Ok(ready.await?.unwrap_or_else(|| vec![PollFlags::empty(); interests.len()]))
    }

    pub(super) async fn poll(&mut self, syscall: Sysno, [array, count, timeout, mask, ..]: [u64; 6]) -> SyscallResult {
        let wait = match syscall {
            Sysno::poll => Wait::until(self.deadline_after_ms(timeout)),
            _ => Wait { mask_address: mask, ..Wait::until(self.read_timeout(timeout, Unit::Nanos)?) },
        };
        if count > MAX_DESCRIPTORS {
            return Err(Errno::EINVAL.into());
        }
        // The second word of a `struct pollfd` holds the requested and the returned events.
        let mut entries = self.tracee.read_slice::<[i32; 2]>(array, count as usize)?;
        let interests: Vec<_> =
            entries.iter().map(|[fd, events]| (*fd, PollFlags::from_bits_retain(*events as i16))).collect();
        let ready = self.poll_descriptors(&interests, wait).await?;
        for ([_, events], ready) in entries.iter_mut().zip(&ready) {
            *events = *events & 0xffff | i32::from(ready.bits()) << 16;
        }
        self.tracee.write_slice(array, &entries)?;
        Ok(Outcome::Return(ready.iter().filter(|events| !events.is_empty()).count() as u64))
    }

    pub(super) async fn select(&mut self, syscall: Sysno, args: [u64; 6]) -> SyscallResult {
        let [count, read_set, write_set, except_set, timeout, mask] = args;
        let (unit, mask) = if syscall == Sysno::select { (Unit::Micros, 0) } else { (Unit::Nanos, mask) };
        let mask_address = self.tracee.read_optional(mask)?.unwrap_or(0);
        let wait = Wait { mask_address, ..Wait::until(self.read_timeout(timeout, unit)?) };
        let count = u64::from(count as u32).min(MAX_DESCRIPTORS) as usize;
        let sets = [(read_set, PollFlags::POLLIN), (write_set, PollFlags::POLLOUT), (except_set, PollFlags::POLLPRI)];
        let sets = sets.into_iter().filter(|(address, _)| *address != 0);
        let mut interests = Vec::new();
        for (address, event) in sets.clone() {
            let bits = self.tracee.read_slice::<u8>(address, count.div_ceil(8))?;
            let is_member = |fd: &usize| bits[fd / 8] >> (fd % 8) & 1 == 1;
            // This simulator has no urgent data.
            interests.extend(
                (0..count).filter(is_member).filter(|_| event != PollFlags::POLLPRI).map(|fd| (fd as i32, event)),
            );
        }
        let ready = self.poll_descriptors(&interests, wait).await?;
        if ready.contains(&PollFlags::POLLNVAL) {
            return Err(Errno::EBADF.into());
        }
        let ready: Vec<_> = interests.iter().zip(ready).filter(|(_, events)| !events.is_empty()).collect();
        for (address, event) in sets {
            let mut bits = vec![0u8; count.div_ceil(8)];
            for ((fd, _), _) in ready.iter().filter(|((_, interest), _)| *interest == event) {
                bits[*fd as usize / 8] |= 1 << (fd % 8);
            }
            self.tracee.write_slice(address, &bits)?;
        }
        self.tracee.write_optional(timeout, unit.split(self.time_left(wait.deadline)))?;
        Ok(Outcome::Return(ready.len() as u64))
    }

    pub(super) fn epoll_ctl(&self, epoll_fd: u64, operation: i32, fd: u64, event: u64) -> SyscallResult {
        let epoll = self.process.file(epoll_fd).ok_or(Errno::EBADF)?;
        let Object::Epoll(epoll) = &epoll.object else { return Err(Errno::EINVAL.into()) };
        let file = self.process.file(fd).ok_or_else(|| self.descriptor_error(fd, Errno::EPERM))?;
        let event = if operation == libc::EPOLL_CTL_DEL { [0; 3] } else { self.tracee.read(event)? };
        epoll.control(operation, fd as i32, file, event)?;
        SUCCESS
    }

    pub(super) async fn epoll_wait(&mut self, syscall: Sysno, args: [u64; 6]) -> SyscallResult {
        let [fd, array, limit, timeout, mask, _] = args;
        let file = self.process.file(fd).ok_or(Errno::EBADF)?;
        let (Object::Epoll(epoll), limit @ 1..) = (&file.object, limit as i32) else {
            return Err(Errno::EINVAL.into());
        };
        let deadline = match syscall {
            Sysno::epoll_pwait2 => self.read_timeout(timeout, Unit::Nanos)?,
            _ => self.deadline_after_ms(timeout),
        };
        let mask_address = if syscall == Sysno::epoll_wait { 0 } else { mask };
        let wait = Wait { mask_address, ends_after_pause: true, ..Wait::until(deadline) };
        let take_events =
            |waker: &_| Some(epoll.take_events(limit as usize, waker)).filter(|events| !events.is_empty());
        let events = self.block(wait, take_events).await?.unwrap_or_default();
        self.tracee.write_slice(array, &events)?;
        Ok(Outcome::Return(events.len() as u64))
    }

    pub(super) async fn futex(&mut self, [address, operation, value, timeout, _, third]: [u64; 6]) -> SyscallResult {
        let (flags, value) = (operation as i32, value as u32);
        let operation = flags & libc::FUTEX_CMD_MASK;
        let has_bitset = matches!(operation, libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAKE_BITSET);
        let futex = Futex {
            process: self.process.leader,
            address,
            bitset: if has_bitset { third as u32 } else { u32::MAX },
            is_shared: flags & libc::FUTEX_PRIVATE_FLAG == 0,
        };
        let deadline = match operation {
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
                return Ok(Outcome::Return(self.machine.futexes.wake(futex, value.into())));
            }
            // Waking a thread instead of moving it to the other futex is a spurious wake-up, which is allowed.
            libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => {
                return Ok(Outcome::Return(self.machine.futexes.wake(futex, u64::MAX)));
            }
            libc::FUTEX_WAIT => self.read_timeout(timeout, Unit::Nanos)?,
            libc::FUTEX_WAIT_BITSET if flags & libc::FUTEX_CLOCK_REALTIME != 0 => {
                self.read_deadline(timeout, libc::CLOCK_REALTIME as u64)?
            }
            libc::FUTEX_WAIT_BITSET => self.read_deadline(timeout, libc::CLOCK_MONOTONIC as u64)?,
            _ => return Err(unsupported(format!("futex operation {operation}"))),
        };
        if self.tracee.read::<u32>(address)? != value {
            return Err(Errno::EAGAIN.into());
        }
        let waiter = self.machine.futexes.add_waiter(futex);
        let woken = self.block(Wait::restartable(deadline), |waker| (waiter.register(waker) > 0).then_some(()));
        woken.await?.map_or(Err(Errno::ETIMEDOUT.into()), |()| SUCCESS)
    }
}
