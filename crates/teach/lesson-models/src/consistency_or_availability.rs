//! The `consistency-or-availability` lesson: the CAP theorem, shown by running every replication design under one
//! partition. The nodes that a design must reach for a read and for a write determine which clients are served, and
//! whether the two sides can return conflicting results.
//!
//! A client waits for each response before it sends its next operation. A client that both read and wrote would block
//! on a write that cannot be acknowledged, and its reads would appear to fail. Half of each site's clients therefore
//! only read, and the others only write.

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use crate::network_diagram::NetworkDiagram;
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::replication_helpers::{
    OperationFilter, OperationKind, availability_table, builtin_scenario, fit_duration, indicator, majority, partition,
    partition_derived_values, percent_served, run_checked, settled_period,
};
use crate::simulation_helpers::Period;
use schism_designs::{LEASE, PRIMARY_BACKUP_ASYNC, PRIMARY_BACKUP_SYNC, QUORUM};
use schism_faults::schedule::Fault;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_run::{CompletedRun, RunError, System, generate};
use schism_scenario::{RunSpec, Scenario, SiteConfig};
use schism_trace::kv::Op;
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

/// The number of readers per site, and also of writers.
const CLIENTS_PER_ROLE: u16 = 3;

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

/// The lesson's parameters, documented with their symbols in `lessons/consistency-or-availability.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsistencyOrAvailability {
    east: u16,
    west: u16,
    partition_at_s: f64,
    partition_s: f64,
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
            claims.add(claim, variant, (percent, "%"), Absolute(5.0), requirement.rationale());
        };

        for side in &SIDES {
            predict(side.reads_claim, side, design.reads);
        }
        for side in &SIDES {
            predict(side.writes_claim, side, design.writes);
        }
    }

    /// Builds the partition scenario, with clients that either read or write.
    fn scenario(&self, setup: &VariantSetup) -> Scenario {
        let mut scenario = builtin_scenario("split-brain");
        scenario.settings.sites = vec![
            SiteConfig::new("east", self.east, 2 * CLIENTS_PER_ROLE),
            SiteConfig::new("west", self.west, 2 * CLIENTS_PER_ROLE),
        ];
        scenario.faults = setup.faults.clone();
        fit_duration(&mut scenario, self.partition_at_s + self.partition_s);
        scenario.workload.cas = 0;
        scenario
    }
}

describe_model!(ConsistencyOrAvailability, "consistency-or-availability");

impl LessonModel for ConsistencyOrAvailability {
    fn derived_values(&self) -> Vec<DerivedValue> {
        let mut values = partition_derived_values(self.partition_at_s, self.partition_s);
        values.push(("each", CLIENTS_PER_ROLE.into()));
        values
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
        vec![partition([&["east"], &["west"]], self.partition_at_s, self.partition_s)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let index = self
            .variants()
            .iter()
            .position(|variant| variant.name == setup.variant)
            .unwrap_or_default();
        let system = DESIGNS[index].system;
        let scenario = self.scenario(setup);

        let mut spec = generate(scenario.clone(), system, setup.seed)?;
        split_readers_from_writers(&mut spec);

        let period = settled_period(&scenario, self.partition_at_s, self.partition_s);
        run_checked(&spec, system, availability_table, |run| measure(run, period))
    }
}

/// Makes every second client only read, and the others only write.
fn split_readers_from_writers(spec: &mut RunSpec) {
    for scripted in &mut spec.script {
        let key = scripted.op.key();
        let is_reader = scripted.client % 2 == 0;
        // By convention, a write's value is its operation ID.
        scripted.op = if is_reader {
            Op::Get { key }
        } else {
            Op::Put {
                key,
                value: u64::from(scripted.id),
            }
        };
    }
}

fn measure(run: &CompletedRun, period: Period) -> Vec<Measurement> {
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
