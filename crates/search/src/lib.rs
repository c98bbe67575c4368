//! Searches and measurements that take many runs: the fuzzer and comparison tables.
//!
//! * [`cli`]: the subcommands that this crate adds.
//! * `fuzz`: a coverage-guided search for failing schedules.
//! * `comparison_table`: comparison tables of systems and scenarios.
//! * `statistics`: medians of censored samples.

pub mod cli;
mod comparison_table;
mod statistics;
