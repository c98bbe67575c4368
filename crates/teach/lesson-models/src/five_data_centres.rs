//! The `five-data-centres` lesson: geographic replication increases write latency and tolerates the loss of sites.
//!
//! A write is committed once a majority has stored it. This takes one round trip from the leader to its m-th nearest
//! voting follower, where m is half the number of voters, rounded down. A client adds its own round trip to the leader.
//! A linearizable read takes just as long, because the leader confirms its leadership with a majority (Raft
//! dissertation, section 6.4).

use crate::evidence_tables::decimal_millis;
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use crate::network_diagram::NetworkDiagram;
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::replication_helpers::{
    KEY_NAME, OperationFilter, OperationKind, PlannedRequest, builtin_scenario, majority, percent_served,
    request_table, run_checked, run_with_descriptions, timeout_s, to_script,
};
use crate::simulation_helpers::{Period, timed_fault};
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

const WRITE: &str = "fastest write";
const READ: &str = "fastest read";
const ONE_DOWN: &str = "served in time, one site down";
const TWO_DOWN: &str = "served in time, two sites down";

/// The only customer, and her city.
const ANA: u32 = 0;
const HOME: &str = "frankfurt";

/// The period in which latencies are measured: after the first election and before the first fault.
const FAULT_FREE_PERIOD: Period = Period::new(5.0, 24.0);
/// The numbers of reads and then of writes in that period. There are several, because some wait for a heartbeat.
/// There are enough writes that the picture shows the cities instead of a table of short logs.
const FAULT_FREE_READS: u32 = 6;
const FAULT_FREE_WRITES: u32 = 18;
/// The time between those requests, in seconds. It is not a multiple of the heartbeat interval.
const REQUEST_INTERVAL_S: f64 = 0.78;
/// The allowance for the disks and the simulator's ticks, which the predicted latency leaves out.
const LATENCY_TOLERANCE_MS: f64 = 6.0;

/// The time at which the largest site crashes, in seconds.
const ONE_DOWN_S: f64 = 24.0;
/// The time at which the two largest sites crash, in seconds.
const TWO_DOWN_S: f64 = 58.0;
/// The length of each outage, in seconds.
const DOWN_S: f64 = 28.0;
/// The times of the writes after the start of an outage, in seconds. They are more than a timeout apart, and the last
/// one times out before the outage ends.
const OUTAGE_WRITES_S: [f64; 4] = [2.0, 8.5, 15.0, 21.5];
/// The time within which a majority elects a new leader and Ana finds it, in seconds.
const DETECTION_S: f64 = 14.0;

/// The lesson's parameters, documented in `lessons/five-data-centres.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FiveDataCentres {
    virginia_ms: u64,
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

/// Returns Ana's requests: reads and writes before the first fault, and writes during each outage.
fn requests() -> Vec<PlannedRequest> {
    let client = ANA;
    let mut requests = Vec::new();
    for index in 0..FAULT_FREE_READS + FAULT_FREE_WRITES {
        let at_s = FAULT_FREE_PERIOD.from_s + f64::from(index) * REQUEST_INTERVAL_S;
        if index < FAULT_FREE_READS {
            requests.push(PlannedRequest::Read { client, at_s });
        } else {
            requests.push(PlannedRequest::Write { client, at_s });
        }
    }

    for outage_s in [ONE_DOWN_S, TWO_DOWN_S] {
        for after_s in OUTAGE_WRITES_S {
            let at_s = outage_s + after_s;
            requests.push(PlannedRequest::Write { client, at_s });
        }
    }
    requests
}

impl FiveDataCentres {
    /// Builds the five-city scenario with the variant's voters and outages.
    fn scenario(&self, variant: &str) -> Scenario {
        let mut scenario = builtin_scenario("five-data-centres");
        let settings = &mut scenario.settings;
        let site = |&(city, nodes): &(&str, u16)| SiteConfig::new(city, nodes, u16::from(city == HOME));
        settings.sites = voters(variant).iter().map(site).collect();
        settings.names.clients = vec!["Ana".into()];
        settings.names.keys = vec![KEY_NAME.into()];

        let has_site = |city: &str| voters(variant).iter().any(|(name, _)| *name == city);
        let links = &mut settings.latency.between;
        links.retain(|link| has_site(&link.a) && has_site(&link.b));
        for link in links {
            match (link.a.as_str(), link.b.as_str()) {
                (HOME, "virginia") => link.ms = self.virginia_ms,
                (HOME, "tokyo") => link.ms = self.tokyo_ms,
                _ => {}
            }
        }

        // Delays are rounded to the tick, and the parameters may be any number of milliseconds.
        settings.timing.tick_ms = 1;
        settings.timing.duration_ms = ((TWO_DOWN_S + DOWN_S + 1.0) * 1000.0) as u64;
        scenario.workload.keys = 1;

        let one_down = crash_largest_sites(variant, 1, ONE_DOWN_S);
        let two_down = crash_largest_sites(variant, 2, TWO_DOWN_S);
        scenario.faults = [one_down, two_down].concat();
        scenario
    }

