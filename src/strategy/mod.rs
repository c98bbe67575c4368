//! [proptest](mod@proptest) strategies for fault schedules, and helpers for properties of runs. Requires the feature `proptest`.
//!
//! Each strategy takes the scenario in which its faults will run, and generates a fault that fits the scenario's hosts and
//! duration. A fault lasts between the shortest election timeout and four times the longest. It shrinks towards an earlier start,
//! a shorter duration and lower rates.
//!
//! ```
//! use proptest::prelude::*;
//! use schism::run::{Options, System, run};
//! use schism::scenario::{self, Scenario};
//! use schism::strategy;
//!
//! let base = scenario::load("failover").unwrap();
//! proptest!(strategy::config(2), |(crash in strategy::crash(&base), seed: u64)| {
//!     let scenario = Scenario { faults: vec![crash], ..base.clone() };
//!     let run = run(&scenario, System::RAFT, seed, &Options::default()).unwrap();
//!     prop_assert_eq!(run.outcome.safety_violations().count(), 0);
//!     strategy::assume_conclusive(&run)?;
//! });
//! ```
//!
//! # Panics
//! The strategies for partitions panic if the scenario has fewer than two nodes; [`site_partition`], fewer than two sites.

use crate::fault::kinds::{Flapping, Hold, Isolate, Kill, Latency, MajoritiesRing, Messages, OneWay, Partition, Pause};
use crate::fault::model::{Chaos, Fault, FaultKind, Target};
use crate::report::recording;
use crate::run::Run;
use crate::scenario::Scenario;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::{FileFailurePersistence, RngSeed, TestCaseResult, contextualize_config};
use schism_viewer::Program;
use std::path::Path;

/// A partition of the nodes into two groups. Clients still reach every node.
pub fn partition(scenario: &Scenario) -> BoxedStrategy<Fault> {
    timed(scenario, split(nodes(scenario)).prop_map(|(one, other)| Partition { groups: vec![one, other] }))
}

/// A partition of the sites into two groups. Clients are on the side of their site.
pub fn site_partition(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let sites = scenario.sites.iter().map(|site| Target(site.name.clone())).collect();
    timed(scenario, split(sites).prop_map(|(one, other)| Partition { groups: vec![one, other] }))
}

/// An asymmetric partition: messages from one group of nodes to the other are dropped.
pub fn one_way_partition(scenario: &Scenario) -> BoxedStrategy<Fault> {
    timed(scenario, split(nodes(scenario)).prop_map(|(from, to)| OneWay { from, to }))
}

/// A partition that separates the current leader from the other nodes, and possibly from the clients.
pub fn leader_isolation(scenario: &Scenario) -> BoxedStrategy<Fault> {
    timed(scenario, any::<bool>().prop_map(|from_clients| Isolate { target: Target("@leader".into()), from_clients }))
}

/// Between 5 % and 50 % of all messages are delayed by up to 300 ms, so that later ones overtake them.
pub fn reordering(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let delays = (50_000..=500_000u32, 20..=300u64);
    messages(scenario, delays.prop_map(|(reorder_ppm, reorder_ms)| Chaos { reorder_ppm, reorder_ms, ..Chaos::NONE }))
}

/// Between 5 % and 30 % of all messages are lost.
pub fn loss(scenario: &Scenario) -> BoxedStrategy<Fault> {
    messages(scenario, (50_000..=300_000u32).prop_map(|loss_ppm| Chaos { loss_ppm, ..Chaos::NONE }))
}

/// Between 5 % and 30 % of all messages are delivered twice.
pub fn duplication(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let chaos = |duplicate_ppm| Chaos { duplicate_ppm, reorder_ms: 60, ..Chaos::NONE };
    messages(scenario, (50_000..=300_000u32).prop_map(chaos))
}

/// A node crashes, and restarts from its disk when the fault ends.
pub fn crash(scenario: &Scenario) -> BoxedStrategy<Fault> {
    timed(scenario, node_or_role(scenario).prop_map(|target| Kill { target }))
}

/// A node's process is suspended, as in a long garbage collection.
pub fn pause(scenario: &Scenario) -> BoxedStrategy<Fault> {
    timed(scenario, node_or_role(scenario).prop_map(|target| Pause { target }))
}

