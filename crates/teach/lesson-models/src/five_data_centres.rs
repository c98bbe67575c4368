//! The `five-data-centres` lesson: geographic replication increases write latency and tolerates the loss of sites.
//!
//! A write is committed once a majority has stored it. This takes one round trip from the leader to its m-th nearest
//! voting follower, where m is half the number of voters, rounded down. A client adds its own round trip to the leader.
//! A linearizable read takes just as long, because the leader confirms its leadership with a majority (Raft
//! dissertation, section 6.4).

use crate::evidence_tables::{decimal_millis, percentile};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use crate::network_diagram::NetworkDiagram;
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::replication_helpers::{
    OperationFilter, OperationKind, availability_table, builtin_scenario, majority, percent_served, run_checked,
    timeout_s,
};
use crate::simulation_helpers::{Period, timed_fault};
use schism_checks::history::OperationStatus;
use schism_faults::kinds::Crash;
use schism_faults::schedule::{Fault, Target};
use schism_kv::RAFT;
use schism_run::{CompletedRun, RunError, generate};
use schism_scenario::{RunSpec, Scenario, SiteConfig};
use serde::{Deserialize, Serialize};

const FRANKFURT: &str = "leader-in-frankfurt";
const TOKYO: &str = "leader-in-tokyo";
const THREE_TWO: &str = "three-two";
const TWO_TWO_ONE: &str = "two-two-one";

const WRITE_NEAR: &str = "write latency from Frankfurt";
const WRITE_FAR: &str = "write latency from Tokyo";
const READ_NEAR: &str = "read latency from Frankfurt";
const ONE_DOWN: &str = "served in time, one site down";
const TWO_DOWN: &str = "served in time, two sites down";

const CITIES: [&str; 5] = ["frankfurt", "dublin", "virginia", "oregon", "tokyo"];

/// The time at which the largest site crashes, in seconds.
const ONE_DOWN_S: f64 = 42.0;
/// The time at which the two largest sites crash, in seconds.
const TWO_DOWN_S: f64 = 76.0;
/// The length of each outage, in seconds.
const DOWN_S: f64 = 24.0;
/// The time within which every node detects an outage, in seconds.
const DETECTION_S: f64 = 12.0;
/// The period in which latencies are measured: after the first election and before the first fault.
const FAULT_FREE_PERIOD: Period = Period::new(8.0, 41.0);
/// The latency quantile that is measured. At least this fraction of operations is delayed only by network distance.
const UNDISTURBED_QUANTILE: f64 = 0.25;

/// The lesson's parameters, documented with their symbols in `lessons/five-data-centres.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FiveDataCentres {
    operations_per_s: f64,
    tokyo_ms: u64,
}

/// Returns the number of voters in each city, starting with the leader's.
fn voters(variant: &str) -> &'static [(&'static str, u16)] {
    match variant {
        TOKYO => &[
            ("tokyo", 1),
            ("frankfurt", 1),
            ("dublin", 1),
            ("virginia", 1),
            ("oregon", 1),
        ],
        THREE_TWO => &[("frankfurt", 3), ("dublin", 2)],
        TWO_TWO_ONE => &[("frankfurt", 2), ("dublin", 2), ("virginia", 1)],
        _ => &[
            ("frankfurt", 1),
            ("dublin", 1),
            ("virginia", 1),
            ("oregon", 1),
            ("tokyo", 1),
        ],
    }
}

fn total_voters(variant: &str) -> u16 {
    voters(variant).iter().map(|(_, nodes)| nodes).sum()
}

fn leader_city(variant: &str) -> &'static str {
    let (city, _) = voters(variant)[0];
    city
}

/// Returns a site with one client for each city, starting with the cities that have voters.
fn sites(variant: &str) -> Vec<SiteConfig> {
    let mut sites = Vec::new();
    for &(city, nodes) in voters(variant) {
        sites.push(SiteConfig::new(city, nodes, 1));
    }
    for city in CITIES {
        if !sites.iter().any(|site| site.name == city) {
            sites.push(SiteConfig::new(city, 0, 1));
        }
    }
    sites
}

