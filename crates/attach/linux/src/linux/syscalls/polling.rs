//! Waiting for descriptors and futexes.

use super::time::Unit;
use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call, non_null, signal_mask};
use crate::linux::clock::Deadline;
use crate::linux::constant_names;
use crate::linux::descriptor::{Object, OpenFile};
use crate::linux::epoll::Pollable;
use crate::linux::futex::Futex;
use crate::linux::readiness::{ALWAYS_REPORTED, READABLE, WRITABLE};
use crate::linux::thread::{SyscallError, Thread, Wait};
use crate::linux::tracee::Tracee;
use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;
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

/// A descriptor, and the events for which a thread waits on it.
#[derive(Clone, Copy)]
struct Interest {
    fd: Fd,
    events: PollFlags,
}

impl Interest {
    /// Decodes a `struct pollfd`. The lower half of its second word holds the requested events.
    fn from_pollfd([fd, events]: [i32; 2]) -> Interest {
        Interest {
            fd,
            events: PollFlags::from_bits_retain(events as i16),
        }
    }

    /// Encodes a `struct pollfd`, with the `returned` events in the upper half of its second word.
    fn answer_pollfd(&self, returned: PollFlags) -> [i32; 2] {
        let requested = i32::from(self.events.bits()) & 0xffff;
        [self.fd, requested | (i32::from(returned.bits()) << 16)]
    }
}

/// One of the bit sets that select(2) takes.
struct DescriptorSet {
    /// The address, or 0 if the set is absent.
    address: Ptr,
    /// The number of bits.
    count: usize,
    /// The events that make a member ready.
    events: PollFlags,
}

impl DescriptorSet {
    /// Appends an interest for each member of the set.
    fn read(&self, tracee: Tracee, interests: &mut Vec<Interest>) -> Result<(), Errno> {
        if self.address == 0 {
            return Ok(());
        }

        let bits = tracee.read_slice::<u8>(self.address, self.count.div_ceil(8))?;
        let members = (0..self.count).filter(|fd| bits[fd / 8] & (1 << (fd % 8)) != 0);
        interests.extend(members.map(|fd| Interest {
            fd: fd as Fd,
            events: self.events,
        }));
        Ok(())
    }

    /// Replaces the members with the descriptors that are `ready` for the events of the set.
    fn write(&self, tracee: Tracee, ready: &[Interest]) -> Result<(), Errno> {
        if self.address == 0 {
            return Ok(());
        }

        let mut bits = vec![0u8; self.count.div_ceil(8)];
        for Interest { fd, .. } in ready.iter().filter(|interest| interest.events == self.events) {
            bits[*fd as usize / 8] |= 1 << (fd % 8);
        }
        tracee.write_slice(self.address, &bits)
    }
}

impl Thread {
    /// Returns the deadline for a timeout in milliseconds, where a negative one is infinite.
    fn deadline_after_ms(&self, timeout_ms: i32) -> Option<Deadline> {
        self.deadline_after(u64::try_from(timeout_ms).ok().map(Duration::from_millis))
    }

    /// Waits until one of the descriptors has one of its events, and returns the events of each. Negative descriptors
    /// are ignored. The events `always_reported` count for every descriptor.
    async fn poll_descriptors(
        &mut self,
        interests: &[Interest],
        always_reported: PollFlags,
        wait: Wait,
    ) -> Result<Vec<PollFlags>, SyscallError> {
        let files: Vec<Option<Rc<OpenFile>>> = interests
            .iter()
            .map(|interest| self.process.file(interest.fd))
            .collect();
        let tracee = self.tracee;

        let poll_all = |waker: &Waker| {
            let mut all_events = Vec::with_capacity(interests.len());
            for (interest, file) in interests.iter().zip(&files) {
                let events = match file {
                    Some(file) => file.poll(waker) & (interest.events | always_reported),
                    None if interest.fd < 0 => PollFlags::empty(),
                    None if !tracee.has_descriptor(interest.fd) => PollFlags::POLLNVAL,
                    // A file of the kernel is always ready.
                    None => interest.events & (READABLE | WRITABLE),
                };
                all_events.push(events);
            }
            let is_any_ready = all_events.iter().any(|events| !events.is_empty());
            is_any_ready.then_some(all_events)
        };

        let ready = self.block(wait, poll_all).await?;
        Ok(ready.unwrap_or_else(|| vec![PollFlags::empty(); interests.len()]))
    }