/// Any network or process fault: those of this module, and flapping, slow and held links, and overlapping majorities.
pub fn any_fault(scenario: &Scenario) -> BoxedStrategy<Fault> {
    let groups = || split(nodes(scenario));
    let flapping = (groups(), 200..900u64, 200..900u64).prop_map(|((one, other), down_ms, up_ms)| Flapping {
        groups: vec![one, other],
        down_ms,
        up_ms,
    });
    let latency = (groups(), 10..300u64).prop_map(|((a, b), extra_ms)| Latency { a, b, extra_ms });
    let ring = Just(nodes(scenario)).prop_shuffle().prop_map(|order| MajoritiesRing { order });
    prop_oneof![
        3 => partition(scenario),
        3 => one_way_partition(scenario),
        2 => leader_isolation(scenario),
        2 => prop_oneof![loss(scenario), reordering(scenario), duplication(scenario)],
        3 => crash(scenario),
        1 => pause(scenario),
        1 => timed(scenario, flapping),
        1 => timed(scenario, latency),
        1 => timed(scenario, groups().prop_map(|(a, b)| Hold { a, b })),
        1 => timed(scenario, ring),
    ]
    .boxed()
}

/// A configuration for properties of runs, with this many cases. proptest's environment variables, such as `PROPTEST_CASES` and
/// `PROPTEST_RNG_SEED`, override it.
///
/// The seed is fixed, so a test gives the same result every time. Failures are persisted beside the test's source file. A test
/// fails if it rejects more than one case for every two that pass (plus three, for very short runs).
pub fn config(cases: u32) -> ProptestConfig {
    let mut config = contextualize_config(ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(0),
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("proptest-regressions"))),
        // Each iteration is a whole run.
        max_shrink_iters: 200,
        ..ProptestConfig::default()
    });
    config.max_global_rejects = config.cases / 2 + 3;
    config
}

/// Rejects the case unless its run is conclusive. Call it after the assertions: a violation counts in any run.
///
/// # Errors
/// [`TestCaseError::Reject`], with the reasons.
pub fn assume_conclusive(run: &Run) -> TestCaseResult {
    match run.outcome.is_conclusive() {
        true => Ok(()),
        false => Err(TestCaseError::reject(run.outcome.inconclusive.join("; "))),
    }
}

/// Records `run` at `path`, and returns a failure with `message` and the command that replays the run. Shrinking overwrites the
/// file, so it ends up holding the minimal case.
pub fn failure(run: &Run, message: &str, path: &Path) -> TestCaseError {
    let file = path.display();
    TestCaseError::fail(match recording::save(run, path) {
        Ok(()) => format!("{message}\nreplay: `{} replay {file}`{}\n", Program::SCHISM, Program::SCHISM.install_hint()),
        Err(error) => format!("{message}\nthe run could not be recorded in {file}: {error}"),
    })
}

/// Gives a kind of fault a start and a duration within the scenario's load.
fn timed<K: Into<FaultKind>>(scenario: &Scenario, kind: impl Strategy<Value = K> + 'static) -> BoxedStrategy<Fault> {
    let timing = &scenario.timing;
    let (start_ms, end_ms) = (scenario.workload.start_ms, timing.duration_ms);
    let max_ms = (4 * timing.election_max_ms).min(end_ms - start_ms);
    let min_ms = timing.election_min_ms.min(max_ms);
    (kind, start_ms..=end_ms - max_ms, min_ms..=max_ms)
        .prop_map(|(kind, at_ms, for_ms)| Fault { at_ms, for_ms: Some(for_ms), kind: kind.into(), when: None })
        .boxed()
}

/// A fault of single messages, on all links.
fn messages(scenario: &Scenario, chaos: impl Strategy<Value = Chaos> + 'static) -> BoxedStrategy<Fault> {
    timed(scenario, chaos.prop_map(|chaos| Messages { from: vec![], to: vec![], kinds: vec![], chaos }))
}

fn nodes(scenario: &Scenario) -> Vec<Target> {
    let topology = scenario.topology();
    topology.node_ids().map(|node| Target(topology.name(node).to_owned())).collect()
}

fn node_or_role(scenario: &Scenario) -> impl Strategy<Value = Target> + use<> {
    prop_oneof![select(nodes(scenario)), select(vec![Target("@leader".into()), Target("@follower".into())])]
}

/// Splits `targets` into two groups, neither of them empty.
fn split(targets: Vec<Target>) -> impl Strategy<Value = (Vec<Target>, Vec<Target>)> {
    assert!(targets.len() >= 2, "a partition needs two sides, and the scenario has only {targets:?}");
    subsequence(targets.clone(), 1..targets.len()).prop_map(move |one| {
        let other = targets.iter().filter(|target| !one.contains(target)).cloned().collect();
        (one, other)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::catalogue;

    #[test]
    fn generated_faults_are_valid_in_every_shipped_scenario() {
        for base in catalogue() {
            proptest!(config(50), |(faults in prop::collection::vec(any_fault(&base), 1..4))| {
                let checked = Scenario { faults, ..base.clone() }.check();
                prop_assert!(checked.is_ok(), "{checked:?}");
            });
        }
    }
}
