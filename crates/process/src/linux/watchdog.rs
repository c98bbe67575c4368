//! Detects a traced thread that does not stop, and kills it so that the simulator's wait ends.
//!
//! The watchdog counts the thread's own CPU time and the polls that find it asleep, so a busy machine does not trigger
//! it.

#![allow(clippy::disallowed_methods, reason = "processes that hang are detected in real time")]

use crate::ProcessError;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use schism_sim::clock::interpose;
use schism_sim::host::lock;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The CPU time that a thread may use between two stops.
const MAX_CPU_TIME: Duration = Duration::from_secs(10);
/// The time that a thread may sleep in the kernel between two stops.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// The unit of CPU time in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: u64 = 100;

/// What the simulator's thread is waiting for.
#[derive(Default)]
struct Activity {
    /// The number of waits so far.
    waits: u64,
    running: Option<Pid>,
    /// The reason why the watchdog killed the running thread.
    error: Option<ProcessError>,
}

thread_local! {
    static ACTIVITY: Arc<Mutex<Activity>> = start();
}

/// Calls `wait`, which blocks until `thread` stops.
pub(super) fn watch<T>(thread: Pid, wait: impl FnOnce() -> T) -> Result<T, ProcessError> {
    ACTIVITY.with(|shared| {
        let mut activity = lock(shared);
        activity.waits += 1;
        activity.running = Some(thread);
        drop(activity);

        let result = wait();

        let mut activity = lock(shared);
        activity.running = None;
        activity.error.take().map_or(Ok(result), Err)
    })
}

/// Starts a watchdog that ends with the calling thread.
fn start() -> Arc<Mutex<Activity>> {
    let activity = Arc::default();
    let watched = Arc::downgrade(&activity);
    interpose::without_interposition(|| std::thread::spawn(move || poll(&watched)));
    activity
}

/// The time that a thread has used within one wait of the simulator.
#[derive(Default)]
struct Usage {
    wait: u64,
    first_cpu_ticks: u64,
    last_cpu_ticks: u64,
    slept: Duration,
}

impl Usage {
    /// Adds a sample that was taken during the wait with this number. A new wait discards the earlier samples.
    fn add(&mut self, wait: u64, sample: &ThreadSample) {
        if wait != self.wait {
            self.wait = wait;
            self.first_cpu_ticks = sample.cpu_ticks;
            self.slept = Duration::ZERO;
        }

        self.last_cpu_ticks = sample.cpu_ticks;
        if sample.is_asleep {
            self.slept += POLL_INTERVAL;
        }
    }

    fn exceeded_limit(&self) -> Option<ProcessError> {
        if self.last_cpu_ticks - self.first_cpu_ticks >= MAX_CPU_TIME.as_secs() * TICKS_PER_SECOND {
            Some(ProcessError::Spinning(MAX_CPU_TIME))
        } else if self.slept >= MAX_SLEEP {
            Some(ProcessError::Blocked(MAX_SLEEP))
        } else {
            None
        }
    }
}

/// Samples the running thread at intervals, and kills it if it exceeds a limit within one wait of the simulator.
fn poll(watched: &Weak<Mutex<Activity>>) {
    let mut usage = Usage::default();

    loop {
        std::thread::sleep(POLL_INTERVAL);
        let Some(shared) = watched.upgrade() else { return };
        let mut activity = lock(&shared);
        let Some(thread) = activity.running else { continue };
        let Some(sample) = sample_thread(thread) else { continue };

        usage.add(activity.waits, &sample);
        if let Some(error) = usage.exceeded_limit() {
            activity.error = Some(error);
            // The thread may have stopped and been killed in the meantime.
            let _ = kill(thread, Signal::SIGKILL);
        }
    }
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
