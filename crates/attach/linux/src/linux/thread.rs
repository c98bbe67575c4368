//! A thread of a simulated process: its scheduling, its waits, and the system calls that it leaves to the kernel.

use super::clock::Deadline;
use super::injector::RED_ZONE_BYTES;
use super::machine::Machine;
use super::process::Process;
use super::raw;
use super::spin::{self, Cycle, Progress};
use super::thread_status::signal_bit;
use super::tracee::{SIGNAL_SET_BYTES, Stop, Tracee, syscall_result, with_syscall};
use crate::{ProcessError, output};
use nix::errno::Errno;
use nix::libc::{SIGCHLD, SIGCONT, SIGURG, SIGWINCH, user_regs_struct};
use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;
use syscalls::Sysno;

/// The range of simulated time that a stop takes, in nanoseconds. It varies because some libraries derive entropy from
/// timing jitter, and fail if there is none.
const STOP_NS: std::ops::Range<u64> = 1000..5000;
/// On average, one stop in this many lets other threads run.
const STOPS_PER_SWITCH: u64 = 8;
/// On average, one stop in this many delays the thread by a millisecond. This exposes races in which other threads must
/// make many system calls meanwhile.
const STOPS_PER_DELAY: u64 = 1024;
/// The number of consecutive empty polls after which each stop delays the thread by a millisecond. Otherwise, a thread
/// that polls in a loop would make 300,000 system calls per simulated second.
const MAX_EMPTY_POLLS: u64 = 8;
/// The number of consecutive lookups after which they take time, because the thread is waiting for a file in a loop.
const MAX_LOOKUPS: u64 = 50_000;
/// A spinning thread executes fewer than this many instructions per millisecond.
const SPIN_STEPS_PER_MS: u64 = 16;
/// The signals that have no effect unless they have a handler.
const IGNORED_BY_DEFAULT: u64 = signal_bit(SIGCHLD) | signal_bit(SIGCONT) | signal_bit(SIGURG) | signal_bit(SIGWINCH);

/// The reason why a system call does not return a value.
pub(super) enum SyscallError {
    /// The call returns this error.
    Errno(Errno),
    /// A signal interrupted the call, which restarts if the handler has `SA_RESTART`.
    Restartable,
    /// The process is exiting with this wait status.
    Exit(i32),
    /// The run cannot continue.
    Fatal(ProcessError),
}

impl SyscallError {
    /// Returns `true` if only the call ends, and neither the process nor the run.
    pub(super) fn is_reported_to_program(&self) -> bool {
        matches!(self, SyscallError::Errno(_) | SyscallError::Restartable)
    }
}

impl From<Errno> for SyscallError {
    fn from(errno: Errno) -> SyscallError {
        SyscallError::Errno(errno)
    }
}

impl From<ProcessError> for SyscallError {
    fn from(error: ProcessError) -> SyscallError {
        SyscallError::Fatal(error)
    }
}

/// Returns the error for a feature that is not simulated.
pub(super) fn unsupported(feature: impl Into<String>) -> SyscallError {
    ProcessError::Unsupported(feature.into()).into()
}

/// When a blocking system call gives up.
#[derive(Clone, Copy, Default)]
pub(super) struct Wait {
    pub deadline: Option<Deadline>,
    /// Whether the call fails with `EINTR` after a pause. See signal(7).
    pub ends_after_pause: bool,
    /// The address of the signal mask that applies during the call, or 0 for the thread's own.
    pub mask_address: u64,
    /// Whether `SA_RESTART` applies to the call. See signal(7).
    pub is_restartable: bool,
}

impl Wait {
    pub(super) fn until(deadline: Option<Deadline>) -> Wait {
        Wait {
            deadline,
            ..Wait::default()
        }
    }

    /// Returns a wait that is restartable unless it has a timeout.
    pub(super) fn restartable(deadline: Option<Deadline>) -> Wait {
        Wait {
            deadline,
            is_restartable: deadline.is_none(),
            ..Wait::default()
        }
    }
}

/// A thread. Dropping it ends its process, unless the thread has exited.
pub(super) struct Thread {
    pub machine: Rc<Machine>,
    pub process: Rc<Process>,
    pub tracee: Tracee,
    /// The registers at the start of the current system call.
    pub registers: Option<user_regs_struct>,
    /// Whether the kernel has not executed anything for the current system call.
    pub is_at_syscall_entry: Cell<bool>,
    /// The number of consecutive system calls that have found no descriptor ready, and have not waited.
    pub empty_polls: u64,
    /// The number of [lookups](Thread::is_lookup) since the last other system call.
    lookups: u64,
    /// The value of [`Machine::state_changes`] when the thread last polled for a child.
    pub seen_state_changes: u64,
    /// The number of process events when the thread last had no signal to handle.
    seen_events: u64,
}

