//! Tests that the two simulators agree. Each implements latency, partitions and crashes independently, so each checks
//! the other.
//!
//! `SCHISM_SEEDS=20 cargo test -p schism-system-tests --test runs simulator_agreement -- --nocapture`
//! runs more seeds, and prints the differences in availability.

use rayon::prelude::*;
use schism_checks::leader_tenures::tenures;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_report::compare::unmet_expectations;
use schism_run::{CompletedRun, OperationCounts, RunOptions, RunOutcome, System, run};
use schism_scenario::{ExpectedSafety, Scenario, built_in_scenarios, load};
use schism_sim::sim::SimulatorKind;
use schism_trace::rng::seed_range::SeedRange;
use schism_trace::time::ScenarioTime;
use schism_trace::{DropReason, EventKind, HostId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SIMULATORS: [SimulatorKind; 2] = [SimulatorKind::Turmoil, SimulatorKind::Fast];

/// The difference in availability that counts as agreement, in percentage points.
const TOLERANCE_POINTS: f64 = 1.0;
/// The number of seeds that can show a systematic difference. A single run depends on which node wins the election.
const MIN_SEEDS_FOR_STATISTICS: u64 = 10;

fn run_on(simulator: SimulatorKind, scenario: &Scenario, system: System, seed: u64) -> CompletedRun {
    let run = run(
        &scenario.clone().with_simulator(simulator),
        system,
        seed,
        &RunOptions::default(),
    )
    .unwrap();
    assert_eq!(run.outcome.sim, Some(simulator));
    run
}

/// Returns the outcomes of each seed, on turmoil and on the fast simulator.
fn run_on_both(scenario: &Scenario, system: System, seeds: SeedRange) -> Vec<[RunOutcome; 2]> {
    seeds
        .iter()
        .map(|seed| SIMULATORS.map(|simulator| run_on(simulator, scenario, system, seed).outcome))
        .collect()
}

/// The availability on turmoil minus that on the fast simulator, in percentage points, over the seeds of a scenario.
struct AvailabilityGap {
    mean: f64,
    std_error: f64,
}

impl AvailabilityGap {
    fn new(outcomes: &[[RunOutcome; 2]]) -> AvailabilityGap {
        let differences: Vec<f64> = outcomes
            .iter()
            .map(|[on_turmoil, on_fast]| served_percent(on_turmoil) - served_percent(on_fast))
            .collect();
        let (mean, std_error) = mean_and_standard_error(&differences);
        AvailabilityGap { mean, std_error }
    }

    fn is_significant(&self) -> bool {
        self.mean.abs() > TOLERANCE_POINTS + 4.0 * self.std_error
    }

    fn describe(&self) -> String {
        let AvailabilityGap { mean, std_error } = self;
        format!("availability on turmoil minus fast is {mean:+.1} points (standard error {std_error:.1})")
    }
}

/// Runs every built-in scenario on both simulators. Each run must be as expected, no scenario may show a significant
/// difference in availability, and at least two thirds of them must agree within the tolerance.
fn assert_simulators_agree(system: System) {
    let seeds = SeedRange::from_env(1).expect("SCHISM_SEEDS should be a range or a count");
    let scenarios = built_in_scenarios();
    let results: Vec<_> = scenarios
        .par_iter()
        .with_max_len(1)
        .map(|scenario| run_on_both(scenario, system, seeds))
        .collect();

    let mut problems = Vec::new();
    for (scenario, outcomes) in scenarios.iter().zip(&results) {
        for outcome in outcomes.iter().flatten() {
            problems.extend(describe_problems(scenario, outcome));
        }
    }

    let gaps: Vec<_> = results.iter().map(|outcomes| AvailabilityGap::new(outcomes)).collect();
    if seeds.count() >= MIN_SEEDS_FOR_STATISTICS {
        for (scenario, gap) in scenarios.iter().zip(&gaps) {
            let line = format!("{system} in {}: {}", scenario.settings.name, gap.describe());
            println!("{line}");
            if gap.is_significant() {
                problems.push(line);
            }
        }
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert_two_thirds_are_within_tolerance(&gaps);
}

fn assert_two_thirds_are_within_tolerance(gaps: &[AvailabilityGap]) {
    let mean_differences: Vec<f64> = gaps.iter().map(|gap| gap.mean.abs()).collect();
    let agreeing = mean_differences
        .iter()
        .filter(|points| **points <= TOLERANCE_POINTS)
        .count();
    assert!(
        3 * agreeing >= 2 * mean_differences.len(),
        "availability is within one point in only {agreeing} scenarios: {mean_differences:.1?}"
    );
}

/// Describes the ways in which `outcome` is not as `scenario` expects, if it has an expectation for the system.
fn describe_problems(scenario: &Scenario, outcome: &RunOutcome) -> Vec<String> {
    let Some(expected) = scenario.settings.expect.get(&outcome.system) else {
        return Vec::new();
    };
    let unmet = unmet_expectations(&scenario.settings, outcome);
    let mut problems: Vec<String> = unmet.iter().map(ToString::to_string).collect();

    // A generated schedule may be inconclusive. A handwritten one must not be, unless the scenario tolerates it.
    let must_be_conclusive =
        expected.safety == ExpectedSafety::Holds && scenario.nemesis.is_none() && expected.tolerate.is_none();
    if must_be_conclusive {
        for reason in &outcome.inconclusive {
            problems.push(format!("inconclusive: {reason}"));
        }
    }

    let hint = reproduce_hint(outcome);
    problems.iter().map(|problem| format!("{problem}\n{hint}")).collect()
}

fn served_percent(outcome: &RunOutcome) -> f64 {
    let OperationCounts {
        offered,
        served_in_time,
        ..
    } = outcome.operation_counts("run");
    100.0 * served_in_time as f64 / offered as f64
}

/// Returns a line with the command that repeats a run of a built-in scenario.
fn reproduce_hint(outcome: &RunOutcome) -> String {
    let RunOutcome {
        scenario,
        system,
        seed,
        sim,
        ..
    } = outcome;
    let sim = sim.expect("a store should run on a simulator");
    format!("reproduce: `cargo run -- run {scenario} --system {system} --seed {seed} --sim {sim}`")
}

fn mean_and_standard_error(samples: &[f64]) -> (f64, f64) {
    let count = samples.len() as f64;
    let mean = samples.iter().sum::<f64>() / count;
    let variance = samples.iter().map(|sample| (sample - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (mean, (variance / count).sqrt())
}

#[test]
fn raft_meets_expectations_on_both_simulators() {
    assert_simulators_agree(RAFT);
}

#[test]
fn dual_primary_meets_expectations_on_both_simulators() {
    assert_simulators_agree(DUAL_PRIMARY);
}

/// Returns, for each node that is a leader at `time`, the number of nodes at its site.
fn site_sizes_of_leaders(run: &CompletedRun, time: ScenarioTime) -> Vec<u16> {
    let mut sizes = Vec::new();
    for tenure in tenures(&run.trace) {
        if (tenure.from..tenure.until).contains(&time) {
            let site = run.plan.spec.topology.site_index(tenure.node).unwrap();
            sizes.push(run.spec.settings.sites[site].nodes);
        }
    }
    sizes
}

#[test]
fn split_brain_scenario_isolates_raft_leader_and_majority_elects_another() {
    const SEED: u64 = 7;
    const MINORITY: u16 = 2;
    const MAJORITY: u16 = 3;

    // The partition separates a site of two nodes from one of three, for 12 s.
    let scenario = load("split-brain").unwrap();
    let partition = &scenario.faults[0];
    let just_before_healing = partition.end().unwrap() - Duration::from_nanos(1);

    for simulator in SIMULATORS {
        let raft = run_on(simulator, &scenario, RAFT, SEED);
        assert_eq!(site_sizes_of_leaders(&raft, partition.start()), [MINORITY]);
        assert_eq!(
            site_sizes_of_leaders(&raft, just_before_healing),
            [MINORITY, MAJORITY],
            "expected a stale leader and a new one"
        );
        assert_eq!(raft.outcome.two_writers_s, 0.0);

        // In contrast, both primaries acknowledge writes for most of the partition.
        let two_writers_s = run_on(simulator, &scenario, DUAL_PRIMARY, SEED).outcome.two_writers_s;
        assert!((10.0..12.0).contains(&two_writers_s), "{two_writers_s}");
    }
}

/// Returns a two-site scenario whose WAN latency is not a multiple of its tick.
fn two_sites(faults: &str) -> Scenario {
    let text = format!(
        r#"
        version = 1
        name = "two-sites"
        title = "Two sites"
        sites = [{{ name = "a", nodes = 2, clients = 2 }}, {{ name = "b", nodes = 1, clients = 2 }}]
        latency = {{ local_ms = 4, wan_ms = 14 }}
        timing = {{ tick_ms = 4, duration_ms = 6000 }}
        workload = {{ operations = 300, start_ms = 500 }}
        faults = [{faults}]
        "#
    );
    Scenario::parse("two-sites", &text).unwrap()
}

#[test]
fn turmoil_delivers_each_message_after_exactly_its_latency() {
    let no_faults = "";
    let mut scenario = two_sites(no_faults);
    // Other clients keep opening connections.
    scenario.workload.clients.sticky = true;
    let seed = 1;
    let run = run_on(SimulatorKind::Turmoil, &scenario, RAFT, seed);

    // Earlier messages may also wait for their connection to be established.
    let steady_period = ScenarioTime::from_secs(3)..ScenarioTime::from_secs(6);
    let mut sent_at = BTreeMap::new();
    let mut delivered = 0;
    for event in run
        .trace
        .events
        .iter()
        .filter(|event| steady_period.contains(&event.time))
    {
        match event.kind {
            EventKind::Send { message, .. } => {
                sent_at.insert(message, event.time);
            }
            EventKind::Deliver { from, message, .. } if sent_at.contains_key(&message) => {
                let latency = scenario
                    .settings
                    .one_way_latency(&run.plan.spec.topology, from, event.host);
                assert_eq!(event.time - sent_at[&message], latency, "{event:?}");
                delivered += 1;
            }
            EventKind::Drop { .. } => panic!("no message should be dropped without faults: {event:?}"),
            _ => {}
        }
    }

    assert!(delivered > 500, "{delivered}");
}

#[test]
fn turmoil_drops_and_records_one_direction_of_one_way_partition() {
    let n1 = HostId(1);
    let n3 = HostId(3);
    let is_during = |time: ScenarioTime| (ScenarioTime::from_secs(2)..ScenarioTime::from_secs(4)).contains(&time);

    for (from, to) in [(n1, n3), (n3, n1)] {
        let fault = format!(
            r#"{{ at_ms = 2000, for_ms = 2000, fault = "one_way", from = ["n{}"], to = ["n{}"] }}"#,
            from.0, to.0
        );
        let seed = 1;
        let run = run_on(SimulatorKind::Turmoil, &two_sites(&fault), RAFT, seed);
        let blocked_link = (from, to);

        for event in run.trace.events.iter().filter(|event| is_during(event.time)) {
            if let EventKind::Deliver { from: sender, .. } | EventKind::Discard { from: sender, .. } = event.kind {
                assert_ne!((sender, event.host), blocked_link, "{event:?}");
            }
        }
        assert_eq!(links_with_partition_drops(&run), [blocked_link].into());
    }
}

/// Returns the sender and receiver of the messages that a partition has dropped.
fn links_with_partition_drops(run: &CompletedRun) -> BTreeSet<(HostId, HostId)> {
    let mut links = BTreeSet::new();
    for event in &run.trace.events {
        if let EventKind::Drop {
            to,
            reason: DropReason::Partition,
            ..
        } = event.kind
        {
            links.insert((event.host, to));
        }
    }
    links
}
