//! Procedures that need many runs: they search for a failure, confirm it and minimize it.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`Search`]: runs many cases in parallel. Sweeps, tests, `partitions` and the grader all use it.
//! * [`tally`]: the rule that turns their results into one verdict.
//! * [`failure`]: confirms, minimizes and records the failure of a test.
//! * [`test_options`]: the environment variables of tests.
//! * [`runner`]: executes a run in this or another process, and checks that it is deterministic.
//! * [`worker`]: the child processes in which runs are executed.
//! * [`shrink`]: executes the candidates that the shrinker of `schism-scenario` proposes.

pub mod failure;
pub mod runner;
mod search;
pub mod shrink;
pub mod tally;
pub mod test_options;
pub mod worker;

pub use search::{CaseSource, CompletedCase, ResultOrder, Search, SearchControl};
