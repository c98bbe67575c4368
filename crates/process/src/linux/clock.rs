//! The clocks of a host, which its processes read from shared memory.
//!
//! The simulator advances in ticks of one millisecond. Within a tick, each system call and each reading of a clock
//! moves these clocks ahead of the host's. A thread waits when they are a whole tick ahead.

use super::raw::{CLOCK_CODE, PAGE_BYTES, SharedPage, WALL_CLOCKS};
use schism_sim::clock::interpose;
use schism_sim::host::Host;
use schism_trace::rng;
use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::AbortHandle;

/// The path of the file that holds the code and the data of the clocks.
pub(super) const CLOCK_FILE: &str = "/dev/shm/.clock";
pub(super) const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// The range of the monotonic time at the start of a run, and at the first program after a reboot, in milliseconds.
const FIRST_UPTIME_MS: Range<u64> = 1_000_000..1_000_000_000;
const REBOOT_UPTIME_MS: Range<u64> = 5000..15_000;
/// The key of the random choice of the uptime: "boot" in ASCII.
const UPTIME_KEY: u64 = 0x626f_6f74;
/// The resolution of the simulator's timers.
const TICK_NS: u64 = 1_000_000;
/// The number of readings after which a frozen clock advances again, because a thread is waiting for it in a loop.
const MAX_FROZEN_READINGS: u64 = 10_000;

/// Returns whether the clock with this ID follows the wall clock.
pub(super) fn is_wall_clock(clock_id: i32) -> bool {
    WALL_CLOCKS
        .checked_shr(clock_id as u32)
        .is_some_and(|bits| bits & 1 == 1)
}

/// A time of the monotonic clock or of the wall clock, in nanoseconds.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub ns: u64,
    pub is_wall_time: bool,
}

impl Deadline {
    /// Returns the deadline at which the clock with this ID shows `ns`.
    pub(super) fn on_clock(clock_id: i32, ns: u64) -> Deadline {
        Deadline {
            ns,
            is_wall_time: is_wall_clock(clock_id),
        }
    }
}

/// Returns the random monotonic time at which a host's first program after a boot starts.
fn initial_uptime_ms(host: &Host) -> u64 {
    let reboots = host.reboot_count();
    let Range { start, end } = if reboots == 0 {
        FIRST_UPTIME_MS
    } else {
        REBOOT_UPTIME_MS
    };

    let keys = [UPTIME_KEY, host.id().0.into(), reboots.into()];
    let random = rng::hash(host.sim_state().seed(), &keys);
    start + rng::scale_below(random, end - start)
}

/// The clocks of a host. All times are in nanoseconds.
pub(super) struct Clock {
    host: Host,
    page: SharedPage,
    /// The difference between the monotonic time and that of the host, modulo 2^64.
    origin: u64,
}

impl Clock {
    /// Creates the file that processes map as [`CLOCK_FILE`].
    pub(super) fn new(host: &Host, path: &Path) -> io::Result<Clock> {
        let mut file = File::create_new(path)?;
        file.write_all(&CLOCK_CODE)?;
        file.set_len(2 * PAGE_BYTES as u64)?;

        let origin = (initial_uptime_ms(host) * 1_000_000).wrapping_sub(host.local_ns());
        Ok(Clock {
            host: host.clone(),
            origin,
            page: SharedPage::map(&file, PAGE_BYTES as i64)?,
        })
    }

    fn tick_start(&self) -> u64 {
        self.origin.wrapping_add(self.host.local_ns())
    }

    /// Returns the monotonic time.
    pub(super) fn now(&self) -> u64 {
        self.page.clock().now_ns.load(Relaxed).max(self.tick_start())
    }

    /// Returns the difference between the clock with this ID and the monotonic clock.
    pub(super) fn offset(&self, clock_id: i32) -> u64 {
        if !is_wall_clock(clock_id) {
            return 0;
        }

        // `Host::wall_ns` cannot be earlier than the start of the run.
        let step_ns = self
            .host
            .sim_state()
            .with_active_faults(|active| active.clock_state(self.host.id()).offset_ns);
        (interpose::simulated_start_time().as_nanos() as u64)
            .wrapping_sub(self.origin)
            .saturating_add_signed(step_ns)
    }

    fn wall_offset(&self) -> u64 {
        self.offset(nix::libc::CLOCK_REALTIME)
    }

