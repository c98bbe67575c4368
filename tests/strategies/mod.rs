//! Strategies for fault schedules, and helpers for property tests.
//!
//! Each strategy generates a fault that is valid for the hosts and duration of the given scenario. A fault lasts at
//! least the minimum election timeout, and at most four times the maximum election timeout. Faults shrink towards an
//! earlier start, a shorter duration and lower rates.
//!
//! # Panics
//! The partition strategies panic if the scenario has fewer than two nodes, and [`site_partition`] panics if it has
//! fewer than two sites.

#![allow(dead_code, reason = "each test file uses only some of the strategies")]

use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::{FileFailurePersistence, RngSeed, TestCaseResult, contextualize_config};
use schism_core::fault::kinds::{
    Crash, Flapping, Hold, Isolate, Latency, MajoritiesRing, Messages, OneWay, Partition, Pause,
};
use schism_core::fault::schedule::{Fault, FaultKind, MessageChaos, Target};
use schism_core::report::recording_file;
use schism_core::run::CompletedRun;
use schism_core::scenario::Scenario;
use schism_viewer::{command_name, shell_quote};
use std::collections::BTreeSet;
use std::path::Path;

/// Generates a partition of the nodes into two groups. Clients can still reach every node.
pub(crate) fn partition(scenario: &Scenario) -> BoxedStrategy<Fault> {
    with_timing(
        scenario,
        split(node_targets(scenario)).prop_map(|(first, second)| Partition { groups: vec![first, second] }),
    )
}

/// Generates a partition of the sites into two groups. Clients stay with their site.
pub(crate) fn site_partition(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let sites = scenario.sites.iter().map(|site| Target(site.name.clone())).collect();
    with_timing(scenario, split(sites).prop_map(|(first, second)| Partition { groups: vec![first, second] }))
}

/// Generates an asymmetric partition, which drops messages from one group of nodes to the other.
pub(crate) fn one_way_partition(scenario: &Scenario) -> BoxedStrategy<Fault> {
    with_timing(scenario, split(node_targets(scenario)).prop_map(|(from, to)| OneWay { from, to }))
}

/// Generates a partition that isolates the current leader from the other nodes, and possibly from the clients.
pub(crate) fn leader_isolation(scenario: &Scenario) -> BoxedStrategy<Fault> {
    with_timing(
        scenario,
        any::<bool>().prop_map(|from_clients| Isolate { target: Target("@leader".into()), from_clients }),
    )
}

/// Generates a fault that reorders 5% to 50% of messages by delaying them for up to 300 ms.
pub(crate) fn reordering(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let delays = (50_000..=500_000u32, 20..=300u64);
    message_fault(
        scenario,
        delays.prop_map(|(reorder_ppm, reorder_ms)| MessageChaos { reorder_ppm, reorder_ms, ..MessageChaos::NONE }),
    )
}

/// Generates a fault that drops 5% to 30% of messages.
pub(crate) fn message_loss(scenario: &Scenario) -> BoxedStrategy<Fault> {
    message_fault(scenario, (50_000..=300_000u32).prop_map(|loss_ppm| MessageChaos { loss_ppm, ..MessageChaos::NONE }))
}

/// Generates a fault that duplicates 5% to 30% of messages.
pub(crate) fn duplication(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let chaos = |duplicate_ppm| MessageChaos { duplicate_ppm, reorder_ms: 60, ..MessageChaos::NONE };
    message_fault(scenario, (50_000..=300_000u32).prop_map(chaos))
}

/// Generates a node crash. The node restarts from its disk when the fault ends.
pub(crate) fn crash(scenario: &Scenario) -> BoxedStrategy<Fault> {
    with_timing(scenario, node_or_role(scenario).prop_map(|target| Crash { target }))
}

/// Generates a process pause, such as a long garbage collection.
pub(crate) fn pause(scenario: &Scenario) -> BoxedStrategy<Fault> {
    with_timing(scenario, node_or_role(scenario).prop_map(|target| Pause { target }))
}

/// Generates any network or process fault. In addition to the faults of the other strategies, this includes flapping
/// links, slow links, links that hold messages, and the majorities-ring partition.
pub(crate) fn any_fault(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let groups = || split(node_targets(scenario));
    let flapping = (groups(), 200..900u64, 200..900u64).prop_map(|((first, second), down_ms, up_ms)| Flapping {
        groups: vec![first, second],
        down_ms,
        up_ms,
    });
    let latency = (groups(), 10..300u64).prop_map(|((a, b), extra_ms)| Latency { a, b, extra_ms });
    let ring = Just(node_targets(scenario)).prop_shuffle().prop_map(|order| MajoritiesRing { order });
    prop_oneof![
        3 => partition(scenario),
        3 => one_way_partition(scenario),
        2 => leader_isolation(scenario),
        2 => prop_oneof![message_loss(scenario), reordering(scenario), duplication(scenario)],
        3 => crash(scenario),
        1 => pause(scenario),
        1 => with_timing(scenario, flapping),
        1 => with_timing(scenario, latency),
        1 => with_timing(scenario, groups().prop_map(|(a, b)| Hold { a, b })),
        1 => with_timing(scenario, ring),
    ]
    .boxed()
}

