//! The main result: under partitions, loss and reordering, Raft never has a split-brain, whereas dual-primary does.
//!
//! *Split-brain* means that two nodes act as leader for the same keys at the same time, and each acknowledges a write
//! without knowing of the other's.
//!
//! proptest generates a cluster of two to seven nodes, and a list of steps. A step has a start, an action, the nodes to
//! which that happens, and an end, which may be never. Each case runs on turmoil's network for a few simulated seconds.
//!
//! ```text
//! cargo test --test split_brain
//! cargo test --test split_brain dual_primary -- --nocapture  # shows a minimal failing case
//! cargo test --test split_brain raft_never -- --nocapture    # shows what the cases covered
//! PROPTEST_CASES=3000 PROPTEST_RNG_SEED=1 cargo test --test split_brain
//! ```
//!
//! A failing case is shrunk, saved next to this file, and explained, with its replay command.
//! `tests/split_brain_schedules.rs` checks the same under fixed schedules, and `docs/results/mutants.md` shows which bugs
//! the two detect.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngSeed, TestError, TestRunner};
use schism_checks::CheckName;
use schism_faults::step::{Action, Step};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_property_tests::actions::{delays_ms, links, traffic};
use schism_property_tests::{
    Failure, Focus, ScenarioBuilder, Testbed, TestedSystem, clusters, is_safe_and_recovers, steps,
};
use schism_run::{RunOptions, execute};
use schism_scenario::Recording;
use schism_sim::sim::SimulatorKind;

/// Generates steps that cut links, lose a share of the messages on them, or delay a share so that others overtake them.
fn partitions_loss_and_reordering() -> BoxedStrategy<Vec<Step>> {
    let partition = links().prop_map(Action::Partition);
    let loss = traffic().prop_map(Action::Loss);
    let reordering =
        (traffic(), delays_ms()).prop_map(|(traffic, max_delay_ms)| Action::Reordering { traffic, max_delay_ms });

    steps(vec![(3, partition.boxed()), (1, loss.boxed()), (1, reordering.boxed())])
}

#[test]
fn raft_never_split_brains_under_partitions_loss_and_reordering() -> Result<(), Failure> {
    let testbed = Testbed::new(&RAFT, Focus::Network, 400);

    proptest!(testbed.config(), |(cluster in clusters(), steps in partitions_loss_and_reordering())| {
        let outcome = testbed.simulate(&cluster, &steps)?;
        prop_assert_eq!(outcome.sim, Some(SimulatorKind::Turmoil));

        prop_assert!(!outcome.violates(CheckName::SplitBrain));
        prop_assert!(!outcome.violates(CheckName::LostWrite));
        prop_assert!(!outcome.violates(CheckName::Linearizability));
        // Raft's invariants hold too, and a connected majority serves its clients.
        prop_assert!(is_safe_and_recovers(&outcome));

        // A run shows little if, for example, most operations have failed. proptest then generates another.
        prop_assume!(outcome.is_conclusive());
    });

    // The property would also hold if the faults had no effect, so enough cases must have replaced a leader, and so on.
    testbed.finish()?.check()
}

#[test]
fn dual_primary_split_brains_with_two_nodes_and_one_partition() {
    let testbed = Testbed::new(&DUAL_PRIMARY, Focus::Network, 100);
    // The failure is expected, so it is not saved. Shrinking can end in a local minimum, so the environment must not
    // change the search.
    let mut runner = TestRunner::new(ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(5),
        max_shrink_iters: 1000,
        max_shrink_time: 0,
        failure_persistence: None,
        ..testbed.config()
    });

    let result = runner.run(&(clusters(), partitions_loss_and_reordering()), |(cluster, steps)| {
        let outcome = testbed.simulate(&cluster, &steps)?;
        prop_assert!(!outcome.violates(CheckName::SplitBrain));
        Ok(())
    });

    let Err(TestError::Fail(_, (cluster, steps))) = result else {
        panic!("dual-primary never had a split-brain");
    };
    println!("minimal failing input: {} nodes, {steps:#?}", cluster.nodes);

    assert_eq!(cluster.nodes, 2);
    assert_eq!(steps.len(), 1);
    assert!(matches!(steps[0].action, Action::Partition(_)));

    // This is what a failing property prints.
    let outcome = testbed.simulate(&cluster, &steps).unwrap();
    assert!(outcome.violates(CheckName::SplitBrain));
    let Err(Failure::Case(explanation)) = testbed.finish() else {
        panic!("the testbed has no explanation");
    };
    println!("{explanation:?}");
    let explained = explanation.outcome.unwrap();
    assert_eq!(explained.most_specific_failure(), Some(CheckName::SplitBrain));
}

#[test]
fn raft_never_split_brains_when_machines_fail() -> Result<(), Failure> {
    check_raft(Focus::Machines, 400)
}

#[test]
fn raft_never_split_brains_when_disks_fail() -> Result<(), Failure> {
    check_raft(Focus::Disks, 400)
}

#[test]
fn raft_never_split_brains_while_members_change() -> Result<(), Failure> {
    check_raft(Focus::Members, 400)
}

#[test]
fn raft_never_split_brains_under_all_faults_together() -> Result<(), Failure> {
    check_raft(Focus::All, 400)
}

/// Checks the first property with other actions, which `crates/tools/property-tests/src/actions.rs` lists.
fn check_raft(focus: Focus, cases: u32) -> Result<(), Failure> {
    let testbed = Testbed::new(&RAFT, focus, cases);

    proptest!(testbed.config(), |(cluster in clusters(), steps in steps(focus.actions()))| {
        let outcome = testbed.simulate(&cluster, &steps)?;
        prop_assert!(is_safe_and_recovers(&outcome));
        prop_assume!(outcome.is_conclusive());
    });

    testbed.finish()?.check()
}

/// The guard against vacuity must not be satisfied by anything but the generated faults.
#[test]
fn no_coverage_point_is_hit_without_faults() {
    for nodes in 2..=7 {
        let spec = RAFT
            .generate(&ScenarioBuilder::new(nodes).to_schedule(nodes.into()))
            .unwrap();
        let run = execute(&spec, RAFT, &RunOptions::default()).unwrap();

        for (point, hits) in run.coverage {
            assert_eq!(hits, 0, "{point:?} on {nodes} nodes without faults");
        }
    }
}

/// The replay command must work for any case. One that every run fails shrinks to values that are rarely generated.
#[test]
fn recording_of_any_case_replays() {
    let strategy = (clusters(), steps(Focus::All.actions()));
    let mut runner = TestRunner::deterministic();

    for index in 0..30 {
        let mut tree = strategy.new_tree(&mut runner).unwrap();
        let is_shrunk = index < 5;
        while is_shrunk && tree.simplify() {}
        let (cluster, steps) = tree.current();

        let spec = RAFT.generate(&cluster.to_schedule(&steps)).unwrap();
        let original = execute(&spec, RAFT, &RunOptions::default()).unwrap();
        let recording = Recording::parse("recording", &original.to_recording().to_toml()).unwrap();
        let replayed = execute(&recording.spec, RAFT, &RunOptions::default()).unwrap();

        assert_eq!(
            replayed.outcome.digest, original.outcome.digest,
            "{cluster:?} {steps:?}"
        );
        assert_eq!(
            replayed.outcome.verdict, original.outcome.verdict,
            "{cluster:?} {steps:?}"
        );
    }
}