impl Thread {
    pub(super) fn new(machine: &Rc<Machine>, process: &Rc<Process>, tracee: Tracee) -> Thread {
        Thread {
            machine: machine.clone(),
            process: process.clone(),
            tracee,
            registers: None,
            is_at_syscall_entry: Cell::new(false),
            empty_polls: 0,
            lookups: 0,
            seen_state_changes: 0,
            seen_events: 0,
        }
    }

    /// Runs the thread until it stops. A `signal` other than 0 is delivered.
    pub(super) async fn resume(&mut self, mut signal: i32) -> Result<Stop, ProcessError> {
        loop {
            match self.run_alone(signal).await? {
                Progress::Stopped(stop) => return Ok(stop),
                Progress::Spinning(cycle) => self.spin(cycle).await?,
            }
            signal = 0;
        }
    }

    /// Runs the thread, and nothing else, until it stops or spins.
    async fn run_alone(&mut self, signal: i32) -> Result<Progress, ProcessError> {
        // The thread has stopped its own process. Its task is not polled again before that continues.
        if self.process.is_stopped.get() {
            yield_now().await;
        }
        if self.tracee == self.process.leader && self.process.threads.borrow().len() > 1 {
            self.tracee.check_alive()?;
        }

        self.machine.clock.publish();
        raw::match_tracee_traps();
        self.seen_events = self.machine.signals.events.notifications();
        let progress = self.with_disk(|| spin::run(self.process.leader, self.tracee, signal));
        self.machine.check_watched_files();

        // The power has failed during a disk operation.
        if self.machine.host.is_halted() {
            return pending().await;
        }
        progress
    }

    /// Lets time pass and other threads run, until the thread may be able to leave its cycle.
    ///
    /// It waits at changing positions, because it may hold a lock during a part of the cycle.
    async fn spin(&self, mut cycle: Cycle) -> Result<(), ProcessError> {
        self.log(format_args!("spins in a cycle of {} instructions", cycle.length));

        let mut steps = self.machine.random_below(cycle.length);
        loop {
            self.with_disk(|| cycle.advance(steps))?;
            self.machine.host.sleep(Duration::from_millis(1)).await;
            if self.may_have_signal() || self.with_disk(|| cycle.may_have_ended()) {
                return Ok(());
            }
            steps = self.machine.random_below(SPIN_STEPS_PER_MS);
        }
    }

    /// Adds a line about this thread to the log of system calls, if that is enabled.
    pub(super) fn log(&self, message: std::fmt::Arguments) {
        if !output::logs_syscalls() {
            return;
        }

        let program = self.process.program.borrow();
        let thread = self.process.thread_index(self.tracee).unwrap_or(0);
        output::log(&self.machine.host, format_args!("{program}[{thread}] {message}"));
    }

    /// Calls `run` with the simulated disk up to date, and then records the effects of its faults.
    pub(super) fn with_disk<T>(&self, run: impl FnOnce() -> T) -> T {
        if !self.machine.has_simulated_disk {
            return run();
        }

        let host = &self.machine.host;
        host.begin_step(host.now());
        let result = run();
        host.end_step();
        result
    }

    /// Calls [`Thread::schedule`] before a system call that is not a lookup.
    pub(super) async fn schedule_call(&mut self) {
        self.lookups = 0;
        self.schedule().await;
    }

    /// Lets a lookup take no time, unless the thread seems to be waiting for a file.
    pub(super) async fn schedule_lookup(&mut self) {
        self.lookups += 1;
        if self.lookups < MAX_LOOKUPS {
            self.machine.clock.freeze()
        } else {
            self.schedule().await
        }
    }

    /// Accounts for the time of a stop, and sometimes lets other threads run.
    pub(super) async fn schedule(&self) {
        let machine = &self.machine;
        let stop_ns = STOP_NS.start + machine.random_below(STOP_NS.end - STOP_NS.start);
        machine.clock.spend(Duration::from_nanos(stop_ns)).await;

        let choice = machine.random_below(STOPS_PER_DELAY);
        if choice == 0 || self.empty_polls >= MAX_EMPTY_POLLS {
            machine.host.sleep(Duration::from_millis(1)).await;
        } else if choice.is_multiple_of(STOPS_PER_SWITCH) {
            yield_now().await;
        }
    }

    /// Has the kernel execute a system call that does not block, in place of the current one.
    pub(super) fn execute(&self, syscall: Sysno, args: &[u64]) -> Result<u64, SyscallError> {
        let registers = self.registers.expect("the thread should be in a system call");
        let registers = with_syscall(registers, syscall, args);
        let is_first = self.is_at_syscall_entry.replace(false);
        let run = || {
            if is_first {
                self.tracee.set_registers(registers)?;
                self.tracee.finish_syscall()
            } else {
                self.tracee.repeat_syscall(registers)
            }
        };

        match self.with_disk(run)? {
            Stop::Exit(status) => Err(SyscallError::Exit(status)),
            _ => Ok(syscall_result(self.tracee.registers()?.rax)?),
        }
    }

