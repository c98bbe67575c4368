//! Ends the simulator's wait for a traced thread that does not stop. It interrupts the thread at the end of its time
//! slice, and kills it at a limit.
//!
//! The watchdog counts the thread's own CPU time and the polls that find it asleep, so a busy machine does not trigger
//! it.

#![allow(clippy::disallowed_methods, reason = "processes that hang are detected in real time")]

use super::raw;
use super::thread_status::ThreadStatus;
use crate::ProcessError;
use nix::libc::{SIGCONT, SIGSTOP};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use schism_sim::host::lock;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The CPU time that a thread may use between two stops.
pub(super) const MAX_CPU_TIME: Duration = Duration::from_secs(10);
/// The time that a thread may sleep in the kernel between two stops.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// The unit of CPU time in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: u64 = 100;

/// The CPU time after which a thread is interrupted with `SIGSTOP`, which it cannot block.
#[derive(Clone, Copy)]
pub(super) struct TimeSlice {
    /// The process of the thread. Its other threads are stopped, so its CPU time is that of the thread.
    pub process: Pid,
    /// Time in the kernel does not count. The system call with which the thread resumes has therefore ended before the
    /// signal is sent, which could make that call restart or return early.
    pub user_time: Duration,
}

/// The result of a wait.
pub(super) struct Watched<T> {
    pub result: T,
    /// Whether `SIGSTOP` was sent. It is still pending if the thread has stopped for another reason first.
    pub was_interrupted: bool,
}

/// What the simulator's thread is waiting for.
#[derive(Default)]
struct Activity {
    /// The number of waits so far.
    waits: u64,
    running: Option<Pid>,
    slice: Option<TimeSlice>,
    was_interrupted: bool,
    /// The reason why the watchdog killed the running thread.
    error: Option<ProcessError>,
}

thread_local! {
    static ACTIVITY: Arc<Mutex<Activity>> = start();
}

/// Calls `wait`, which blocks until `thread` stops.
pub(super) fn watch<T>(
    thread: Pid,
    slice: Option<TimeSlice>,
    wait: impl FnOnce() -> T,
) -> Result<Watched<T>, ProcessError> {
    ACTIVITY.with(|shared| {
        let mut activity = lock(shared);
        activity.waits += 1;
        activity.running = Some(thread);
        activity.slice = slice;
        activity.was_interrupted = false;
        drop(activity);

        let result = wait();

        let mut activity = lock(shared);
        activity.running = None;
        match activity.error.take() {
            Some(error) => Err(error),
            None => Ok(Watched {
                result,
                was_interrupted: activity.was_interrupted,
            }),
        }
    })
}

/// Starts a watchdog that ends with the calling thread.
fn start() -> Arc<Mutex<Activity>> {
    let activity = Arc::default();
    let watched = Arc::downgrade(&activity);
    schism_interpose::without_interposition(|| std::thread::spawn(move || poll(&watched)));
    activity
}

/// The time that a thread has used within one wait of the simulator, counted from the first sample of each kind.
#[derive(Default)]
struct Usage {
    wait: u64,
    first_user_time: Option<Duration>,
    first_cpu_ticks: Option<u64>,
    slept: Duration,
}

impl Usage {
    fn has_used(&mut self, slice: TimeSlice) -> bool {
        let Ok(user_time) = raw::user_time(slice.process) else {
            return false;
        };
        let first_user_time = *self.first_user_time.get_or_insert(user_time);
        user_time >= first_user_time + slice.user_time
    }

    fn exceeded_limit(&mut self, thread: Pid) -> Option<ProcessError> {
        let sample = sample_thread(thread)?;
        let first_cpu_ticks = *self.first_cpu_ticks.get_or_insert(sample.cpu_ticks);
        if sample.is_asleep {
            self.slept += POLL_INTERVAL;
        }

        if sample.cpu_ticks - first_cpu_ticks >= MAX_CPU_TIME.as_secs() * TICKS_PER_SECOND {
            Some(ProcessError::Spinning(MAX_CPU_TIME))
        } else if self.slept >= MAX_SLEEP {
            Some(ProcessError::Blocked(MAX_SLEEP))
        } else {
            None
        }
    }
}

/// Samples the running thread at intervals. Signals are sent under the lock, so a wait that ends knows of all of them.
fn poll(watched: &Weak<Mutex<Activity>>) {
    let mut usage = Usage::default();

    loop {
        std::thread::sleep(POLL_INTERVAL);
        let Some(shared) = watched.upgrade() else { return };
        let mut activity = lock(&shared);
        let Some(thread) = activity.running else { continue };

        // Nearly all waits end before the next poll, and need no sample.
        if usage.wait != activity.waits {
            usage = Usage {
                wait: activity.waits,
                ..Usage::default()
            };
            continue;
        }

        if let Some(error) = usage.exceeded_limit(thread) {
            activity.error = Some(error);
            // The thread may have stopped and been killed in the meantime.
            let _ = kill(thread, Signal::SIGKILL);
        } else if let Some(slice) = activity.slice
            && !activity.was_interrupted
            && usage.has_used(slice)
            && can_interrupt(thread)
        {
            raw::signal_thread(thread, SIGSTOP);
            activity.was_interrupted = true;
        }
    }
}

/// Returns `false` if `SIGSTOP` would discard a pending `SIGCONT`, which the program could notice.
fn can_interrupt(thread: Pid) -> bool {
    ThreadStatus::read(thread).is_ok_and(|status| !status.signals().is_pending(SIGCONT))
}

struct ThreadSample {
    /// Whether the thread is in an interruptible sleep.
    is_asleep: bool,
    cpu_ticks: u64,
}

/// Reads the state of `thread`. See proc_pid_stat(5).
fn sample_thread(thread: Pid) -> Option<ThreadSample> {
    let stat = std::fs::read_to_string(format!("/proc/{thread}/task/{thread}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(") ")?;
    let fields: Vec<&str> = after_name.split(' ').collect();

    let user_ticks: u64 = fields.get(11)?.parse().ok()?;
    let system_ticks: u64 = fields.get(12)?.parse().ok()?;
    Some(ThreadSample {
        is_asleep: fields[0] == "S",
        cpu_ticks: user_ticks + system_ticks,
    })
}
