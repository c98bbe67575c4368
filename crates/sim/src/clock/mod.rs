//! A node's clock and timers.
//!
//! * `local_clock`: a node's local time, which may drift or be offset.
//! * [`interpose`]: overrides for the operating system's clocks and entropy.

pub mod interpose;
pub(crate) mod local_clock;
