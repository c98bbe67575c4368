//! The clocks of a host, which its processes read from shared memory.
//!
//! The simulator advances in ticks of one millisecond. Within a tick, each system call and each reading of a clock
//! moves these clocks ahead of the host's. A thread waits when they are a whole tick ahead.

use super::raw::{CLOCK_CODE, PAGE_BYTES, SharedPage, WALL_CLOCKS};
use schism_sim::clock::interpose;
use schism_sim::host::Host;
use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::AbortHandle;

/// The path of the file that holds the code and the data of the clocks.
pub(super) const CLOCK_FILE: &str = "/dev/shm/.clock";
pub(super) const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// The monotonic time at the start of a run. Programs subtract timeouts from it.
const START_NS: u64 = 1_000_000 * NANOS_PER_SECOND;
/// The resolution of the simulator's timers.
const TICK_NS: u64 = 1_000_000;

/// The clocks of a host. All times are in nanoseconds, and deadlines are monotonic times.
pub(super) struct Clock {
    host: Host,
    page: SharedPage,
}

impl Clock {
    /// Creates the file that processes map as [`CLOCK_FILE`].
    pub(super) fn new(host: &Host, path: &Path) -> io::Result<Clock> {
        let mut file = File::create_new(path)?;
        file.write_all(&CLOCK_CODE)?;
        file.set_len(2 * PAGE_BYTES as u64)?;
        Ok(Clock { host: host.clone(), page: SharedPage::map(&file, PAGE_BYTES as i64)? })
    }

    fn tick_start(&self) -> u64 {
        START_NS + self.host.local_ns()
    }

    /// Returns the monotonic time.
    pub(super) fn now(&self) -> u64 {
        self.page.words()[0].load(Relaxed).max(self.tick_start())
    }

    /// Returns the difference between the clock with this ID and the monotonic clock.
    pub(super) fn offset(&self, clock_id: u64) -> u64 {
        if WALL_CLOCKS.checked_shr(clock_id as u32).is_none_or(|bits| bits & 1 == 0) {
            return 0;
        }
        // `Host::wall_ns` cannot be earlier than the start of the run.
        let step_ns = self.host.sim_state().with_active_faults(|active| active.clock_state(self.host.id()).offset_ns);
        (interpose::simulated_start_time().as_nanos() as u64 - START_NS).saturating_add_signed(step_ns)
    }

    /// Returns the time of the clock with this ID.
    pub(super) fn read(&self, clock_id: u64) -> u64 {
        self.now() + self.offset(clock_id)
    }

    /// Updates the shared memory before a thread runs.
    pub(super) fn publish(&self) {
        let [now, yield_at, wall_offset] = self.page.words();
        now.store(self.now(), Relaxed);
        yield_at.store(self.now() + TICK_NS, Relaxed);
        wall_offset.store(self.offset(nix::libc::CLOCK_REALTIME as u64), Relaxed);
    }

    /// Accounts for time that a thread has spent running.
    pub(super) async fn spend(&self, duration_ns: u64) {
        let now = self.now() + duration_ns;
        self.page.words()[0].store(now, Relaxed);
        while self.now() >= self.tick_start() + TICK_NS {
            self.host.sleep(Duration::from_nanos(TICK_NS)).await;
        }
    }

    pub(super) async fn sleep_until(&self, deadline: u64) {
        while self.now() < deadline {
            self.host.sleep(Duration::from_nanos(deadline - self.tick_start())).await;
        }
    }
}

/// An interval timer. Dropping it cancels it.
pub(super) struct Timer {
    next: Rc<Cell<Option<u64>>>,
    interval_ns: u64,
    task: AbortHandle,
}

impl Timer {
    /// Starts a timer that expires at `deadline`, and then at each interval unless that is 0. `on_expiry` gets the
    /// number of expiries since its last call.
    pub(super) fn start(
        clock: &Rc<Clock>,
        deadline: u64,
        interval_ns: u64,
        on_expiry: impl Fn(u64) + 'static,
    ) -> Timer {
        let next = Rc::new(Cell::new(Some(deadline)));
        let (task_clock, task_next) = (clock.clone(), next.clone());
        let task = clock.host.spawn(async move {
            while let Some(deadline) = task_next.get() {
                task_clock.sleep_until(deadline).await;
                let expiries = 1 + (task_clock.now() - deadline).checked_div(interval_ns).unwrap_or(0);
                task_next.set((interval_ns > 0).then(|| deadline + expiries * interval_ns));
                on_expiry(expiries);
            }
        });
        Timer { next, interval_ns, task: task.abort_handle() }
    }

    /// Returns the interval and the time until the next expiry, which is 0 only if there is none.
    pub(super) fn setting(&self, clock: &Clock) -> [u64; 2] {
        [self.interval_ns, self.next.get().map_or(0, |next| next.saturating_sub(clock.now()).max(1000))]
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
