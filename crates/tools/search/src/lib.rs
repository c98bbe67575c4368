//! Procedures that need many runs: they search for a failure, confirm it and minimize it.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! The commands and `#[schism::test]` share these modules.
//!
//! * [`runner`]: executes a run in this or another process, and checks that it is deterministic.
//! * [`sweep`]: runs many seeds with one loop, and reaches one verdict by one rule. An enumeration is such a sweep, with
//!   one seed for each schedule.
//! * [`shrink`]: executes the candidates that the shrinker of `schism-scenario` proposes.

pub mod runner;
pub mod shrink;
pub mod sweep;
