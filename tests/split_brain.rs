//! The main result: under generated partitions, reordering, loss and crashes, Raft never has a split-brain, whereas
//! dual-primary does.
//!
//! *Split-brain* means that two nodes act as leader at the same time, and each acknowledges writes that the other does not
//! know about. Every case runs a five-node cluster and its clients on turmoil's network. A case is *inconclusive* if it
//! did not test what it should, for example because a fault had no effect, and is then replaced by another.
//!
//! ```text
//! cargo test --test split_brain
//! PROPTEST_CASES=1000 PROPTEST_RNG_SEED=1 cargo test --test split_brain
//! ```
//!
//! A failing case is shrunk, persisted in `tests/split_brain.proptest-regressions`, and printed with its replay
//! command.

mod strategies;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::{RngSeed, TestError, TestRunner};
use schism_core::check::CheckName;
use schism_core::fault::schedule::{Fault, FaultKind, MessageChaos};
use schism_core::run::{CompletedRun, RunOptions, RunOutcome, SimulatorKind, System};
use schism_core::scenario::{self, CoveragePoint, Scenario};
use schism_kv::{DUAL_PRIMARY, RAFT};
use std::cell::RefCell;
use std::path::Path;
use strategies::{assume_conclusive, config, record_failure};
use strategies::{crash, leader_isolation, message_loss, one_way_partition, partition, reordering, site_partition};

/// Returns the cluster of the `split-brain` scenario: two nodes in the west, including the first leader, and three in
/// the east.
fn cluster() -> Scenario {
    let mut scenario = scenario::load("split-brain").unwrap();
    scenario.faults.clear();
    scenario.expect.clear();
    scenario.timing.duration_ms = 12_000;
    scenario.timing.tick_ms = 2;
    scenario.latency.local_ms = 2;
    scenario.workload.operations = 600;
    scenario
}

/// Generates a partition between the sites that lasts long enough for a takeover and for writes on both sides.
fn long_partition() -> impl Strategy<Value = Fault> {
    let min_ms = 3 * cluster().takeover_timeout_ms();
    site_partition(&cluster()).prop_map(move |fault| Fault { for_ms: fault.for_ms.max(Some(min_ms)), ..fault })
}

/// Generates one to five faults, which may overlap. proptest shrinks towards fewer faults and towards the kinds listed
/// first.
fn schedule() -> impl Strategy<Value = Vec<Fault>> {
    let cluster = cluster();
    let fault = prop_oneof![
        long_partition(),
        partition(&cluster),
        one_way_partition(&cluster),
        leader_isolation(&cluster),
        reordering(&cluster),
        message_loss(&cluster),
        crash(&cluster),
    ];
    vec(fault, 1..=5)
}

/// Runs a system under a fault schedule, with a low rate of background message loss and reordering.
fn run(system: System, faults: &[Fault], seed: u64) -> CompletedRun {
    let messages = MessageChaos { loss_ppm: 2_000, reorder_ppm: 10_000, reorder_ms: 30, ..MessageChaos::NONE };
    let scenario = Scenario { faults: faults.to_vec(), messages, ..cluster() };
    let run = schism_core::run::run(&scenario, system, seed, &RunOptions::default()).unwrap();
    assert_eq!(run.outcome.sim, Some(SimulatorKind::Turmoil));
    run
}

/// Fails the test case and records its run for `schism replay`.
fn fail(property: &str, run: &CompletedRun, message: &str) -> Result<(), TestCaseError> {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{property}.toml"));
    Err(record_failure(run, message, &path))
}

/// Safety: no split-brain, no lost write, a linearizable history, and all invariants of the Raft paper's Figure 3.
#[test]
fn raft_never_split_brains() {
    let outcomes = RefCell::new(Vec::new());
    proptest!(config(40), |(faults in schedule(), seed: u64)| {
        let raft = run(RAFT, &faults, seed);
        if let Some(violation) = raft.outcome.safety_violations().next() {
            return fail("raft_never_split_brains", &raft, &violation.certificate.explanation);
        }
        if raft.outcome.two_writers_s > 0.0 {
            return fail("raft_never_split_brains", &raft, "two leaders served writes at the same time");
        }
        assume_conclusive(&raft)?;
        outcomes.borrow_mut().push(raft.outcome);
    });

    // Guard against vacuity: the property would also hold if the faults had no effect.
    let assert_occurred = |description: &str, count: fn(&RunOutcome) -> u64| {
        assert!(
            outcomes.borrow().iter().any(|outcome| count(outcome) > 0),
            "expected a case that {description}; raise PROPTEST_CASES"
        );
    };
    assert_occurred("dropped a message", |outcome| outcome.counters.messages_dropped);
    assert_occurred("reordered a message", |outcome| outcome.counters.messages_reordered);
    assert_occurred("isolated a leader", |outcome| outcome.coverage[&CoveragePoint::TwoLeadersAtOnce]);
    assert_occurred("changed leaders", |outcome| outcome.leader_changes);
}

proptest! {
    #![proptest_config(config(16))]

    /// Liveness: once the faults have ended, every client is served and the replicas converge within ten election
    /// timeouts.
    #[test]
    fn raft_recovers_when_the_faults_end(faults in schedule(), seed: u64) {
        let raft = run(RAFT, &faults, seed);
        if let Some(violation) = raft.outcome.liveness_violations().next() {
            return fail("raft_recovers_when_the_faults_end", &raft, &violation.certificate.explanation);
        }
        assume_conclusive(&raft)?;
    }

    /// Both systems get the same partition, requests and seed.
    #[test]
    fn dual_primary_split_brains_where_raft_does_not(partition in long_partition(), seed: u64) {
        let faults = [partition];
        let dual_primary = run(DUAL_PRIMARY, &faults, seed);
        if !dual_primary.outcome.violates(CheckName::SplitBrain) {
            return fail("dual_primary_split_brains", &dual_primary, "dual-primary did not split-brain");
        }
        let raft = run(RAFT, &faults, seed);
        if let Some(violation) = raft.outcome.safety_violations().next() {
            return fail("dual_primary_split_brains", &raft, &violation.certificate.explanation);
        }
        assume_conclusive(&raft)?;
    }
}

/// The same search that finds no violation in Raft must find a split-brain in dual-primary, and must shrink the
/// schedule to the fault that causes it.
#[test]
fn proptest_shrinks_a_dual_primary_split_brain_to_one_partition() {
    let (faults, seed) = minimal_split_brain((schedule(), any::<u64>().no_shrink()));
    // proptest first tries to delete faults and then simplifies the remaining ones. Simplifying can make another fault
    // redundant, so shrink a second time.
    let (faults, _) = minimal_split_brain((subsequence(faults.clone(), 1..=faults.len()), Just(seed)));
    assert!(matches!(faults[..], [Fault { kind: FaultKind::Partition(_), .. }]), "shrunk only to {faults:#?}");
}

/// Searches for a case in which dual-primary split-brains, and shrinks it.
fn minimal_split_brain(cases: impl Strategy<Value = (Vec<Fault>, u64)>) -> (Vec<Fault>, u64) {
    // The failure is expected, so it is not persisted. Shrinking can end in a local minimum, so the environment must
    // not change the search.
    let config = ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(0), failure_persistence: None, ..config(100) };
    let result = TestRunner::new(config).run(&cases, |(faults, seed)| {
        prop_assert!(!run(DUAL_PRIMARY, &faults, seed).outcome.violates(CheckName::SplitBrain));
        Ok(())
    });
    let Err(TestError::Fail(_, minimal)) = result else { panic!("dual-primary never split-brained: {result:?}") };
    minimal
}