    /// Calls `f` with the address of a temporary copy of `bytes` in the thread's memory.
    pub(super) fn with_scratch<T>(
        &self,
        bytes: &[u8],
        f: impl FnOnce(u64) -> Result<T, SyscallError>,
    ) -> Result<T, SyscallError> {
        // The memory below the stack pointer may belong to another thread, so its contents are restored.
        let address = (self.tracee.registers()?.rsp - RED_ZONE_BYTES - bytes.len() as u64) & !15;
        let original = self.tracee.read_slice::<u8>(address, bytes.len())?;

        self.tracee.write_slice(address, bytes)?;
        let result = f(address);
        self.tracee.write_slice(address, &original)?;
        result
    }

    /// Waits until `poll` returns a value, or returns `None` at the deadline. `poll` must arrange for its waker to be
    /// woken.
    ///
    /// If a signal interrupts the wait, the caller must return the error at once. Otherwise, another thread could take
    /// the signal.
    pub(super) async fn block<T>(
        &mut self,
        wait: Wait,
        mut poll: impl FnMut(&Waker) -> Option<T>,
    ) -> Result<Option<T>, SyscallError> {
        let machine = self.machine.clone();
        // Without a deadline, the timeout is never polled.
        let deadline = wait.deadline.unwrap_or(machine.clock.after(Duration::ZERO));
        let mut timeout = pin!(machine.clock.sleep_until(deadline));
        let mut resumption = pin!(machine.host.resumption());
        let mut has_waited = false;

        poll_fn(|context| {
            // Threads that are woken together run in a random order.
            let lets_others_go_first = has_waited && machine.random_below(2) == 0;
            has_waited = true;
            if lets_others_go_first {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }

            if wait.ends_after_pause && resumption.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(Errno::EINTR.into()));
            }

            machine.signals.polling_thread.set(Some(self.tracee));
            if let Some(value) = poll(context.waker()) {
                return Poll::Ready(Ok(Some(value)));
            }

            self.check_signals(wait, context.waker())?;
            if wait.deadline.is_none() {
                Poll::Pending
            } else {
                timeout.as_mut().poll(context).map(|()| Ok(None))
            }
        })
        .await
    }

    /// Waits for nothing but the deadline or a signal.
    pub(super) async fn idle(&mut self, wait: Wait) -> Result<(), SyscallError> {
        self.block(wait, |_| None::<()>).await.map(drop)
    }

    /// Returns `false` if the thread has no signal to handle.
    pub(super) fn may_have_signal(&self) -> bool {
        self.seen_events != self.machine.signals.events.notifications()
    }

    /// Returns an error if a pending signal interrupts `wait`. A wait may have its own signal mask, as in ppoll(2),
    /// which then replaces that of the thread.
    fn check_signals(&mut self, wait: Wait, waker: &Waker) -> Result<(), SyscallError> {
        let events = self.machine.signals.events.register(waker);
        let has_new_events = events != self.seen_events;
        self.seen_events = events;
        let has_own_mask = wait.mask_address != 0;
        if !has_new_events && !has_own_mask {
            return Ok(());
        }

        if !self.has_interrupting_signal(wait)? {
            return Ok(());
        }

        if has_own_mask {
            // This returns at once, and makes the kernel run the handler with the mask and then restore the old one.
            let result = self.execute(Sysno::rt_sigsuspend, &[wait.mask_address, SIGNAL_SET_BYTES as u64]);
            if let Err(error) = result
                && !error.is_reported_to_program()
            {
                return Err(error);
            }
        }

        Err(if wait.is_restartable {
            SyscallError::Restartable
        } else {
            Errno::EINTR.into()
        })
    }

    /// Returns `true` if a signal is pending that is neither ignored nor blocked during `wait`.
    fn has_interrupting_signal(&self, wait: Wait) -> Result<bool, SyscallError> {
        let signals = self.tracee.signals()?;
        let blocked = self.tracee.read_optional(wait.mask_address)?.unwrap_or(signals.blocked);
        let without_effect = signals.ignored | (IGNORED_BY_DEFAULT & !signals.caught);
        let interrupting = signals.pending & !blocked & !without_effect;
        Ok(interrupting != 0)
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        let is_running = self.process.thread_index(self.tracee).is_some();
        if is_running {
            self.machine.end_process(&self.process, None);
        }
    }
}

/// Lets the host's other tasks run. tokio's function would also wait for those of all other hosts.
pub(super) async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
