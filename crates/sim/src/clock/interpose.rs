//! Overrides for the operating system's clocks and entropy.
//!
//! With the `interpose` feature, the simulation answers the clock and entropy calls that are made on the run's thread.
//! Without the feature, the functions in this module do nothing.

#[cfg(feature = "interpose")]
pub use schism_interpose::{
    InterposeGuard, disable_aslr_for_children, is_simulated, reject_lookups, rejected_lookup, set_simulated_time,
    simulated_start_time, spawned_thread_count, start_interposition, with_coarse_clock, without_interposition,
};

#[cfg(not(feature = "interpose"))]
mod absent {
    use std::time::Duration;

    /// A stub for the interposition guard, which cannot be constructed in this build.
    #[derive(Debug)]
    pub enum InterposeGuard {}

    /// Returns `None`, because interposition is disabled in this build.
    pub fn start_interposition(_seed: u64) -> Option<InterposeGuard> {
        None
    }

    /// Does nothing, because interposition is disabled in this build.
    pub fn set_simulated_time(_elapsed: Duration, _ahead_ns: i64) {}

    /// Returns `false`, because interposition is disabled in this build.
    pub fn is_simulated() -> bool {
        false
    }

    /// Calls `f`, because interposition is disabled in this build.
    pub fn without_interposition<T>(f: impl FnOnce() -> T) -> T {
        f()
    }

    /// Calls `f`, because interposition is disabled in this build.
    pub fn with_coarse_clock<T>(f: impl FnOnce() -> T) -> T {
        f()
    }

    /// Returns 0, because threads are not tracked in this build.
    pub fn spawned_thread_count() -> u32 {
        0
    }

    /// Does nothing, because interposition is disabled in this build.
    pub fn disable_aslr_for_children() {}

    /// Does nothing, because interposition is disabled in this build.
    pub fn reject_lookups(_is_rejected: fn(&str) -> bool) {}

    /// Returns `None`, because interposition is disabled in this build.
    pub fn rejected_lookup() -> Option<&'static str> {
        None
    }
}

#[cfg(not(feature = "interpose"))]
pub use absent::{
    InterposeGuard, disable_aslr_for_children, is_simulated, reject_lookups, rejected_lookup, set_simulated_time,
    spawned_thread_count, start_interposition, with_coarse_clock, without_interposition,
};
