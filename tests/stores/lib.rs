//! The tests of the stores with fixed inputs.
//!
//! Cargo runs packages and their tests in alphabetical order, and stops at the first that fails. These follow the
//! property tests, so that a bug is first reported as a minimal case with its replay command.

mod assumptions;
mod clocks;
mod disk_storage;
mod dual_primary;
mod membership;
mod raft_store;
mod recordings;
mod witness;

use schism_checks::Verdict;
use schism_run::{CompletedRun, RunOptions, System, run};
use schism_scenario::Scenario;

/// Returns a scenario of six seconds with `faults`, which are TOML tables. n1 is the first leader, and a follower's timer
/// expires after 900 to 1200 ms.
fn scenario_with(nodes: u16, faults: &str) -> Scenario {
    let text = format!(
        r#"version = 1
        name = "listed-faults"
        title = "Listed faults"
        required_leader = "n1"
        snapshot_entries = 10
        sites = [{{ name = "here", nodes = {nodes}, clients = 3 }}]
        latency = {{ local_ms = 5 }}
        timing = {{ tick_ms = 5, duration_ms = 6000, heartbeat_ms = 100, election_min_ms = 300, election_max_ms = 600 }}
        workload = {{ operations = 150, start_ms = 200, keys = 3 }}
        faults = [{faults}]"#
    );
    Scenario::parse("listed-faults", &text).unwrap()
}

/// Runs seed 0 of `scenario`, and asserts its verdict.
#[track_caller]
fn run_expecting(verdict: Verdict, scenario: &Scenario, system: System) -> CompletedRun {
    let run = run(scenario, system, 0, &RunOptions::default()).unwrap();
    assert_eq!(
        run.outcome.verdict, verdict,
        "{:?} {:?}",
        run.outcome.violations, run.outcome.inconclusive
    );
    run
}
