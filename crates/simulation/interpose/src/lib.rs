//! Overrides libc's entropy and clocks with a seed and simulated time, on threads that opt in.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Most code does not let its caller supply a clock or a random number generator. `HashMap`, `rand::rng()`, `uuid`,
//! `SystemTime::now()` and connection pools all end up calling libc. This crate defines functions with the same names
//! as libc's (symbol interposition), so the program, the standard library and all dependencies call these overrides
//! instead. The overrides return simulated values on a thread that is in a simulation, and forward to libc on every
//! other thread.
//!
//! This does not cover other threads, code that queries the kernel or the processor directly (`rdtsc`), or libraries
//! that are already bound to libc. It works only on Linux with glibc, and with the `overrides` feature. Otherwise,
//! [`start_interposition`] returns `None`.

#[cfg(all(
    feature = "overrides",
    target_os = "linux",
    target_env = "gnu",
    not(target_feature = "crt-static")
))]
mod libc_overrides;

pub mod file_calls;

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::runtime::Handle;

/// The base value of the wall clock at the start of a simulation. A seed-dependent offset of up to one day is added to
/// both the wall clock and the uptime, because some random number generators are seeded from a clock.
const BASE_DATE: Duration = Duration::from_secs(1_700_000_000);
const BASE_UPTIME: Duration = Duration::from_secs(1_000_000);
const SECONDS_PER_DAY: u64 = 86_400;

/// The number of identical readings after which the clock advances by itself, so that busy-wait loops terminate.
const MAX_IDENTICAL_READS: u32 = 10_000;

/// The simulated clocks and entropy of one thread.
#[derive(Clone, Copy)]
struct ThreadState {
    /// The state of the random number generator.
    entropy: u64,
    /// The seed-dependent offset that is added to [`BASE_DATE`] and [`BASE_UPTIME`].
    seed_offset: Duration,
    /// The instant at which the simulation started.
    start: Instant,
    /// The time since the start, for code that runs outside a runtime.
    elapsed: Duration,
    /// The skew of the wall clock, in nanoseconds.
    skew_ns: i64,
    last_reading: Duration,
    /// The number of times that the last reading was repeated.
    repeated_readings: u32,
    spawned_threads: u32,
    /// Whether the wall clock was read since [`take_has_read_wall_clock`].
    has_read_wall_clock: bool,
}

thread_local! {
    static SIMULATED: Cell<Option<ThreadState>> = const { Cell::new(None) };
    /// Whether this thread is reading tokio's clock, which may call back into libc.
    static IS_READING_CLOCK: Cell<bool> = const { Cell::new(false) };
    /// Whether this thread is in [`with_coarse_clock`].
    static HAS_COARSE_CLOCK: Cell<bool> = const { Cell::new(false) };
}

/// The predicate that [`reject_lookups`] has set.
static IS_REJECTED_NAME: OnceLock<fn(&str) -> bool> = OnceLock::new();
static FIRST_REJECTED_NAME: OnceLock<String> = OnceLock::new();

/// Whether [`reject_sockets`] has been called.
static REJECTS_SOCKETS: AtomicBool = AtomicBool::new(false);
static HAS_REJECTED_SOCKET: AtomicBool = AtomicBool::new(false);

/// A guard that keeps libc interposition active on this thread until it is dropped.
#[derive(Debug)]
pub struct InterposeGuard {
    /// Makes the guard `!Send`.
    _thread: PhantomData<*const ()>,
}