    fn spec(&self, setup: &VariantSetup) -> Result<RunSpec, RunError> {
        let mut spec = generate(self.scenario(setup.variant), RAFT, setup.seed)?;
        spec.script = to_script(requests());
        Ok(spec)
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

    fn predict_latency(&self, variant: &'static str, claims: &mut Predictions) {
        let scenario = self.scenario(variant);
        let latency_ms =
            Self::round_trip_ms(&scenario, HOME, leader_city(variant)) + Self::commit_ms(&scenario, variant);
        let rationale = "one round trip from the client to the leader, plus one from the leader to a quorum";
        for claim in [WRITE, READ] {
            claims.add(
                claim,
                variant,
                (latency_ms, "ms"),
                Absolute(LATENCY_TOLERANCE_MS),
                rationale,
            );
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
        claims.add(claim, variant, (availability, "%"), Absolute(0.0), rationale);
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
        let fault_free = f64::from(FAULT_FREE_READS + FAULT_FREE_WRITES);
        let per_outage = OUTAGE_WRITES_S.len() as f64;
        vec![
            ("reads", FAULT_FREE_READS.into()),
            ("writes", FAULT_FREE_WRITES.into()),
            ("down_s", DOWN_S),
            ("one_down_s", ONE_DOWN_S),
            ("two_down_s", TWO_DOWN_S),
            ("noticed_s", DETECTION_S),
            ("timeout_s", timeout_s(&self.scenario(FRANKFURT).settings)),
            // The slides show the last request of each period.
            ("healthy_request", fault_free),
            ("one_down_request", fault_free + per_outage),
            ("two_down_request", fault_free + 2.0 * per_outage),
        ]
    }

    fn diagrams(&self) -> Vec<NetworkDiagram> {
        let latency = self.scenario(FRANKFURT).settings.latency;
        let diagram = |variant| {
            let title = format!("{} cities, with one-way delays from Frankfurt", voters(variant).len());
            NetworkDiagram::new(title, voters(variant), |city| Some(latency.one_way_ms(HOME, city)))
        };
        [THREE_TWO, TWO_TWO_ONE, FRANKFURT].map(diagram).into()
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in self.variants() {
            self.predict_latency(variant.name, claims);
            predict_availability(variant.name, claims);
        }
    }

    fn run_for_slides(&self, setup: &VariantSetup) -> Result<Option<CompletedRun>, RunError> {
        run_with_descriptions(&self.spec(setup)?, RAFT).map(Some)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let around_outage = Period::new(ONE_DOWN_S - 3.0 * REQUEST_INTERVAL_S, ONE_DOWN_S + DOWN_S);
        let evidence = |run: &_| request_table(run, &[around_outage]);

        run_checked(&self.spec(setup)?, RAFT, evidence, |run| {
            vec![
                Measurement::new(WRITE, fastest_ms(run, OperationKind::Write)),
                Measurement::new(READ, fastest_ms(run, OperationKind::Read)),
                Measurement::new(ONE_DOWN, served_during_outage(run, ONE_DOWN_S)),
                Measurement::new(TWO_DOWN, served_during_outage(run, TWO_DOWN_S)),
            ]
        })
    }
}

/// Returns the percentage of writes served during the outage that starts at `at_s`, once it has been detected.
fn served_during_outage(run: &CompletedRun, at_s: f64) -> f64 {
    let filter = OperationFilter {
        sites: &[HOME],
        period: Period::new(at_s + DETECTION_S, at_s + DOWN_S),
        kind: OperationKind::Write,
    };
    percent_served(run, filter)
}

/// Returns the lowest latency of a write or a read before the first fault, in milliseconds.
fn fastest_ms(run: &CompletedRun, kind: OperationKind) -> f64 {
    let operations = run.history.operations.iter();
    let latencies = operations
        .filter(|operation| kind.matches(&operation.op) && FAULT_FREE_PERIOD.contains(operation.start))
        .filter(|operation| operation.outcome().is_some())
        .map(|operation| operation.end - operation.start);
    latencies.min().map_or(f64::NAN, decimal_millis)
}
