//! The `consistency-or-availability` lesson: the CAP theorem, shown by running every replication design under one
//! partition. The nodes that a design must reach for a read and for a write determine which clients are served, and
//! whether the two sides can return conflicting results.
//!
//! A customer waits for each response before sending the next request. One who both read and wrote would block on a
//! write that cannot be acknowledged, and the reads would appear to fail. Each site therefore has one writer and one
//! reader.

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use crate::network_diagram::NetworkDiagram;
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::replication_helpers::{
    KEY_NAME, OperationFilter, OperationKind, PlannedRequest, builtin_scenario, fit_duration, indicator, majority,
    partition, percent_served, request_table, run_checked, run_with_descriptions, timeout_s, to_script,
};
use crate::simulation_helpers::Period;
use schism_designs::{LEASE, PRIMARY_BACKUP_ASYNC, PRIMARY_BACKUP_SYNC, QUORUM};
use schism_faults::schedule::Fault;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_run::{CompletedRun, RunError, System, generate};
use schism_scenario::{RunSpec, SiteConfig};
use serde::{Deserialize, Serialize};

const LINEARIZABLE: &str = "linearizable (1: yes)";

/// A side of the partition, with the names of its claims.
struct Side {
    site: &'static str,
    reads_claim: &'static str,
    writes_claim: &'static str,
}

const SIDES: [Side; 2] = [
    Side {
        site: "east",
        reads_claim: "reads served in time, east",
        writes_claim: "writes served in time, east",
    },
    Side {
        site: "west",
        reads_claim: "reads served in time, west",
        writes_claim: "writes served in time, west",
    },
];

// The clients are numbered in the order of the sites.
const CUSTOMERS: [&str; 4] = ["Ana", "Dua", "Ben", "Eva"];
const CUSTOMERS_PER_SITE: u16 = 2;
const EAST_WRITER: u32 = 0;
const EAST_READER: u32 = 1;
const WEST_WRITER: u32 = 2;
const WEST_READER: u32 = 3;

const PARTITION: Period = Period::new(6.0, 19.0);
/// The start of each round, in seconds. In a round, each customer makes one request. During the partition, the rounds
/// are more than a timeout apart, so that no request waits for the previous one. Before it, there are enough writes that
/// the picture shows the customers instead of a table of short logs.
const ROUNDS_S: [f64; 14] = [2.0, 2.4, 2.8, 3.2, 3.6, 4.0, 4.4, 4.8, 5.2, 6.5, 9.0, 11.5, 14.0, 16.5];
/// The time between the steps of a round, in which a request that is served at all completes.
const STEP_S: f64 = 0.1;
/// The rounds that are measured. By then, the nodes have reacted to the partition and the customers have found a
/// reachable one. No request of these rounds can succeed by waiting for the partition to end.
const SETTLED: Period = Period::new(11.5, 17.0);
/// The rounds that the slides and the evidence show, counted from 1.
const HEALTHY_ROUND: usize = 9;
const PARTITIONED_ROUND: usize = 12;

/// The nodes that a design must reach before it responds.
#[derive(Clone, Copy, PartialEq)]
enum NodeRequirement {
    /// Any node.
    One,
    /// The primary, which is in the east and never fails over.
    Primary,
    /// Every node.
    All,
    /// A majority of all nodes.
    Majority,
}

impl NodeRequirement {
    /// Explains which sides of a partition meet the requirement.
    fn rationale(self) -> &'static str {
        match self {
            NodeRequirement::One => "each side has a node that responds",
            NodeRequirement::Primary => {
                "the primary is in the east and needs no other node to respond, and there is no failover"
            }
            NodeRequirement::All => "neither side has every node",
            NodeRequirement::Majority => "at most one side has a majority",
        }
    }
}

/// A replication design, with its requirements for reads and for writes.
struct Design {
    system: System,
    reads: NodeRequirement,
    writes: NodeRequirement,
}

/// The design of each variant, in the order of the variants.
const DESIGNS: [Design; 6] = [
    Design {
        system: DUAL_PRIMARY,
        reads: NodeRequirement::One,
        writes: NodeRequirement::One,
    },
    Design {
        system: PRIMARY_BACKUP_ASYNC,
        reads: NodeRequirement::One,
        writes: NodeRequirement::One,
    },
    Design {
        system: PRIMARY_BACKUP_SYNC,
        reads: NodeRequirement::Primary,
        writes: NodeRequirement::All,
    },
    Design {
        system: LEASE,
        reads: NodeRequirement::Majority,
        writes: NodeRequirement::Majority,
    },
    Design {
        system: QUORUM,
        reads: NodeRequirement::Majority,
        writes: NodeRequirement::Majority,
    },
    Design {
        system: RAFT,
        reads: NodeRequirement::Majority,
        writes: NodeRequirement::Majority,
    },
];

/// The lesson's parameters, documented in `lessons/consistency-or-availability.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsistencyOrAvailability {
    east: u16,
    west: u16,
}

impl ConsistencyOrAvailability {
    /// Returns whether a side meets `requirement` during the partition.
    fn is_available(&self, side: &Side, requirement: NodeRequirement) -> bool {
        let is_east = side.site == "east";
        let nodes = if is_east { self.east } else { self.west };
        let all = self.east + self.west;

        match requirement {
            NodeRequirement::One => true,
            NodeRequirement::Primary => is_east,
            NodeRequirement::All => nodes == all,
            NodeRequirement::Majority => nodes >= majority(all),
        }
    }

