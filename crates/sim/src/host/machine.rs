//! What code asks the machine for, and not its host: the time, random numbers. With the feature `interpose` a run answers these,
//! too, on its own thread; without it the machine does.

#[cfg(feature = "interpose")]
pub use schism_interpose::{Simulation, aside, date, fix_addresses, is_simulated, set_time, simulate, threads};

#[cfg(not(feature = "interpose"))]
mod absent {
    use std::time::Duration;

    /// A simulation that answers for the machine: there is none.
    #[derive(Debug)]
    pub enum Simulation {}

    /// Begins one, if that can be had.
    pub fn simulate(_seed: u64) -> Option<Simulation> {
        None
    }

    /// Tells it the time.
    pub fn set_time(_elapsed: Duration, _ahead_ns: i64) {}

    /// Whether this thread is in one.
    pub fn is_simulated() -> bool {
        false
    }

    /// How many threads its code has started, as far as anybody knows.
    pub fn threads() -> u32 {
        0
    }

    /// Has the memory of child processes lie at the same addresses each time.
    pub fn fix_addresses() {}
}

#[cfg(not(feature = "interpose"))]
pub use absent::{Simulation, fix_addresses, is_simulated, set_time, simulate, threads};
