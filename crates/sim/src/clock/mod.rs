//! A node's clock and timers.
//!
//! * `local_clock`: a node's local time, which may drift or be offset.
//! * `election_timers`: delivery of `election_timeout` faults.
//! * [`interpose`]: overrides for the operating system's clocks and entropy.

mod election_timers;
pub mod interpose;
pub(crate) mod local_clock;
