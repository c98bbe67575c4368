//! The tests of the stores with fixed inputs.
//!
//! Cargo runs test binaries in alphabetical order and stops at the first that fails. This one follows the property tests,
//! so that a bug is first reported as a minimal case with its replay command.

mod disk_storage;
mod dual_primary;
mod raft_store;
mod readme;
mod regressions;
mod simulator_agreement;

use schism_core::run::RunOutcome;

/// Returns a line with the command that repeats a run of a built-in scenario.
fn reproduce_hint(RunOutcome { scenario, system, seed, sim, .. }: &RunOutcome) -> String {
    let sim = sim.expect("a store should run on a simulator");
    format!("reproduce: `cargo run -- run {scenario} --system {system} --seed {seed} --sim {sim}`")
}
