//! The `five-data-centres` lesson: geographic replication increases write latency and tolerates the loss of sites.
//!
//! A write is committed once a majority has stored it. This takes one round trip from the leader to its m-th nearest
//! voting follower, where m is half the number of voters, rounded down. A client adds its own round trip to the leader.
//! A linearizable read takes just as long, because the leader confirms its leadership with a majority (Raft
//! dissertation, section 6.4).

use super::evidence_tables::percentile;
use super::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use super::network_diagram::NetworkDiagram;
use super::predictions::Tolerance::{Absolute, Relative};
use super::predictions::{Measurement, Predictions};
use super::replication_helpers::{
    OperationFilter, availability_table, builtin_scenario, majority, percent_served, run_checked, site, timeout_s,
};
use super::simulation_helpers::timed_fault;
use schism::fault::kinds::Crash;
use schism::history::OperationStatus;
use schism::run::{CompletedRun, RunError, generate};
use schism::scenario::{RunSpec, Scenario, SiteConfig};
use schism_core::fault::schedule::{Fault, Target};
use schism_kv::RAFT;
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

/// The time at which the largest site crashes, in seconds.
const ONE_DOWN_S: f64 = 42.0;
/// The time at which the two largest sites crash, in seconds.
const TWO_DOWN_S: f64 = 76.0;
/// The length of each outage, in seconds.
const DOWN_S: f64 = 24.0;
/// The time within which every node detects an outage, in seconds.
const DETECTION_S: f64 = 12.0;
/// The period in which latencies are measured: after the first election and before the first fault.
const FAULT_FREE_PERIOD_S: (f64, f64) = (8.0, 41.0);
/// The latency quantile that is measured. At least this fraction of operations is delayed only by network distance.
const UNDISTURBED_QUANTILE: f64 = 0.25;

/// The lesson's parameters, documented with their symbols in `lessons/five-data-centres.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FiveDataCentres {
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

impl FiveDataCentres {
    /// Builds the five-city scenario with the variant's voters.
    fn scenario(&self, variant: &str) -> Scenario {
        let mut scenario = builtin_scenario("five-data-centres");
        let voters_by_city = voters(variant);
        let cities_without_voters = ["frankfurt", "dublin", "virginia", "oregon", "tokyo"]
            .into_iter()
            .filter(|city| !voters_by_city.iter().any(|(voter_city, _)| voter_city == city));
        let sites: Vec<SiteConfig> = voters_by_city
            .iter()
            .copied()
            .chain(cities_without_voters.map(|city| (city, 0)))
            .map(|(city, nodes)| site(city, nodes, 1))
            .collect();
        scenario.settings.sites = sites;
        for between in &mut scenario.settings.latency.between {
            if between.b == "tokyo" && ["frankfurt", "dublin"].contains(&between.a.as_str()) {
                between.ms = self.tokyo_ms;
            }
        }
        scenario.settings.timing.duration_ms = ((TWO_DOWN_S + DOWN_S + 4.0) * 1000.0) as u64;
        scenario.workload.operations =
            (self.operations_per_s * scenario.settings.timing.duration_ms as f64 / 1000.0) as u32;
        scenario.workload.cas = 0;
        scenario
    }

    /// Generates the scenario's script and moves each operation to the start of a simulator tick. The simulator treats
    /// a message sent during a tick as if it had been sent at the start of that tick. Without the alignment, a message
    /// could appear to arrive up to one tick sooner than the distance allows.
    fn align_to_ticks(spec: &mut RunSpec) {
        let step_us = spec.settings.timing.tick_ms * 1000;
        for scripted in &mut spec.script {
            scripted.at_us -= scripted.at_us % step_us;
        }
    }

    /// Returns the round-trip time between two cities, in milliseconds.
    fn round_trip_ms(scenario: &Scenario, a: &str, b: &str) -> f64 {
        2.0 * scenario.settings.latency.one_way_ms(a, b) as f64
    }

    /// Returns the round-trip time from the leader to a majority, in milliseconds.
    fn commit_ms(scenario: &Scenario, voters_by_city: &[(&str, u16)]) -> f64 {
        let leader = voters_by_city[0].0;
        let mut others: Vec<f64> = voters_by_city
            .iter()
            .flat_map(|(city, nodes)| {
                let others = if *city == leader { nodes - 1 } else { *nodes };
                std::iter::repeat_n(Self::round_trip_ms(scenario, leader, city), usize::from(others))
            })
            .collect();
        others.sort_by(f64::total_cmp);
        let total_voters = voters_by_city.iter().map(|(_, nodes)| nodes).sum();
        others[usize::from(majority(total_voters)) - 2]
    }
}

