//! Procedures that need several runs.

pub mod determinism;
pub mod other_schedules;