impl FiveDataCentres {
    /// Builds the five-city scenario with the variant's voters.
    fn scenario(&self, variant: &str) -> Scenario {
        let mut scenario = builtin_scenario("five-data-centres");
        scenario.settings.sites = sites(variant);
        for between in &mut scenario.settings.latency.between {
            if between.b == "tokyo" && ["frankfurt", "dublin"].contains(&between.a.as_str()) {
                between.ms = self.tokyo_ms;
            }
        }

        let duration_ms = ((TWO_DOWN_S + DOWN_S + 4.0) * 1000.0) as u64;
        scenario.settings.timing.duration_ms = duration_ms;
        scenario.workload.operations = (self.operations_per_s * duration_ms as f64 / 1000.0) as u32;
        scenario.workload.cas = 0;
        scenario
    }

    /// Generates the scenario's script and moves each operation to the start of a simulator tick. The simulator treats
    /// a message sent during a tick as if it had been sent at the start of that tick. Without the alignment, a message
    /// could appear to arrive up to one tick sooner than the distance allows.
    fn align_to_ticks(spec: &mut RunSpec) {
        let tick = spec.settings.timing.tick();
        for scripted in &mut spec.script {
            scripted.at_us = scripted.at().round_down(tick).as_micros();
        }
    }

    /// Returns the round-trip time between two cities, in milliseconds.
    fn round_trip_ms(scenario: &Scenario, a: &str, b: &str) -> f64 {
        2.0 * scenario.settings.latency.one_way_ms(a, b) as f64
    }

    /// Returns the round-trip time from the leader to a majority, in milliseconds.
    fn commit_ms(scenario: &Scenario, variant: &str) -> f64 {
        let leader = leader_city(variant);
        let mut round_trips_ms = Vec::new();
        for &(city, nodes) in voters(variant) {
            let followers = if city == leader { nodes - 1 } else { nodes };
            for _ in 0..followers {
                round_trips_ms.push(Self::round_trip_ms(scenario, leader, city));
            }
        }
        round_trips_ms.sort_by(f64::total_cmp);

        // The leader is part of the majority.
        let needed_followers = usize::from(majority(total_voters(variant))) - 1;
        round_trips_ms[needed_followers - 1]
    }

    /// Predicts the latency of operations from Frankfurt and from Tokyo.
    fn predict_latency(&self, variant: &'static str, claims: &mut Predictions) {
        let scenario = self.scenario(variant);
        let commit_ms = Self::commit_ms(&scenario, variant);
        for (claim, city) in [
            (WRITE_NEAR, "frankfurt"),
            (READ_NEAR, "frankfurt"),
            (WRITE_FAR, "tokyo"),
        ] {
            let latency_ms = Self::round_trip_ms(&scenario, city, leader_city(variant)) + commit_ms;
            let rationale = "one round trip from the client to the leader, plus one from the leader to a quorum";
            claims.add(claim, variant, (latency_ms, "ms"), Relative(0.15), rationale);
        }
    }
}

/// Predicts whether a variant stays available without its largest site, and without its two largest.
fn predict_availability(variant: &'static str, claims: &mut Predictions) {
    let total = total_voters(variant);
    for (claim, sites_down) in [(ONE_DOWN, 1), (TWO_DOWN, 2)] {
        let crashed = nodes_of_largest_sites(variant, sites_down);
        let remaining = total - crashed.len() as u16;
        let availability = if remaining >= majority(total) { 100.0 } else { 0.0 };
        let rationale = format!("{remaining} of {total} voters remain");
        claims.add(claim, variant, (availability, "%"), Absolute(5.0), rationale);
    }
}

/// Returns the names of the nodes in the variant's `sites` largest sites.
fn nodes_of_largest_sites(variant: &str, sites: usize) -> Vec<String> {
    let mut first = 1;
    let mut nodes_by_site = Vec::new();
    for &(_, nodes) in voters(variant) {
        nodes_by_site.push(first..first + nodes);
        first += nodes;
    }

    nodes_by_site.sort_by_key(|nodes| std::cmp::Reverse(nodes.len()));
    let largest = nodes_by_site.into_iter().take(sites);
    largest.flatten().map(|node| format!("n{node}")).collect()
}

