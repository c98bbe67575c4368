//! Clocks, sleeps and timers.

use super::{Call, ClockId, Fd, Outcome, Ptr, SUCCESS, SyscallResult, check_flags, decode, match_call, non_null};
use crate::linux::clock::{Deadline, Timer, is_wall_clock};
use crate::linux::constant_names;
use crate::linux::descriptor::Object;
use crate::linux::signals::SignalTimer;
use crate::linux::thread::{Thread, Wait, yield_now};
use crate::linux::tracee::{MAX_SIGNAL, Tracee};
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::Signal;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use syscalls::Sysno;

/// The longest duration or latest time, in seconds. A sum of two such values in nanoseconds does not overflow.
const MAX_SECONDS: u64 = 1 << 32;
/// The simulated time that `sched_yield` takes. A thread that yields in a loop waits for something, so a long time
/// saves stops.
const YIELD_DURATION: Duration = Duration::from_micros(50);

/// The unit of the fraction in a `struct timespec` or a `struct timeval`.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Nanos,
    Micros,
}

impl Unit {
    pub(super) fn to_duration(self, [seconds, fraction]: [u64; 2]) -> Result<Duration, Errno> {
        let fraction = match self {
            Unit::Nanos => Duration::from_nanos(fraction),
            Unit::Micros => Duration::from_micros(fraction),
        };
        if (seconds as i64) < 0 || fraction >= Duration::from_secs(1) {
            return Err(Errno::EINVAL);
        }
        Ok(Duration::from_secs(seconds.min(MAX_SECONDS)) + fraction)
    }

    pub(super) fn split(self, span: Duration) -> [u64; 2] {
        let fraction = match self {
            Unit::Nanos => span.subsec_nanos(),
            Unit::Micros => span.subsec_micros(),
        };
        [span.as_secs(), fraction.into()]
    }
}

/// Fails unless a clock has this ID. A negative one stands for the CPU time of a given process or thread.
fn check_clock(clock_id: ClockId) -> Result<(), Errno> {
    match clock_id {
        ..=libc::CLOCK_BOOTTIME_ALARM | libc::CLOCK_TAI => Ok(()),
        _ => Err(Errno::EINVAL),
    }
}

/// Fails unless the clock with this ID has timers.
fn check_timer_clock(clock_id: ClockId) -> Result<(), Errno> {
    match clock_id {
        libc::CLOCK_MONOTONIC_RAW | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_MONOTONIC_COARSE => {
            Err(Errno::EOPNOTSUPP)
        }
        _ => check_clock(clock_id),
    }
}

impl Thread {
    pub(super) fn deadline_after(&self, timeout: Option<Duration>) -> Option<Deadline> {
        timeout.map(|timeout| self.machine.clock.after(timeout))
    }

    pub(super) fn time_left(&self, deadline: Option<Deadline>) -> Duration {
        let clock = &self.machine.clock;
        match deadline {
            Some(deadline) => clock.resolve(deadline).saturating_sub(clock.uptime()),
            None => Duration::ZERO,
        }
    }

    fn read_time(&self, address: Ptr, unit: Unit) -> Result<Option<Duration>, Errno> {
        self.tracee
            .read_optional(address)?
            .map(|time| unit.to_duration(time))
            .transpose()
    }

    /// Reads an optional duration, and returns the deadline that it sets.
    pub(super) fn read_timeout(&self, address: Ptr, unit: Unit) -> Result<Option<Deadline>, Errno> {
        Ok(self.deadline_after(self.read_time(address, unit)?))
    }

    /// Reads the optional timeout of select(2), whose microseconds may exceed a second.
    pub(super) fn read_select_timeout(&self, address: Ptr) -> Result<Option<Deadline>, Errno> {
        const MICROS_PER_SECOND: i64 = 1_000_000;

        let Some([seconds, micros]) = self.tracee.read_optional::<[i64; 2]>(address)? else {
            return Ok(None);
        };
        let normalized = [
            seconds.wrapping_add(micros / MICROS_PER_SECOND),
            micros % MICROS_PER_SECOND,
        ];
        let timeout = Unit::Micros.to_duration(normalized.map(i64::cast_unsigned))?;
        Ok(self.deadline_after(Some(timeout)))
    }

