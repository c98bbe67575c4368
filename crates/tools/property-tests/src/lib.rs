//! Property tests of a replicated system. `tests/split_brain.rs` and `schism-openraft` both use this crate.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`cases`] is a proptest strategy for a cluster, its settings, its clients and its faults.
//! * [`check_property`] runs those cases on all cores, and [`check_schedules`] runs fixed ones, such as [`every_schedule`]
//!   within a bound.
//! * [`Coverage`] guards against a test that passes because its faults had no effect.
//! * [`Failure`] is a minimized run, with its explanation and its replay command.

mod case;
mod coverage;
mod failure;
mod machine_events;
mod saved_cases;
mod scenario_builder;
mod schedules;
mod search;
mod tested_system;

pub use case::{Case, FaultMix, cases};
pub use coverage::Coverage;
pub use failure::{FailedCase, Failure};
pub use machine_events::MachineEvent;
pub use scenario_builder::{FIRST_LEADER, ScenarioBuilder, Schedule};
pub use schedules::{check_schedules, every_schedule, power_loss_schedules};
pub use search::{check_property, config};
pub use tested_system::TestedSystem;

use schism_run::RunOutcome;

/// The property that Raft must have in every run.
///
/// Safety: no split-brain, no lost write, a linearizable history, all invariants of the Raft paper's figure 3, and the
/// rules of membership changes.
///
/// Liveness: a connected majority serves its clients during the faults. Once they have ended, every client is served and
/// the replicas converge within ten failover times.
pub fn is_safe_and_recovers(outcome: &RunOutcome) -> bool {
    outcome.violations.is_empty() && outcome.two_writers_s == 0.0
}
