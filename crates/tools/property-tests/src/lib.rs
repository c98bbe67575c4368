//! Property tests of a replicated system. `tests/split_brain.rs` and `schism-openraft` both use this crate.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! A *case* is a [`Cluster`] and a list of [steps](schism_faults::step).
//!
//! * [`clusters`] and [`steps`] are the proptest strategies for the two, and [`actions`] has those for what a step does.
//! * A [`Testbed`] runs the cases of one property, and explains the one that fails.
//! * [`check_property`] runs the cases of all kinds on all cores, and [`check_schedules`] runs fixed schedules, such as
//!   [`every_schedule`] within a bound.
//! * [`Coverage`] guards against a test that passes because its faults had no effect.
//! * [`Failure`] is a minimized run, with its explanation and its replay command.

pub mod actions;
mod cases;
mod cluster;
mod coverage;
mod failure;
mod saved_cases;
mod scenario_builder;
mod schedules;
mod search;
mod step_lists;
mod testbed;
mod tested_system;

pub use actions::Focus;
pub use cluster::{ClockRate, Cluster, clusters};
pub use coverage::Coverage;
pub use failure::{FailedCase, Failure};
pub use scenario_builder::{FIRST_LEADER, ScenarioBuilder, Schedule};
pub use schedules::{check_schedules, every_schedule, power_loss_schedules, slow_installation_schedules};
pub use search::check_property;
pub use step_lists::steps;
pub use testbed::Testbed;
pub use tested_system::TestedSystem;

use schism_run::RunOutcome;

/// The property that Raft must have in every run.
///
/// Safety: no split-brain, no lost write, a linearizable history, all invariants of the Raft paper's figure 3, and the
/// rules of membership changes.
///
/// Liveness: a healthy, connected majority serves its clients, also under faults that never end. Within ten failover
/// times after the workload, the last change of members has completed and the replicas have converged.
pub fn is_safe_and_recovers(outcome: &RunOutcome) -> bool {
    outcome.violations.is_empty() && outcome.two_writers_s == 0.0
}