    /// Reads an optional time of the clock with this ID.
    pub(super) fn read_deadline(&self, address: Ptr, clock_id: ClockId) -> Result<Option<Deadline>, Errno> {
        let reading = self.read_time(address, Unit::Nanos)?;
        Ok(reading.map(|reading| Deadline::on_clock(clock_id, reading)))
    }

    pub(super) fn read_clock(&self, call: Call) -> SyscallResult {
        let clock = &self.machine.clock;
        let since_epoch = clock.read(libc::CLOCK_REALTIME);
        match_call!(call, {
            clock_gettime(id: ClockId, time: Ptr) => {
                check_clock(id)?;
                self.tracee.write(time, Unit::Nanos.split(clock.read(id)))?;
            },
            gettimeofday(time: Ptr, zone: Ptr) => {
                self.tracee.write_optional(time, Unit::Micros.split(since_epoch))?;
                self.tracee.write_optional(zone, [0i32; 2])?;
            },
            time(seconds: Ptr) => {
                self.tracee.write_optional(seconds, since_epoch.as_secs())?;
                return Ok(Outcome::Return(since_epoch.as_secs()));
            },
            times(usage: Ptr) => {
                self.tracee.write_optional(usage, [0u64; 4])?;
                return Ok(Outcome::Return(clock.uptime_centis()));
            },
        });
        SUCCESS
    }

    pub(super) async fn sleep(&mut self, clock_id: ClockId, flags: i32, time: Ptr, remaining: Ptr) -> SyscallResult {
        check_timer_clock(clock_id)?;
        if clock_id == libc::CLOCK_THREAD_CPUTIME_ID {
            return Err(Errno::EOPNOTSUPP.into());
        }

        let is_absolute = flags & libc::TIMER_ABSTIME != 0;
        let deadline = if is_absolute {
            self.read_deadline(non_null(time)?, clock_id)?
        } else {
            self.read_timeout(non_null(time)?, Unit::Nanos)?
        };

        let result = self.idle(Wait::until(deadline)).await;
        if result.is_err() && !is_absolute {
            self.tracee
                .write_optional(remaining, Unit::Nanos.split(self.time_left(deadline)))?;
        }
        result.and(SUCCESS)
    }

    pub(super) async fn sched_yield(&self) -> SyscallResult {
        self.machine.clock.spend(YIELD_DURATION).await;
        yield_now().await;
        SUCCESS
    }

    /// Returns the interval of a timer and the time until it expires.
    fn timer_setting(&self, timer: &Option<Timer>) -> [Duration; 2] {
        timer
            .as_ref()
            .map_or([Duration::ZERO; 2], |timer| timer.setting(&self.machine.clock))
    }

    /// Writes the setting of a timer as a `struct itimerspec`, or as a `struct itimerval`.
    fn write_setting(&self, timer: &RefCell<Option<Timer>>, unit: Unit, address: Ptr) -> SyscallResult {
        let setting = self.timer_setting(&timer.borrow()).map(|span| unit.split(span));
        self.tracee.write(address, setting)?;
        SUCCESS
    }

    /// Replaces a timer with the one that the `struct itimerspec` at `new` describes. Writes the previous setting to
    /// `old`, unless that is null.
    fn set_timer(
        &self,
        timer: &RefCell<Option<Timer>>,
        clock_id: ClockId,
        flags: i32,
        [new, old]: [Ptr; 2],
        on_expiry: impl Fn(u64) + 'static,
    ) -> SyscallResult {
        let [interval, first] = self.tracee.read::<[[u64; 2]; 2]>(new)?;
        let interval = Unit::Nanos.to_duration(interval)?;
        let first = Unit::Nanos.to_duration(first)?;
        if old != 0 {
            self.write_setting(timer, Unit::Nanos, old)?;
        }

        let clock = &self.machine.clock;
        let is_absolute = flags & libc::TIMER_ABSTIME != 0;
        let deadline = if is_absolute {
            Deadline::on_clock(clock_id, first)
        } else {
            clock.after(first)
        };

        // A first expiry of 0 disarms the timer.
        let replacement = match first {
            Duration::ZERO => None,
            _ => Some(Timer::start(clock, deadline, interval, on_expiry)),
        };
        timer.replace(replacement);
        SUCCESS
    }

