//! Searches and measurements that take many runs: the detection of injected bugs, and comparison tables.
//!
//! * [`cli`]: the subcommands that this crate adds.
//! * `bug_detection`: measures which injected bugs are detected, and after how many seeds.
//! * `comparison_table`: comparison tables of systems and scenarios.
//! * `statistics`: medians of censored samples.

mod bug_detection;
pub mod cli;
mod comparison_table;
mod statistics;