    /// Predicts the share of each side's reads, and then of its writes, that `design` serves during the partition.
    fn predict_availability(&self, design: &Design, variant: &'static str, claims: &mut Predictions) {
        let mut predict = |claim, side: &Side, requirement: NodeRequirement| {
            let percent = 100.0 * indicator(self.is_available(side, requirement));
            claims.add(claim, variant, (percent, "%"), Absolute(0.0), requirement.rationale());
        };

        for side in &SIDES {
            predict(side.reads_claim, side, design.reads);
        }
        for side in &SIDES {
            predict(side.writes_claim, side, design.writes);
        }
    }

    /// Builds the run of a variant, with the timing of the scenario `split-brain`.
    fn spec(&self, setup: &VariantSetup, system: System) -> Result<RunSpec, RunError> {
        let mut scenario = builtin_scenario("split-brain");
        scenario.settings.sites = vec![
            SiteConfig::new("east", self.east, CUSTOMERS_PER_SITE),
            SiteConfig::new("west", self.west, CUSTOMERS_PER_SITE),
        ];
        scenario.settings.names.clients = CUSTOMERS.map(String::from).into();
        scenario.settings.names.keys = vec![KEY_NAME.into()];
        scenario.workload.keys = 1;
        scenario.faults = setup.faults.clone();
        fit_duration(&mut scenario, PARTITION.until_s);

        let mut spec = generate(scenario, system, setup.seed)?;
        spec.script = to_script(ROUNDS_S.into_iter().flat_map(round));
        Ok(spec)
    }

    fn system_of(&self, variant: &str) -> System {
        let mut designs = DESIGNS.iter().zip(self.variants());
        let found = designs.find(|(_, known)| known.name == variant);
        let (design, _) = found.expect("each variant has a design");
        design.system
    }
}

/// Returns the requests of one round. The west writes last, so both reads must return its value if it is acknowledged.
fn round(start_s: f64) -> [PlannedRequest; 4] {
    // Until the partition has settled, the writers only read, so that the first conflict is the one on the slides.
    let is_settling = (PARTITION.from_s..SETTLED.from_s).contains(&start_s);
    let read = |client, at_s| PlannedRequest::Read { client, at_s };
    let write = |client, at_s| {
        if is_settling {
            read(client, at_s)
        } else {
            PlannedRequest::Write { client, at_s }
        }
    };

    [
        write(EAST_WRITER, start_s),
        write(WEST_WRITER, start_s + STEP_S),
        read(EAST_READER, start_s + 2.0 * STEP_S),
        read(WEST_READER, start_s + 2.0 * STEP_S),
    ]
}

/// Returns the period in which the requests of a round start.
fn round_period(number: usize) -> Period {
    Period::starting_at(ROUNDS_S[number - 1], 3.0 * STEP_S)
}

describe_model!(ConsistencyOrAvailability, "consistency-or-availability");

impl LessonModel for ConsistencyOrAvailability {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("partition_at_s", PARTITION.from_s),
            ("healed_s", PARTITION.until_s),
            ("from_s", SETTLED.from_s),
            ("until_s", SETTLED.until_s),
            ("timeout_s", timeout_s(&builtin_scenario("split-brain").settings)),
            ("healthy_round", HEALTHY_ROUND as f64),
            ("partitioned_round", PARTITIONED_ROUND as f64),
        ]
    }

    fn diagrams(&self) -> Vec<NetworkDiagram> {
        vec![NetworkDiagram::new(
            "the partition",
            &[("east", self.east), ("west", self.west)],
            |_| None,
        )]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for (design, variant) in DESIGNS.iter().zip(self.variants()) {
            self.predict_availability(design, variant.name, claims);

            // If only one side writes, the other cannot contradict it.
            let both_sides_write = SIDES.iter().all(|side| self.is_available(side, design.writes));
            let rationale = if both_sides_write {
                "both sides accept writes, so their data diverges"
            } else {
                "at most one side accepts writes, so they cannot conflict"
            };
            let linearizable = (indicator(!both_sides_write), "");
            claims.add(LINEARIZABLE, variant.name, linearizable, Absolute(0.0), rationale);
        }
    }

    fn faults(&self) -> Vec<Fault> {
        let length_s = PARTITION.until_s - PARTITION.from_s;
        vec![partition([&["east"], &["west"]], PARTITION.from_s, length_s)]
    }

    fn run_for_slides(&self, setup: &VariantSetup) -> Result<Option<CompletedRun>, RunError> {
        let system = self.system_of(setup.variant);
        run_with_descriptions(&self.spec(setup, system)?, system).map(Some)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let system = self.system_of(setup.variant);
        let shown = [HEALTHY_ROUND, PARTITIONED_ROUND].map(round_period);
        run_checked(
            &self.spec(setup, system)?,
            system,
            |run| request_table(run, &shown),
            measure,
        )
    }
}

fn measure(run: &CompletedRun) -> Vec<Measurement> {
    let period = SETTLED;
    let mut measured = Vec::new();
    for side in &SIDES {
        let sites = &[side.site];
        let served = |kind| percent_served(run, OperationFilter { sites, period, kind });
        measured.push(Measurement::new(side.reads_claim, served(OperationKind::Read)));
        measured.push(Measurement::new(side.writes_claim, served(OperationKind::Write)));
    }

    let linearizable = run.outcome.linearizable.map_or(f64::NAN, indicator);
    measured.push(Measurement::new(LINEARIZABLE, linearizable));
    measured
}