    /// Sets or queries a timerfd. A new setting discards the unread expiries.
    pub(super) fn control_timerfd(&self, call: Call) -> SyscallResult {
        /// With both flags, a step of the wall clock cancels the timer.
        const BOTH_FLAGS: i32 = libc::TFD_TIMER_ABSTIME | libc::TFD_TIMER_CANCEL_ON_SET;

        decode!(call, fd: Fd);
        let file = self.simulated_file(fd, Errno::EINVAL)?;
        let Object::TimerFd {
            clock_id,
            expiries,
            timer,
        } = &file.object
        else {
            return Err(Errno::EINVAL.into());
        };
        if call.number == Sysno::timerfd_gettime {
            decode!(call, _fd: Fd, current: Ptr);
            return self.write_setting(timer, Unit::Nanos, current);
        }

        decode!(call, _fd: Fd, flags: i32, new: Ptr, old: Ptr);
        check_flags(flags, BOTH_FLAGS)?;
        let counter = expiries.clone();
        self.set_timer(timer, *clock_id, flags, [new, old], move |count| counter.add(count))?;
        expiries.clear();

        let is_cancelled_by_steps = flags == BOTH_FLAGS && is_wall_clock(*clock_id);
        if is_cancelled_by_steps && let Some(timer) = timer.borrow_mut().as_mut() {
            let counter = expiries.clone();
            timer.watch_steps(&self.machine.clock, move || counter.cancel());
        }
        SUCCESS
    }

    /// Returns the thread of this process that has this ID in the sandbox.
    fn find_thread(&self, thread_id: i32) -> Result<Tracee, Errno> {
        let threads = self.process.threads.borrow();
        threads
            .iter()
            .map(|(thread, _)| *thread)
            .find(|thread| thread.sandbox_id() == Ok(thread_id as u32))
            .ok_or(Errno::EINVAL)
    }

    /// Creates a disarmed timer that signals as the `struct sigevent` at `event` says. See timer_create(2).
    pub(super) fn create_timer(&self, clock_id: ClockId, event: Ptr, id_address: Ptr) -> SyscallResult {
        const NO_SIGNAL: i32 = 0;

        check_timer_clock(clock_id)?;
        let measures_cpu_time =
            clock_id < 0 || matches!(clock_id, libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID);
        if measures_cpu_time {
            return self.refuse_cpu_timer(&constant_names::cpu_clock(clock_id));
        }

        let id = self
            .process
            .timers
            .borrow()
            .last_key_value()
            .map_or(0, |(highest_id, _)| highest_id + 1);

        // The struct starts with a value of two words, the signal, the method and a thread ID. If `event` is null, the
        // process gets `SIGALRM`, with the timer's ID as the value.
        let default_event = [id, 0, libc::SIGALRM, libc::SIGEV_SIGNAL, 0];
        let [value_low, value_high, requested_signal, method, thread_id] =
            self.tracee.read_optional(event)?.unwrap_or(default_event);

        let sends_signal = method != libc::SIGEV_NONE;
        if sends_signal && !(1..=MAX_SIGNAL).contains(&requested_signal) {
            return Err(Errno::EINVAL.into());
        }
        let thread = match method {
            libc::SIGEV_THREAD_ID => Some(self.find_thread(thread_id)?),
            libc::SIGEV_NONE | libc::SIGEV_SIGNAL | libc::SIGEV_THREAD => None,
            _ => return Err(Errno::EINVAL.into()),
        };

        let timer = SignalTimer {
            id,
            clock_id,
            signal: if sends_signal { requested_signal } else { NO_SIGNAL },
            value: [value_low, value_high],
            process: self.process.leader,
            thread,
            overruns: Cell::new(0),
            timer: RefCell::new(None),
        };
        self.tracee.write(id_address, id)?;
        self.process.timers.borrow_mut().insert(id, Rc::new(timer));
        SUCCESS
    }

