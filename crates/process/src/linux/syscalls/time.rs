//! Clocks, sleeps and timers.

use super::{Outcome, SUCCESS, SyscallResult};
use crate::linux::clock::{NANOS_PER_SECOND, Timer};
use crate::linux::descriptor::Object;
use crate::linux::thread::{SyscallError, Thread, Wait, unsupported, yield_now};
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::Signal;
use std::rc::Rc;
use syscalls::Sysno;

/// The longest duration or latest time, in seconds. A sum of two such values in nanoseconds does not overflow.
const MAX_SECONDS: u64 = 1 << 32;
/// The simulated time that `sched_yield` takes, in nanoseconds. A thread that yields in a loop waits for something, so
/// a long time saves stops.
const YIELD_NS: u64 = 50_000;

/// The unit of the fraction in a `struct timespec` or a `struct timeval`, in nanoseconds.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Nanos = 1,
    Micros = 1000,
}

impl Unit {
    pub(super) fn to_nanos(self, [seconds, fraction]: [u64; 2]) -> Result<u64, Errno> {
        if (seconds as i64) < 0 || fraction >= NANOS_PER_SECOND {
            return Err(Errno::EINVAL);
        }
        Ok(seconds.min(MAX_SECONDS) * NANOS_PER_SECOND + fraction * self as u64)
    }

    pub(super) fn split(self, nanos: u64) -> [u64; 2] {
        [nanos / NANOS_PER_SECOND, nanos % NANOS_PER_SECOND / self as u64]
    }
}

impl Thread {
    pub(super) fn deadline_after(&self, timeout_ns: Option<u64>) -> Option<u64> {
        timeout_ns.map(|timeout_ns| self.machine.clock.now() + timeout_ns)
    }

    pub(super) fn time_left(&self, deadline: Option<u64>) -> u64 {
        deadline.unwrap_or(0).saturating_sub(self.machine.clock.now())
    }

    fn read_time(&self, address: u64, unit: Unit) -> Result<Option<u64>, Errno> {
        self.tracee.read_optional(address)?.map(|time| unit.to_nanos(time)).transpose()
    }

    /// Reads an optional duration, and returns the deadline that it sets.
    pub(super) fn read_timeout(&self, address: u64, unit: Unit) -> Result<Option<u64>, Errno> {
        Ok(self.deadline_after(self.read_time(address, unit)?))
    }

    /// Reads an optional time of the clock with this ID, and returns it as a deadline. A later step of the wall clock
    /// does not move the deadline.
    pub(super) fn read_deadline(&self, address: u64, clock_id: u64) -> Result<Option<u64>, Errno> {
        Ok(self.read_time(address, Unit::Nanos)?.map(|time| time.saturating_sub(self.machine.clock.offset(clock_id))))
    }

    pub(super) fn read_clock(&self, syscall: Sysno, a: u64, b: u64) -> SyscallResult {
        let clock = &self.machine.clock;
        let wall_ns = clock.read(libc::CLOCK_REALTIME as u64);
        match syscall {
            Sysno::clock_gettime => self.tracee.write(b, Unit::Nanos.split(clock.read(a)))?,
            Sysno::gettimeofday => self.tracee.write_optional(a, Unit::Micros.split(wall_ns))?,
            Sysno::time => {
                self.tracee.write_optional(a, wall_ns / NANOS_PER_SECOND)?;
                return Ok(Outcome::Return(wall_ns / NANOS_PER_SECOND));
            }
            _ => {
                self.tracee.write_optional(a, [0u64; 4])?;
                return Ok(Outcome::Return(clock.now() / (NANOS_PER_SECOND / 100)));
            }
        }
        SUCCESS
    }

    pub(super) async fn sleep(&mut self, clock_id: u64, flags: u64, time: u64, remaining: u64) -> SyscallResult {
        let is_absolute = flags as i32 & libc::TIMER_ABSTIME != 0;
        let deadline =
            if is_absolute { self.read_deadline(time, clock_id) } else { self.read_timeout(time, Unit::Nanos) }?;
        let result = self.block(Wait::until(Some(deadline.ok_or(Errno::EFAULT)?)), |_| None::<()>).await;
        if result.is_err() && !is_absolute {
            self.tracee.write_optional(remaining, Unit::Nanos.split(self.time_left(deadline)))?;
        }
        result.and(SUCCESS)
    }

    pub(super) async fn sched_yield(&self) -> SyscallResult {
        self.machine.clock.spend(YIELD_NS).await;
        yield_now().await;
        SUCCESS
    }

    /// Returns the interval of a timer and the time until it expires.
    fn timer_setting(&self, timer: &Option<Timer>) -> [u64; 2] {
        timer.as_ref().map_or([0, 0], |timer| timer.setting(&self.machine.clock))
    }

    pub(super) fn timerfd(&self, syscall: Sysno, [fd, b, new, old, ..]: [u64; 6]) -> SyscallResult {
        let file = self.process.file(fd).ok_or(Errno::EBADF)?;
        let Object::TimerFd { clock_id, expiries, timer } = &file.object else { return Err(Errno::EINVAL.into()) };
        let previous = self.timer_setting(&timer.borrow()).map(|nanos| Unit::Nanos.split(nanos));
        if syscall == Sysno::timerfd_gettime {
            return self.tracee.write(b, previous).map_err(SyscallError::from).and(SUCCESS);
        }
        let [interval, first] = self.tracee.read::<[[u64; 2]; 2]>(new)?.map(|time| Unit::Nanos.to_nanos(time));
        let (clock, interval, first) = (&self.machine.clock, interval?, first?);
        let is_absolute = b as i32 & libc::TFD_TIMER_ABSTIME != 0;
        let deadline = if is_absolute { first.saturating_sub(clock.offset(*clock_id)) } else { clock.now() + first };
        expiries.clear();
        let expiries = expiries.clone();
        timer.replace((first > 0).then(|| Timer::start(clock, deadline, interval, move |count| expiries.add(count))));
        self.tracee.write_optional(old, previous)?;
        SUCCESS
    }

    pub(super) fn alarm(&self, syscall: Sysno, a: u64, b: u64, c: u64) -> SyscallResult {
        let previous = self.timer_setting(&self.process.alarm.borrow());
        if syscall == Sysno::alarm {
            self.set_alarm(0, u64::from(a as u32) * NANOS_PER_SECOND);
            return Ok(Outcome::Return(previous[1].div_ceil(NANOS_PER_SECOND)));
        }
        if a as i32 != libc::ITIMER_REAL {
            return Err(unsupported("timers that measure CPU time"));
        }
        if syscall == Sysno::setitimer {
            let [interval, first] = self.tracee.read_optional::<[[u64; 2]; 2]>(b)?.unwrap_or_default();
            self.set_alarm(Unit::Micros.to_nanos(interval)?, Unit::Micros.to_nanos(first)?);
        }
        let old = if syscall == Sysno::setitimer { c } else { b };
        self.tracee.write_optional(old, previous.map(|nanos| Unit::Micros.split(nanos)))?;
        SUCCESS
    }

    fn set_alarm(&self, interval_ns: u64, first_ns: u64) {
        let (clock, machine, process) = (&self.machine.clock, Rc::clone(&self.machine), self.process.leader);
        let on_expiry = move |_| {
            process.kill(Signal::SIGALRM);
            machine.process_events.notify();
        };
        let timer = (first_ns > 0).then(|| Timer::start(clock, clock.now() + first_ns, interval_ns, on_expiry));
        self.process.alarm.replace(timer);
    }
}