/// Derives this thread's entropy from `seed` and its clocks from simulated time, until the guard is dropped.
///
/// Inside a tokio runtime, the clocks follow tokio's paused clock. Outside a runtime, they report the time passed to
/// [`set_simulated_time`]. Returns `None` if this platform does not support interposition, or if another part of the
/// program already overrides these libc functions.
///
/// Random state that was initialized earlier is unaffected. Call this first on a new thread, or in a new process for
/// code that uses statics.
#[must_use]
pub fn start_interposition(seed: u64) -> Option<InterposeGuard> {
    // Return before reading a clock, which WebAssembly does not have.
    if !cfg!(all(feature = "overrides", target_os = "linux")) {
        return None;
    }

    #[cfg(all(
        feature = "overrides",
        target_os = "linux",
        target_env = "gnu",
        not(target_feature = "crt-static")
    ))]
    libc_overrides::force_link();

    let mut state = ThreadState {
        entropy: seed,
        seed_offset: Duration::ZERO,
        start: Instant::now(),
        elapsed: Duration::ZERO,
        skew_ns: 0,
        last_reading: Duration::ZERO,
        repeated_readings: 0,
        spawned_threads: 0,
        has_read_wall_clock: false,
    };
    state.seed_offset = Duration::from_secs(state.random() % SECONDS_PER_DAY);
    SIMULATED.set(Some(state));
    let guard = InterposeGuard { _thread: PhantomData };

    // Take the start instant again, now from the simulated clock.
    with_state(|state| state.start = Instant::now());

    let are_overrides_in_use = SystemTime::now() == UNIX_EPOCH + BASE_DATE + state.seed_offset;
    are_overrides_in_use.then_some(guard)
}

/// Sets the time that this thread observes outside a tokio runtime, for example while a runtime is being built.
///
/// `elapsed` is the time since the simulation started. `skew_ns` offsets the wall clock, both inside and outside
/// runtimes.
pub fn set_simulated_time(elapsed: Duration, skew_ns: i64) {
    with_state(|state| {
        state.elapsed = elapsed;
        state.skew_ns = skew_ns;
    });
}

/// Returns the wall-clock time at which this thread's simulation started, as a duration since the Unix epoch.
pub fn simulated_start_time() -> Duration {
    BASE_DATE + SIMULATED.get().map_or(Duration::ZERO, |state| state.seed_offset)
}

/// Runs `f` with interposition suspended on this thread. Use this for harness work, such as spawning a thread.
pub fn without_interposition<T>(f: impl FnOnce() -> T) -> T {
    let state = SIMULATED.take();
    let result = f();
    SIMULATED.set(state);
    result
}

/// Runs `f` with the real monotonic clock of this thread limited to a resolution of a few milliseconds.
///
/// tokio reads that clock for its metrics whenever a runtime starts or stops polling, even if its own clock is paused.
/// The coarse clock is cheaper, and does not execute `rdtsc`, which faults on a thread that traces processes.
pub fn with_coarse_clock<T>(f: impl FnOnce() -> T) -> T {
    #[cfg(all(
        feature = "overrides",
        target_os = "linux",
        target_env = "gnu",
        not(target_feature = "crt-static")
    ))]
    libc_overrides::force_link();

    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            HAS_COARSE_CLOCK.set(self.0);
        }
    }

    let _restore = Restore(HAS_COARSE_CLOCK.replace(true));
    f()
}

/// Returns `true` if this thread is in a simulation.
pub fn is_simulated() -> bool {
    SIMULATED.get().is_some()
}

/// Returns the number of threads that simulated code on this thread has spawned. Those threads use real time.
pub fn spawned_thread_count() -> u32 {
    SIMULATED.get().map_or(0, |state| state.spawned_threads)
}

/// Returns whether simulated code on this thread has read the wall clock since the last call.
pub fn take_has_read_wall_clock() -> bool {
    with_state(|state| std::mem::take(&mut state.has_read_wall_clock)).unwrap_or(false)
}

/// Makes the operating system's resolver fail for the host names that match `is_rejected`. This applies to all threads,
/// because tokio resolves names on its blocking pool. Only the first call has an effect.
pub fn reject_lookups(is_rejected: fn(&str) -> bool) {
    let _ = IS_REJECTED_NAME.set(is_rejected);
}

