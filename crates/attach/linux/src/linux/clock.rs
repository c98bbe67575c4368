//! The clocks of a host, which its processes read from shared memory.
//!
//! The simulator advances in ticks of one millisecond. Within a tick, each system call and each reading of a clock
//! moves these clocks ahead of the host's. A thread waits when they are a whole tick ahead.
//!
//! As in a `struct timespec`, a *reading* is the span since the origin of a clock: the uptime for the monotonic clock,
//! and the span since the Unix epoch for the wall clock.

use super::raw::{CLOCK_CODE, PAGE_BYTES, SharedClock, SharedPage, WALL_CLOCKS};
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::rng;
use schism_trace::time::{DurationExt, LocalTime};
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
/// The range of the monotonic time at the start of a run, and at the first program after a reboot, in milliseconds.
const FIRST_UPTIME_MS: Range<u64> = 1_000_000..1_000_000_000;
const REBOOT_UPTIME_MS: Range<u64> = 5000..15_000;
/// The key of the random choice of the uptime: "boot" in ASCII.
const UPTIME_KEY: u64 = 0x626f_6f74;
/// The resolution of the simulator's timers.
const TICK: Duration = Duration::from_millis(1);
/// The number of readings after which a frozen clock advances again, because a thread is measuring or waiting.
const MAX_FROZEN_READINGS: u64 = 16;
/// The time that the first reading after a system call takes.
const FIRST_READING_NS: u64 = 50;
/// The time that each reading in a long series takes. It is that of a system call, as on a machine without a vDSO.
const STEADY_READING_NS: u64 = 2000;

/// Makes each of the first consecutive readings take a quarter longer than the last, up to about 150 µs.
///
/// Computation takes no time. If readings were equally far apart, a program that calibrates a delay by doubling a loop
/// until it takes long enough, as .NET does, would never finish.
fn set_reading_times(shared: &SharedClock) {
    let [growing @ .., steady] = &shared.reading_ns;

    let mut duration_ns = FIRST_READING_NS;
    for reading in growing {
        reading.store(duration_ns, Relaxed);
        duration_ns += duration_ns / 4;
    }
    steady.store(STEADY_READING_NS, Relaxed);
}

/// Returns whether the clock with this ID follows the wall clock.
pub(super) fn is_wall_clock(clock_id: i32) -> bool {
    WALL_CLOCKS
        .checked_shr(clock_id as u32)
        .is_some_and(|bits| bits & 1 == 1)
}

/// A future reading of the monotonic clock or of the wall clock.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub reading: Duration,
    pub is_wall_time: bool,
}

impl Deadline {
    /// Returns the deadline at which the clock with this ID shows `reading`.
    pub(super) fn on_clock(clock_id: i32, reading: Duration) -> Deadline {
        Deadline {
            reading,
            is_wall_time: is_wall_clock(clock_id),
        }
    }
}

/// Returns the random monotonic time at which a host's first program after a boot starts.
fn initial_uptime(host: &Host) -> Duration {
    let reboots = host.reboot_count();
    let Range { start, end } = if reboots == 0 {
        FIRST_UPTIME_MS
    } else {
        REBOOT_UPTIME_MS
    };

    let keys = [UPTIME_KEY, host.id().0.into(), reboots.into()];
    let random = rng::hash(host.sim_state().seed(), &keys);
    Duration::from_millis(start + rng::scale_below(random, end - start))
}

/// The clocks of a host.
pub(super) struct Clock {
    host: Host,
    page: SharedPage,
    created_at: LocalTime,
    /// The uptime at `created_at`.
    initial_uptime: Duration,
}

impl Clock {
    /// Creates the file that processes map as [`CLOCK_FILE`].
    pub(super) fn new(host: &Host, path: &Path) -> io::Result<Clock> {
        let mut file = File::create_new(path)?;
        file.write_all(&CLOCK_CODE)?;
        file.set_len(2 * PAGE_BYTES as u64)?;

        let page = SharedPage::map(&file, PAGE_BYTES as i64)?;
        set_reading_times(page.clock());

        Ok(Clock {
            host: host.clone(),
            created_at: host.local_time(),
            initial_uptime: initial_uptime(host),
            page,
        })
    }

    /// Returns the uptime at the start of the simulator's current tick.
    fn tick_start(&self) -> Duration {
        self.initial_uptime + (self.host.local_time() - self.created_at)
    }

    /// Returns the reading of the monotonic clock.
    pub(super) fn uptime(&self) -> Duration {
        let shared = Duration::from_nanos(self.page.clock().now_ns.load(Relaxed));
        shared.max(self.tick_start())
    }

    /// Returns the uptime in hundredths of a second (`USER_HZ`).
    pub(super) fn uptime_centis(&self) -> u64 {
        self.uptime().whole_millis() / 10
    }

