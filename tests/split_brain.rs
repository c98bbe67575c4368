//! The main result: under partitions, reordering, loss and crashes, Raft never has a split-brain, whereas dual-primary
//! does.
//!
//! *Split-brain* means that two nodes act as leader for the same keys at the same time, and each acknowledges a write
//! without knowing of the other's. Every case runs a cluster and its clients on turmoil's network for about two simulated seconds. A case
//! is *inconclusive* if it did not test what it should, for example because no leader was deposed, and is then replaced
//! by another.
//!
//! The strategy `cases()`, in `crates/tools/property-tests/src/case.rs`, chooses two to seven nodes, their settings, the rates of loss,
//! reordering and duplication, the delays of storage calls, and faults such as partitions, crashes and membership changes.
//!
//! ```text
//! cargo test --test split_brain
//! cargo test --test split_brain raft_never -- --nocapture  # also prints what the cases covered
//! PROPTEST_CASES=5000 PROPTEST_RNG_SEED=1 cargo test --test split_brain
//! ```
//!
//! The defaults are seed 0 and 1,200 conclusive cases, or about 1,600 in all. A failing case is shrunk, persisted in
//! `tests/split_brain.proptest-regressions`, and explained, with its replay command. `tests/split_brain_schedules.rs`
//! checks the same property under fixed schedules, and `docs/results/mutants.md` shows which bugs the two detect.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngSeed, TestRunner};
use schism_checks::CheckName;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_property_tests::{Failure, ScenarioBuilder, Schedule, cases, check_property, config, is_safe_and_recovers};
use schism_run::metrics::situations;
use schism_run::{RunOptions, RunOutcome, execute, run};
use schism_scenario::Recording;
use schism_sim::sim::SimulatorKind;

/// No run has a split-brain, a lost write, a history that is not linearizable or a broken Raft invariant, and each
/// recovers from its faults.
#[test]
fn raft_never_split_brains_in_generated_cases() -> Result<(), Failure> {
    let coverage = check_property(config(1200), cases(), &RAFT, |outcome| {
        assert_eq!(outcome.sim, Some(SimulatorKind::Turmoil));
        is_safe_and_recovers(outcome)
    })?;
    println!("{coverage}");

    // Guard against vacuity: the property would also hold if the faults had no effect.
    coverage.check()
}

/// The guard must not be satisfied by anything but the generated faults.
#[test]
fn no_guarded_situation_occurs_without_faults() {
    for nodes in 2..=7 {
        let scenario = ScenarioBuilder::new(nodes).build_without_nemesis();
        let run = run(&scenario, RAFT, nodes.into(), &RunOptions::default()).unwrap();

        assert_eq!(situations::find(&run), [], "on {nodes} nodes without faults");
    }
}

/// The same search that finds no violation in Raft must find a split-brain in dual-primary, and must shrink the case to
/// the fault that causes it.
#[test]
fn generated_cases_find_a_dual_primary_split_brain_and_shrink_it_to_one_fault() {
    // The failure is expected, so it is not persisted. Shrinking can end in a local minimum, so the environment must
    // not change the search.
    let config = ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(3),
        failure_persistence: None,
        ..config(100)
    };

    let has_no_split_brain = |outcome: &RunOutcome| !outcome.violates(CheckName::SplitBrain);
    let Err(Failure::Case(failure)) = check_property(config, cases(), &DUAL_PRIMARY, has_no_split_brain) else {
        panic!("dual-primary never split-brained");
    };
    // `--nocapture` shows how a failure is reported.
    println!("{failure:?}");

    assert_eq!(failure.outcome.most_specific_failure(), Some(CheckName::SplitBrain));
    assert_eq!(failure.outcome.nodes, 2);
    assert_eq!(failure.recording.spec.faults.len(), 1);
}

/// A bug that every case exposes shrinks to settings that are rarely generated, and its replay command must still work.
#[test]
fn recording_of_a_fully_shrunk_case_replays() {
    let mut runner = TestRunner::new(config(1));
    for _ in 0..5 {
        let mut tree = cases().new_tree(&mut runner).unwrap();
        while tree.simplify() {}
        let case = tree.current();

        let Schedule { scenario, seed } = case.to_schedule(&[]);
        let original = run(&scenario, RAFT, seed, &RunOptions::default()).unwrap();
        let recording = Recording::parse("recording", &original.to_recording().to_toml()).unwrap();
        let replayed = execute(&recording.spec, RAFT, &RunOptions::default()).unwrap();

        assert_eq!(replayed.outcome.digest, original.outcome.digest, "{case:?}");
    }
}