    /// Returns the time of the clock with this ID.
    pub(super) fn read(&self, clock_id: i32) -> u64 {
        self.now() + self.offset(clock_id)
    }

    /// Updates the shared memory before a thread runs.
    pub(super) fn publish(&self) {
        let shared = self.page.clock();
        shared.now_ns.store(self.now(), Relaxed);
        shared.yield_at_ns.store(self.now() + TICK_NS, Relaxed);
        shared.wall_offset_ns.store(self.wall_offset(), Relaxed);
    }

    /// Stops the clock until time is next spent. Python reads it in each import, and their number depends on the
    /// machine.
    pub(super) fn freeze(&self) {
        self.page.clock().frozen_readings.store(MAX_FROZEN_READINGS, Relaxed);
    }

    /// Accounts for time that a thread has spent running.
    pub(super) async fn spend(&self, duration_ns: u64) {
        let now = self.now() + duration_ns;
        self.page.clock().now_ns.store(now, Relaxed);
        self.page.clock().frozen_readings.store(0, Relaxed);

        while self.now() >= self.tick_start() + TICK_NS {
            self.host.sleep(Duration::from_nanos(TICK_NS)).await;
        }
    }

    pub(super) fn after(&self, duration_ns: u64) -> Deadline {
        Deadline {
            ns: self.now() + duration_ns,
            is_wall_time: false,
        }
    }

    /// Returns the monotonic time of a deadline, if the wall clock does not step.
    pub(super) fn resolve(&self, Deadline { ns, is_wall_time }: Deadline) -> u64 {
        if is_wall_time {
            ns.saturating_sub(self.wall_offset())
        } else {
            ns
        }
    }

    pub(super) async fn sleep_until(&self, deadline: Deadline) {
        while self.now() < self.resolve(deadline) {
            tokio::select! {
                biased;
                () = self.host.sleep(Duration::from_nanos(self.resolve(deadline) - self.tick_start())) => {}
                () = self.host.clock_step(), if deadline.is_wall_time => {}
            }
        }
    }
}

/// An interval timer. Dropping it cancels it.
pub(super) struct Timer {
    next: Rc<Cell<Option<Deadline>>>,
    interval_ns: u64,
    tasks: Vec<AbortHandle>,
}

impl Timer {
    /// Starts a timer that expires at `deadline`, and then at each interval unless that is 0. `on_expiry` gets the
    /// number of expiries since its last call.
    pub(super) fn start(
        clock: &Rc<Clock>,
        deadline: Deadline,
        interval_ns: u64,
        on_expiry: impl Fn(u64) + 'static,
    ) -> Timer {
        let next = Rc::new(Cell::new(Some(deadline)));

        let task_clock = clock.clone();
        let task_next = next.clone();
        let task = clock.host.spawn(async move {
            while let Some(deadline) = task_next.get() {
                task_clock.sleep_until(deadline).await;

                let lateness_ns = task_clock.now() - task_clock.resolve(deadline);
                let missed = lateness_ns.checked_div(interval_ns).unwrap_or(0);
                let expiries = 1 + missed;
                let repeats = interval_ns > 0;
                task_next.set(repeats.then(|| Deadline {
                    ns: deadline.ns + expiries * interval_ns,
                    ..deadline
                }));
                on_expiry(expiries);
            }
        });

        Timer {
            next,
            interval_ns,
            tasks: vec![task.abort_handle()],
        }
    }

    /// Also calls `on_step` whenever the wall clock is set.
    pub(super) fn watch_steps(&mut self, clock: &Rc<Clock>, on_step: impl Fn() + 'static) {
        let task_clock = clock.clone();
        let mut known = clock.wall_offset();
        let task = clock.host.spawn(async move {
            loop {
                task_clock.host.clock_step().await;
                let offset = task_clock.wall_offset();
                if offset != known {
                    known = offset;
                    on_step();
                }
            }
        });
        self.tasks.push(task.abort_handle());
    }

    /// Returns the interval and the time until the next expiry, which is 0 only if there is none.
    pub(super) fn setting(&self, clock: &Clock) -> [u64; 2] {
        // A shorter time would become 0 in a `struct timeval`.
        const MIN_REMAINING_NS: u64 = 1000;

        let remaining_ns = match self.next.get() {
            Some(next) => clock.resolve(next).saturating_sub(clock.now()).max(MIN_REMAINING_NS),
            None => 0,
        };
        [self.interval_ns, remaining_ns]
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}