    /// Returns the difference between the clock with this ID and the monotonic clock.
    pub(super) fn offset(&self, clock_id: i32) -> Duration {
        if !is_wall_clock(clock_id) {
            return Duration::ZERO;
        }

        // `Host::wall_time` cannot be earlier than the start of the run.
        let step_ns = self
            .host
            .sim_state()
            .with_active_faults(|active| active.clock_state(self.host.id()).offset_ns);
        let boot_since_epoch = self.host.sim_state().start_date() + self.created_at.since_start() - self.initial_uptime;
        Duration::from_nanos(boot_since_epoch.whole_nanos().saturating_add_signed(step_ns))
    }

    fn wall_offset(&self) -> Duration {
        self.offset(nix::libc::CLOCK_REALTIME)
    }

    /// Returns the reading of the clock with this ID.
    pub(super) fn read(&self, clock_id: i32) -> Duration {
        self.uptime() + self.offset(clock_id)
    }

    /// Updates the shared memory before a thread runs.
    pub(super) fn publish(&self) {
        let shared = self.page.clock();
        let uptime = self.uptime();
        shared.now_ns.store(uptime.whole_nanos(), Relaxed);
        shared.yield_at_ns.store((uptime + TICK).whole_nanos(), Relaxed);
        shared.wall_offset_ns.store(self.wall_offset().whole_nanos(), Relaxed);
    }

    /// Stops the clock until time is next spent. Python reads it in each import, and their number depends on the
    /// machine.
    pub(super) fn freeze(&self) {
        self.page.clock().frozen_readings.store(MAX_FROZEN_READINGS, Relaxed);
        self.page.clock().reading_index.store(0, Relaxed);
    }

    /// Accounts for time that a thread has spent running.
    pub(super) async fn spend(&self, duration: Duration) {
        let uptime = self.uptime() + duration;
        self.page.clock().now_ns.store(uptime.whole_nanos(), Relaxed);
        self.page.clock().frozen_readings.store(0, Relaxed);
        self.page.clock().reading_index.store(0, Relaxed);

        while self.uptime() >= self.tick_start() + TICK {
            self.host.sleep(TICK).await;
        }
    }

    pub(super) fn after(&self, duration: Duration) -> Deadline {
        Deadline {
            reading: self.uptime() + duration,
            is_wall_time: false,
        }
    }

    /// Returns the uptime at a deadline, if the wall clock does not step.
    pub(super) fn resolve(&self, Deadline { reading, is_wall_time }: Deadline) -> Duration {
        if is_wall_time {
            reading.saturating_sub(self.wall_offset())
        } else {
            reading
        }
    }

    pub(super) async fn sleep_until(&self, deadline: Deadline) {
        while self.uptime() < self.resolve(deadline) {
            tokio::select! {
                biased;
                () = self.host.sleep(self.resolve(deadline) - self.tick_start()) => {}
                () = self.host.clock_step(), if deadline.is_wall_time => {}
            }
        }
    }
}

/// An interval timer. Dropping it cancels it.
pub(super) struct Timer {
    next: Rc<Cell<Option<Deadline>>>,
    interval: Duration,
    tasks: Vec<AbortHandle>,
}

impl Timer {
    /// Starts a timer that expires at `deadline`, and then at each interval unless that is 0. `on_expiry` gets the
    /// number of expiries since its last call.
    pub(super) fn start(
        clock: &Rc<Clock>,
        deadline: Deadline,
        interval: Duration,
        on_expiry: impl Fn(u64) + 'static,
    ) -> Timer {
        let next = Rc::new(Cell::new(Some(deadline)));

        let task_clock = clock.clone();
        let task_next = next.clone();
        let task = clock.host.spawn(async move {
            while let Some(deadline) = task_next.get() {
                task_clock.sleep_until(deadline).await;

                if interval.is_zero() {
                    task_next.set(None);
                    on_expiry(1);
                    return;
                }

                // Each whole interval by which the task is late counts as a further expiry.
                let lateness = task_clock.uptime() - task_clock.resolve(deadline);
                let expiries = 1 + lateness.whole_nanos() / interval.whole_nanos();
                let reading = deadline.reading + Duration::from_nanos(expiries * interval.whole_nanos());
                task_next.set(Some(Deadline { reading, ..deadline }));
                on_expiry(expiries);
            }
        });

        Timer {
            next,
            interval,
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
    pub(super) fn setting(&self, clock: &Clock) -> [Duration; 2] {
        // A shorter time would become 0 in a `struct timeval`.
        const MIN_REMAINING: Duration = Duration::from_micros(1);

        let remaining = match self.next.get() {
            Some(next) => clock.resolve(next).saturating_sub(clock.uptime()).max(MIN_REMAINING),
            None => Duration::ZERO,
        };
        [self.interval, remaining]
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}
