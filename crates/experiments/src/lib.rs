//! Additional consensus engines, injected bugs, and a fuzzer for fault schedules.
//!
//! * `cli` (feature `cli`): the subcommands that this crate adds.
//! * [`upstream`]: reproductions of real bugs in published engines.
//! * `bug_detection` (feature `cli`): measures which injected bugs are detected, and after how many seeds.
//! * `fuzz` (feature `cli`): a coverage-guided search for failing schedules.
//! * `comparison_table` (feature `cli`): comparison tables of systems and scenarios.
//! * `statistics` (feature `cli`): medians of censored samples.
//! * [`systems`]: the key-value store on other engines, and variants with injected bugs.

#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "some code is used only by the CLI"))]

#[cfg(feature = "cli")]
mod bug_detection;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "cli")]
mod comparison_table;
#[cfg(feature = "cli")]
mod fuzz;
#[cfg(feature = "cli")]
mod statistics;
pub mod systems;
pub mod upstream;