/// Returns the first host name whose lookup failed because of [`reject_lookups`].
pub fn rejected_lookup() -> Option<&'static str> {
    FIRST_REJECTED_NAME.get().map(String::as_str)
}

/// Makes the creation of a real socket fail, on all threads of this process.
pub fn reject_sockets() {
    REJECTS_SOCKETS.store(true, Ordering::Relaxed);
}

/// Returns `true` if a call has failed because of [`reject_sockets`].
pub fn has_rejected_socket() -> bool {
    HAS_REJECTED_SOCKET.load(Ordering::Relaxed)
}

/// Disables address space layout randomization (ASLR) for child processes, because some hashers are seeded from
/// addresses.
///
/// Has no effect if a container forbids disabling ASLR.
pub fn disable_aslr_for_children() {
    #[cfg(all(
        feature = "overrides",
        target_os = "linux",
        target_env = "gnu",
        not(target_feature = "crt-static")
    ))]
    libc_overrides::disable_aslr_for_children();
}

impl Drop for InterposeGuard {
    fn drop(&mut self) {
        SIMULATED.set(None);
    }
}

/// Updates this thread's state. Returns `None` if the thread is not in a simulation.
fn with_state<T>(f: impl FnOnce(&mut ThreadState) -> T) -> Option<T> {
    let mut state = SIMULATED.get()?;
    let result = f(&mut state);
    SIMULATED.set(Some(state));
    Some(result)
}

impl ThreadState {
    /// Returns the next random number (SplitMix64).
    fn random(&mut self) -> u64 {
        self.entropy = self.entropy.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.entropy ^ (self.entropy >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// A system clock.
#[allow(dead_code, reason = "only the overrides use it, and not every build has them")]
#[derive(Clone, Copy, PartialEq)]
enum Clock {
    /// The wall clock, measured from the Unix epoch.
    Realtime,
    /// The time since boot.
    Uptime,
}

/// Reads a simulated clock. Returns `None` if this thread is not in a simulation.
#[allow(dead_code, reason = "only the overrides use it, and not every build has them")]
fn read_clock(clock: Clock) -> Option<Duration> {
    let ThreadState { start, elapsed, .. } = SIMULATED.get()?;
    if IS_READING_CLOCK.get() {
        return with_state(|state| state.clock_value(clock, elapsed));
    }

    IS_READING_CLOCK.set(true);
    let now = if Handle::try_current().is_ok() {
        tokio::time::Instant::now().into_std().saturating_duration_since(start)
    } else {
        elapsed
    };
    IS_READING_CLOCK.set(false);

    with_state(|state| {
        state.has_read_wall_clock |= clock == Clock::Realtime;
        let extra = state.count_reading(now);
        state.clock_value(clock, now + extra)
    })
}

impl ThreadState {
    /// Counts a reading of the time `now`, and returns the time to add to it so that busy-wait loops terminate.
    fn count_reading(&mut self, now: Duration) -> Duration {
        if now == self.last_reading {
            self.repeated_readings = self.repeated_readings.saturating_add(1);
        } else {
            self.last_reading = now;
            self.repeated_readings = 0;
        }

        let excess_readings = self.repeated_readings.saturating_sub(MAX_IDENTICAL_READS);
        Duration::from_micros(u64::from(excess_readings))
    }

    fn clock_value(&self, clock: Clock, now: Duration) -> Duration {
        match clock {
            Clock::Uptime => BASE_UPTIME + self.seed_offset + now,
            Clock::Realtime => {
                let skew = Duration::from_nanos(self.skew_ns.unsigned_abs());
                let wall = BASE_DATE + self.seed_offset + now;
                if self.skew_ns < 0 {
                    wall.saturating_sub(skew)
                } else {
                    wall + skew
                }
            }
        }
    }
}

#[cfg(all(test, feature = "overrides", target_os = "linux", target_env = "gnu"))]
mod tests;
