//! A node's clock and timers.
//!
//! * `local_clock`: a node's local time, which may drift or be offset.

pub(crate) mod local_clock;