    pub(super) async fn poll(&mut self, call: Call) -> SyscallResult {
        decode!(call, array: Ptr, count: u64);
        let wait = match_call!(call, {
            poll(_array: Ptr, _count: u64, timeout_ms: i32) => Wait::until(self.deadline_after_ms(timeout_ms)),
            ppoll(_array: Ptr, _count: u64, timeout: Ptr, mask: Ptr, mask_bytes: i64) => Wait {
                mask_address: signal_mask(mask, mask_bytes)?,
                ..Wait::until(self.read_timeout(timeout, Unit::Nanos)?)
            },
        });
        if count > MAX_DESCRIPTORS {
            return Err(Errno::EINVAL.into());
        }

        let entries = self.tracee.read_slice::<[i32; 2]>(array, count as usize)?;
        let interests: Vec<_> = entries.into_iter().map(Interest::from_pollfd).collect();

        let ready = self.poll_descriptors(&interests, ALWAYS_REPORTED, wait).await?;
        let answers: Vec<_> = interests
            .iter()
            .zip(&ready)
            .map(|(interest, events)| interest.answer_pollfd(*events))
            .collect();
        self.tracee.write_slice(array, &answers)?;

        let ready_count = ready.iter().filter(|events| !events.is_empty()).count();
        Ok(Outcome::Return(ready_count as u64))
    }

    /// Handles `select` and `pselect6`. Leaves only the ready descriptors in the sets, and the time left in `timeout`.
    pub(super) async fn select(&mut self, call: Call) -> SyscallResult {
        decode!(call, count: i32, read_set: Ptr, write_set: Ptr, except_set: Ptr, timeout: Ptr, mask: Ptr);
        let (unit, wait) = if call.number == Sysno::select {
            (Unit::Micros, Wait::until(self.read_select_timeout(timeout)?))
        } else {
            // The argument of `pselect6` points to the address and the size of the signal mask.
            let [mask, mask_bytes] = self.tracee.read_optional::<[u64; 2]>(mask)?.unwrap_or_default();
            let wait = Wait {
                mask_address: signal_mask(mask, mask_bytes as i64)?,
                ..Wait::until(self.read_timeout(timeout, Unit::Nanos)?)
            };
            (Unit::Nanos, wait)
        };

        let count = u64::try_from(count).or(Err(Errno::EINVAL))?.min(MAX_DESCRIPTORS) as usize;
        let set = |address, events| DescriptorSet { address, count, events };
        let sets = [
            set(read_set, PollFlags::POLLIN | ALWAYS_REPORTED),
            set(write_set, PollFlags::POLLOUT | PollFlags::POLLERR),
            set(except_set, PollFlags::POLLPRI),
        ];
        let mut interests = Vec::new();
        for set in &sets {
            set.read(self.tracee, &mut interests)?;
        }

        let events = self.poll_descriptors(&interests, PollFlags::empty(), wait).await?;
        if events.contains(&PollFlags::POLLNVAL) {
            return Err(Errno::EBADF.into());
        }
        let ready: Vec<Interest> = interests
            .into_iter()
            .zip(events)
            .filter(|(_, events)| !events.is_empty())
            .map(|(interest, _)| interest)
            .collect();

        for set in &sets {
            set.write(self.tracee, &ready)?;
        }
        self.tracee
            .write_optional(timeout, unit.split(self.time_left(wait.deadline)))?;
        Ok(Outcome::Return(ready.len() as u64))
    }

    pub(super) fn epoll_ctl(&self, call: Call) -> SyscallResult {
        decode!(call, epoll_fd: Fd, operation: i32, fd: Fd, event: Ptr);
        let event = if operation == libc::EPOLL_CTL_DEL {
            [0; 3]
        } else {
            self.tracee.read(event)?
        };
        let file = self.simulated_file(fd, Errno::EPERM)?;
        let instance = self.simulated_file(epoll_fd, Errno::EINVAL)?;
        let Object::Epoll(epoll) = &instance.object else {
            return Err(Errno::EINVAL.into());
        };

        if let Object::Epoll(_) = file.object {
            // The placeholders are real instances, so the kernel rejects a cycle of them.
            self.execute_call(call)?;
        }
        epoll.control(operation, fd, file, event)?;
        SUCCESS
    }