/// Returns the names of the nodes in the variant's `sites` largest sites, and the number of remaining voters.
fn nodes_of_largest_sites(variant: &str, sites: usize) -> (Vec<String>, u16) {
    let mut first = 1;
    let mut sites_by_size: Vec<(u16, std::ops::Range<u16>)> = Vec::new();
    for (_, nodes) in voters(variant) {
        sites_by_size.push((*nodes, first..first + nodes));
        first += nodes;
    }
    sites_by_size.sort_by_key(|(nodes, range)| (std::cmp::Reverse(*nodes), range.start));
    let crashed: Vec<u16> = sites_by_size
        .into_iter()
        .take(sites)
        .flat_map(|(_, range)| range)
        .collect();
    let remaining = first - 1 - crashed.len() as u16;
    (crashed.into_iter().map(|node| format!("n{node}")).collect(), remaining)
}

impl LessonModel for FiveDataCentres {
    fn derived_values(&self) -> Vec<DerivedValue> {
        let scenario = self.scenario(FRANKFURT);
        vec![
            ("quiet_from_s", FAULT_FREE_PERIOD_S.0),
            ("quiet_until_s", FAULT_FREE_PERIOD_S.1),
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
            let (scenario, voters_by_city) = (self.scenario(variant.name), voters(variant.name));
            let commit_ms = FiveDataCentres::commit_ms(&scenario, voters_by_city);
            for (claim, city) in [
                (WRITE_NEAR, "frankfurt"),
                (READ_NEAR, "frankfurt"),
                (WRITE_FAR, "tokyo"),
            ] {
                let latency_ms = FiveDataCentres::round_trip_ms(&scenario, city, voters_by_city[0].0) + commit_ms;
                let rationale = "one round trip from the client to the leader, plus one from the leader to a quorum";
                let latency = (latency_ms, "ms");
                let tolerance = Relative(0.15);
                claims.add(claim, variant.name, latency, tolerance, rationale);
            }
            let total_voters: u16 = voters_by_city.iter().map(|(_, nodes)| nodes).sum();
            for (claim, sites) in [(ONE_DOWN, 1), (TWO_DOWN, 2)] {
                let (_, remaining) = nodes_of_largest_sites(variant.name, sites);
                let availability = if remaining >= majority(total_voters) {
                    100.0
                } else {
                    0.0
                };
                let rationale = format!("{remaining} of {total_voters} voters remain");
                claims.add(claim, variant.name, (availability, "%"), Absolute(5.0), rationale);
            }
        }
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut scenario = self.scenario(setup.variant);
        scenario.faults = [(ONE_DOWN_S, 1), (TWO_DOWN_S, 2)]
            .into_iter()
            .flat_map(|(at_s, sites)| {
                nodes_of_largest_sites(setup.variant, sites)
                    .0
                    .into_iter()
                    .map(move |node| (at_s, node))
            })
            .map(|(at_s, node)| timed_fault(at_s, DOWN_S, Crash { target: Target(node) }.into()))
            .collect::<Vec<Fault>>();
        let mut spec = generate(scenario, RAFT, setup.seed)?;
        FiveDataCentres::align_to_ticks(&mut spec);

        run_checked(&spec, RAFT, availability_table, |run| {
            let cities = ["frankfurt", "dublin", "virginia", "oregon", "tokyo"];
            let served_during_outage = |at_s: f64| {
                let period_s = (at_s + DETECTION_S, at_s + DOWN_S - timeout_s(&run.spec.settings));
                percent_served(
                    run,
                    OperationFilter {
                        sites: &cities,
                        period_s,
                        writes: None,
                    },
                )
            };
            vec![
                Measurement::new(WRITE_NEAR, undisturbed_ms(run, "frankfurt", true)),
                Measurement::new(READ_NEAR, undisturbed_ms(run, "frankfurt", false)),
                Measurement::new(WRITE_FAR, undisturbed_ms(run, "tokyo", true)),
                Measurement::new(ONE_DOWN, served_during_outage(ONE_DOWN_S)),
                Measurement::new(TWO_DOWN, served_during_outage(TWO_DOWN_S)),
            ]
        })
    }
}

/// Returns the latency of a city's undisturbed writes or reads before the first fault, in milliseconds.
fn undisturbed_ms(run: &CompletedRun, city: &str, writes: bool) -> f64 {
    let clients = run.spec.settings.client_sites();
    let is_in_city = |client: u32| {
        clients
            .get(client as usize)
            .is_some_and(|site| run.spec.settings.sites[*site].name == city)
    };
    let fault_free_period = (FAULT_FREE_PERIOD_S.0 * 1e9) as u64..(FAULT_FREE_PERIOD_S.1 * 1e9) as u64;
    let latencies = run
        .history
        .operations
        .iter()
        .filter(|operation| is_in_city(operation.client) && operation.op.is_write() == writes)
        .filter(|operation| {
            fault_free_period.contains(&operation.start_ns) && matches!(operation.status, OperationStatus::Ok { .. })
        })
        .map(|operation| operation.end_ns - operation.start_ns);
    percentile(latencies, UNDISTURBED_QUANTILE).map_or(f64::NAN, |ns| ns as f64 / 1e6)
}