/// Returns a proptest configuration that runs `cases` cases. Environment variables such as `PROPTEST_CASES` and
/// `PROPTEST_RNG_SEED` override it.
///
/// The seed is fixed, so results are reproducible. Failures are persisted next to the test's source file. A test fails
/// if it rejects more than `cases / 2 + 3` cases.
pub(crate) fn config(cases: u32) -> ProptestConfig {
    let mut config = contextualize_config(ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(0),
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("proptest-regressions"))),
        // Each shrink iteration is a full simulation.
        max_shrink_iters: 200,
        ..ProptestConfig::default()
    });
    config.max_global_rejects = config.cases / 2 + 3;
    config
}

/// Rejects the test case if `run` is inconclusive. Call this after the assertions, because a violation counts even in
/// an inconclusive run.
///
/// # Errors
/// Returns [`TestCaseError::Reject`] with the reasons if the run is inconclusive.
pub(crate) fn assume_conclusive(run: &CompletedRun) -> TestCaseResult {
    match run.outcome.is_conclusive() {
        true => Ok(()),
        false => Err(TestCaseError::reject(run.outcome.inconclusive.join("; "))),
    }
}

/// Saves `run` to `path`, and returns a failure with `message`, the failed checks, and the commands that use the file.
///
/// Shrinking overwrites the file, so it ends up holding the minimal case.
pub(crate) fn record_failure(run: &CompletedRun, message: &str, path: &Path) -> TestCaseError {
    let (file, command) = (shell_quote(&path.display().to_string()), command_name());
    let checks = run.outcome.violations.iter().map(|violation| format!("failed check: {}\n", violation.check.name()));
    let message = format!("{message}\n{}", String::from_iter(BTreeSet::from_iter(checks)));
    TestCaseError::fail(match recording_file::save_run(run, path) {
        Ok(()) => format!("{message}minimize: `{command} shrink {file}`\nreplay: `{command} replay {file}`"),
        Err(error) => format!("{message}cannot save the run to {file}: {error}"),
    })
}

/// Adds a start time and duration that lie within the scenario's workload.
fn with_timing<K: Into<FaultKind>>(
    scenario: &Scenario,
    kind: impl Strategy<Value = K> + 'static,
) -> BoxedStrategy<Fault> {
    let timing = &scenario.timing;
    let (start_ms, end_ms) = (scenario.workload.start_ms, timing.duration_ms);
    let max_ms = (4 * timing.election_max_ms).min(end_ms - start_ms);
    let min_ms = timing.election_min_ms.min(max_ms);
    (kind, start_ms..=end_ms - max_ms, min_ms..=max_ms)
        .prop_map(|(kind, at_ms, for_ms)| Fault { at_ms, for_ms: Some(for_ms), kind: kind.into(), when: None })
        .boxed()
}

/// Generates a per-message fault on all links.
fn message_fault(scenario: &Scenario, chaos: impl Strategy<Value = MessageChaos> + 'static) -> BoxedStrategy<Fault> {
    with_timing(scenario, chaos.prop_map(|chaos| Messages { from: vec![], to: vec![], kinds: vec![], chaos }))
}

fn node_targets(scenario: &Scenario) -> Vec<Target> {
    let topology = scenario.topology();
    topology.node_ids().map(|node| Target(topology.host_name(node).to_owned())).collect()
}

fn node_or_role(scenario: &Scenario) -> impl Strategy<Value = Target> + use<> {
    prop_oneof![select(node_targets(scenario)), select(vec![Target("@leader".into()), Target("@follower".into())])]
}

/// Splits `targets` into two non-empty groups.
fn split(targets: Vec<Target>) -> impl Strategy<Value = (Vec<Target>, Vec<Target>)> {
    assert!(targets.len() >= 2, "a partition needs at least two targets, found {targets:?}");
    subsequence(targets.clone(), 1..targets.len()).prop_map(move |first| {
        let second = targets.iter().filter(|target| !first.contains(target)).cloned().collect();
        (first, second)
    })
}