    pub(super) async fn epoll_wait(&mut self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, array: Ptr, limit: i32, timeout: u64, mask: Ptr, mask_bytes: i64);
        let file = self.simulated_file(fd, Errno::EINVAL)?;
        let Object::Epoll(epoll) = &file.object else {
            return Err(Errno::EINVAL.into());
        };
        if limit <= 0 {
            return Err(Errno::EINVAL.into());
        }

        // `timeout` is the address of a `timespec` for `epoll_pwait2`, and otherwise a number of milliseconds.
        let deadline = match call.number {
            Sysno::epoll_pwait2 => self.read_timeout(timeout, Unit::Nanos)?,
            _ => self.deadline_after_ms(timeout as i32),
        };
        let mask_address = if call.number == Sysno::epoll_wait {
            0
        } else {
            signal_mask(mask, mask_bytes)?
        };
        let wait = Wait {
            mask_address,
            ends_after_pause: true,
            ..Wait::until(deadline)
        };

        // An event that cannot be delivered must not be lost.
        if array == 0 && !epoll.poll(Waker::noop()).is_empty() {
            return Err(Errno::EFAULT.into());
        }

        let take_events = |waker: &_| {
            let events = epoll.take_events(limit as usize, waker);
            if events.is_empty() { None } else { Some(events) }
        };
        let events = self.block(wait, take_events).await?.unwrap_or_default();
        self.tracee.write_slice(array, &events)?;
        Ok(Outcome::Return(events.len() as u64))
    }

    /// Handles futex(2). `value` is the number of threads to wake or, for a wait, the value expected at `address`.
    pub(super) async fn futex(&mut self, call: Call) -> SyscallResult {
        decode!(call, address: Ptr, flags: i32, value: u32, timeout: Ptr, _address2: Ptr, value3: u32);
        let operation = flags & libc::FUTEX_CMD_MASK;
        let has_bitset = matches!(operation, libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAKE_BITSET);
        let futex = Futex {
            process: self.process.leader,
            address,
            bitset: if has_bitset { value3 } else { u32::MAX },
            is_shared: flags & libc::FUTEX_PRIVATE_FLAG == 0,
        };

        if futex.bitset == 0 || !address.is_multiple_of(size_of::<u32>() as u64) {
            return Err(Errno::EINVAL.into());
        }
        // The kernel identifies a shared futex by its page.
        if futex.is_shared {
            non_null(address)?;
        }

        match operation {
            libc::FUTEX_CMP_REQUEUE if self.tracee.read::<u32>(address)? != value3 => Err(Errno::EAGAIN.into()),
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
                let woken = self.machine.futexes.wake(futex, value.into());
                Ok(Outcome::Return(woken))
            }
            // Waking a thread instead of moving it to the other futex is a spurious wake-up, which is allowed.
            libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => {
                let woken = self.machine.futexes.wake(futex, u64::MAX);
                Ok(Outcome::Return(woken))
            }
            libc::FUTEX_WAIT => {
                let deadline = self.read_timeout(timeout, Unit::Nanos)?;
                self.wait_on_futex(futex, value, deadline).await
            }
            // This operation takes an absolute time.
            libc::FUTEX_WAIT_BITSET => {
                let clock_id = if flags & libc::FUTEX_CLOCK_REALTIME != 0 {
                    libc::CLOCK_REALTIME
                } else {
                    libc::CLOCK_MONOTONIC
                };
                let deadline = self.read_deadline(timeout, clock_id)?;
                self.wait_on_futex(futex, value, deadline).await
            }
            _ => self.refuse(
                &self.name_with(constant_names::futex_operation(operation)),
                Errno::ENOSYS,
            ),
        }
    }

    /// Waits until another thread wakes this one, provided that the futex word has the `expected` value.
    async fn wait_on_futex(&mut self, futex: Futex, expected: u32, deadline: Option<Deadline>) -> SyscallResult {
        if self.tracee.read::<u32>(futex.address)? != expected {
            return Err(Errno::EAGAIN.into());
        }

        let waiter = self.machine.futexes.add_waiter(futex);
        let is_woken = |waker: &_| {
            let notifications = waiter.register(waker);
            (notifications > 0).then_some(())
        };
        match self.block(Wait::restartable(deadline), is_woken).await? {
            Some(()) => SUCCESS,
            None => Err(Errno::ETIMEDOUT.into()),
        }
    }
}