    /// Sets, queries or deletes the timer whose ID is the first argument of `call`.
    pub(super) fn control_timer(&self, call: Call) -> SyscallResult {
        decode!(call, id: i32);
        let timer = self.process.timers.borrow().get(&id).cloned().ok_or(Errno::EINVAL)?;

        let expiring = Rc::downgrade(&timer);
        let signals = self.machine.signals.clone();
        let on_expiry = move |count| {
            if let Some(timer) = expiring.upgrade() {
                timer.expire(count, &signals);
            }
        };

        match_call!(call, {
            timer_settime(_id: i32, flags: i32, new: Ptr, old: Ptr) => {
                non_null(new).or(Err(Errno::EINVAL))?;
                self.set_timer(&timer.timer, timer.clock_id, flags, [new, old], on_expiry)
            },
            timer_gettime(_id: i32, current: Ptr) => self.write_setting(&timer.timer, Unit::Nanos, current),
            timer_getoverrun() => Ok(Outcome::Return(timer.overruns.get())),
            timer_delete() => {
                self.process.timers.borrow_mut().remove(&id);
                SUCCESS
            },
        })
    }

    /// Reports a synchronized clock. See adjtimex(2).
    pub(super) fn read_clock_status(&self, address: Ptr) -> SyscallResult {
        let adjusts_clock = self.tracee.read::<u32>(address)? != 0;
        if adjusts_clock {
            return Err(Errno::EPERM.into());
        }

        // These words of `struct timex` are `time` and `tick`.
        let mut status = [0u64; 26];
        [status[9], status[10]] = Unit::Micros.split(self.machine.clock.read(libc::CLOCK_REALTIME));
        status[11] = 10_000;
        self.tracee.write(address, status)?;
        SUCCESS
    }

    pub(super) fn alarm(&self, seconds: u32) -> SyscallResult {
        let [_, remaining] = self.timer_setting(&self.process.alarm.borrow());
        self.set_alarm(Duration::ZERO, Duration::from_secs(seconds.into()));

        let rounded_up = match remaining.subsec_nanos() {
            0 => remaining.as_secs(),
            _ => remaining.as_secs() + 1,
        };
        Ok(Outcome::Return(rounded_up))
    }

    /// Handles setitimer(2) and getitimer(2).
    pub(super) fn interval_timer(&self, call: Call) -> SyscallResult {
        decode!(call, which: i32);
        match which {
            libc::ITIMER_REAL => {}
            libc::ITIMER_VIRTUAL | libc::ITIMER_PROF => {
                return self.refuse_cpu_timer(&constant_names::interval_timer(which));
            }
            _ => return Err(Errno::EINVAL.into()),
        }

        match_call!(call, {
            getitimer(_which: i32, current: Ptr) => self.write_setting(&self.process.alarm, Unit::Micros, current),
            setitimer(_which: i32, new: Ptr, old: Ptr) => {
                let [interval, first] = self.tracee.read_optional::<[[u64; 2]; 2]>(new)?.unwrap_or_default();
                let interval = Unit::Micros.to_duration(interval)?;
                let first = Unit::Micros.to_duration(first)?;
                if old != 0 {
                    self.write_setting(&self.process.alarm, Unit::Micros, old)?;
                }
                self.set_alarm(interval, first);
                SUCCESS
            },
        })
    }

    fn set_alarm(&self, interval: Duration, first: Duration) {
        if first.is_zero() {
            self.process.alarm.take();
            return;
        }

        let machine = self.machine.clone();
        let process = self.process.leader;
        let on_expiry = move |_| {
            process.kill(Signal::SIGALRM);
            machine.signals.events.notify();
        };
        let clock = &self.machine.clock;
        let timer = Timer::start(clock, clock.after(first), interval, on_expiry);
        self.process.alarm.replace(Some(timer));
    }
}