/// Returns the faults that crash the variant's `sites` largest sites at `at_s`.
fn crash_largest_sites(variant: &str, sites: usize, at_s: f64) -> Vec<Fault> {
    nodes_of_largest_sites(variant, sites)
        .into_iter()
        .map(|node| timed_fault(at_s, DOWN_S, Crash { target: Target(node) }.into()))
        .collect()
}

describe_model!(FiveDataCentres, "five-data-centres");

impl LessonModel for FiveDataCentres {
    fn derived_values(&self) -> Vec<DerivedValue> {
        let scenario = self.scenario(FRANKFURT);
        vec![
            ("quiet_from_s", FAULT_FREE_PERIOD.from_s),
            ("quiet_until_s", FAULT_FREE_PERIOD.until_s),
            ("undisturbed", UNDISTURBED_QUANTILE),
            ("down_s", DOWN_S),
            ("one_down_s", ONE_DOWN_S),
            ("two_down_s", TWO_DOWN_S),
            ("noticed_s", DETECTION_S),
            ("timeout_s", timeout_s(&scenario.settings)),
            ("tick_ms", scenario.settings.timing.tick_ms as f64),
        ]
    }

    fn diagrams(&self) -> Vec<NetworkDiagram> {
        let latency = self.scenario(FRANKFURT).settings.latency;
        let diagram = |variant| {
            let title = format!("{} cities, with one-way delays from Frankfurt", voters(variant).len());
            NetworkDiagram::new(title, voters(variant), |city| {
                Some(latency.one_way_ms("frankfurt", city))
            })
        };
        [THREE_TWO, TWO_TWO_ONE, FRANKFURT].map(diagram).into()
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in self.variants() {
            self.predict_latency(variant.name, claims);
            predict_availability(variant.name, claims);
        }
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut scenario = self.scenario(setup.variant);
        let one_down = crash_largest_sites(setup.variant, 1, ONE_DOWN_S);
        let two_down = crash_largest_sites(setup.variant, 2, TWO_DOWN_S);
        scenario.faults = [one_down, two_down].concat();

        let mut spec = generate(scenario, RAFT, setup.seed)?;
        FiveDataCentres::align_to_ticks(&mut spec);

        run_checked(&spec, RAFT, availability_table, |run| {
            vec![
                Measurement::new(WRITE_NEAR, undisturbed_ms(run, "frankfurt", OperationKind::Write)),
                Measurement::new(READ_NEAR, undisturbed_ms(run, "frankfurt", OperationKind::Read)),
                Measurement::new(WRITE_FAR, undisturbed_ms(run, "tokyo", OperationKind::Write)),
                Measurement::new(ONE_DOWN, served_during_outage(run, ONE_DOWN_S)),
                Measurement::new(TWO_DOWN, served_during_outage(run, TWO_DOWN_S)),
            ]
        })
    }
}

/// Returns the percentage of operations served during the outage that starts at `at_s`, once it has been detected.
fn served_during_outage(run: &CompletedRun, at_s: f64) -> f64 {
    let filter = OperationFilter {
        sites: &CITIES,
        period: Period::new(at_s + DETECTION_S, at_s + DOWN_S - timeout_s(&run.spec.settings)),
        kind: OperationKind::Any,
    };
    percent_served(run, filter)
}

/// Returns the latency of a city's undisturbed writes or reads before the first fault, in milliseconds.
fn undisturbed_ms(run: &CompletedRun, city: &str, kind: OperationKind) -> f64 {
    let clients = run.spec.settings.client_sites();
    let is_in_city = |client: u32| {
        clients
            .get(client as usize)
            .is_some_and(|site| run.spec.settings.sites[*site].name == city)
    };

    let latencies = run
        .history
        .operations
        .iter()
        .filter(|operation| is_in_city(operation.client) && kind.matches(&operation.op))
        .filter(|operation| FAULT_FREE_PERIOD.contains(operation.start))
        .filter(|operation| matches!(operation.status, OperationStatus::Ok { .. }))
        .map(|operation| operation.end - operation.start);
    percentile(latencies, UNDISTURBED_QUANTILE).map_or(f64::NAN, decimal_millis)
}
