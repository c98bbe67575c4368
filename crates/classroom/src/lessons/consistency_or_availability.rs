//! The `consistency-or-availability` lesson: the CAP theorem, shown by running every replication design under one
//! partition. The nodes that a design must reach for a read and for a write determine which clients are served, and
//! whether the two sides can return conflicting results.
//!
//! A client waits for each response before it sends its next operation. A client that both read and wrote would block
//! on a write that cannot be acknowledged, and its reads would appear to fail. Half of each site's clients therefore
//! only read, and the others only write.

use super::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use super::network_diagram::NetworkDiagram;
use super::predictions::Tolerance::Absolute;
use super::predictions::{Measurement, Predictions};
use super::replication_helpers::{
    OperationFilter, availability_table, builtin_scenario, fit_duration, indicator, majority, partition,
    partition_derived_values, percent_served, run_checked, settled_period_s, site,
};
use schism::kv::Op;
use schism::run::System;
use schism::run::{RunError, generate};
use schism::scenario::Scenario;
use schism_core::fault::schedule::Fault;
use schism_engines::systems::{LEASE, PRIMARY_BACKUP_ASYNC, PRIMARY_BACKUP_SYNC, QUORUM};
use schism_kv::{DUAL_PRIMARY, RAFT};
use serde::{Deserialize, Serialize};

const READS: [&str; 2] = ["reads served in time, east", "reads served in time, west"];
const WRITES: [&str; 2] = ["writes served in time, east", "writes served in time, west"];
const LINEARIZABLE: &str = "linearizable (1: yes)";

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

/// Each design with its requirements for reads and for writes.
const DESIGNS: [(System, NodeRequirement, NodeRequirement); 6] = [
    (DUAL_PRIMARY, NodeRequirement::One, NodeRequirement::One),
    (PRIMARY_BACKUP_ASYNC, NodeRequirement::One, NodeRequirement::One),
    (PRIMARY_BACKUP_SYNC, NodeRequirement::Primary, NodeRequirement::All),
    (LEASE, NodeRequirement::Majority, NodeRequirement::Majority),
    (QUORUM, NodeRequirement::Majority, NodeRequirement::Majority),
    (RAFT, NodeRequirement::Majority, NodeRequirement::Majority),
];

/// The lesson's parameters, documented with their symbols in `lessons/consistency-or-availability.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsistencyOrAvailability {
    east: u16,
    west: u16,
    partition_at_s: f64,
    partition_s: f64,
}

impl ConsistencyOrAvailability {
    /// Returns whether each side, east and west, meets `requirement` during the partition.
    fn available_sides(&self, requirement: NodeRequirement) -> [bool; 2] {
        let all = self.east + self.west;
        match requirement {
            NodeRequirement::One => [true, true],
            NodeRequirement::Primary => [true, false],
            NodeRequirement::All => [self.east, self.west].map(|side| side == all),
            NodeRequirement::Majority => [self.east, self.west].map(|side| side >= majority(all)),
        }
    }

    /// Builds the partition scenario, with clients that either read or write.
    fn scenario(&self, setup: &VariantSetup) -> Scenario {
        let mut scenario = builtin_scenario("split-brain");
        scenario.settings.sites = vec![
            site("east", self.east, 2 * CLIENTS_PER_ROLE),
            site("west", self.west, 2 * CLIENTS_PER_ROLE),
        ];
        scenario.faults = setup.faults.clone();
        fit_duration(&mut scenario, self.partition_at_s + self.partition_s);
        scenario.workload.cas = 0;
        scenario
    }
}

impl LessonModel for ConsistencyOrAvailability {
    fn derived_values(&self) -> Vec<DerivedValue> {
        [
            partition_derived_values(self.partition_at_s, self.partition_s),
            vec![("each", CLIENTS_PER_ROLE.into())],
        ]
        .concat()
    }

    fn diagrams(&self) -> Vec<NetworkDiagram> {
        vec![NetworkDiagram::new(
            "the partition",
            &[("east", self.east), ("west", self.west)],
            |_| None,
        )]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for ((_, reads, writes), variant) in DESIGNS.iter().zip(self.variants()) {
            for (names, requirement) in [(READS, *reads), (WRITES, *writes)] {
                let rationale = match requirement {
                    NodeRequirement::One => "each side has a node that responds",
                    NodeRequirement::Primary => {
                        "the primary is in the east and needs no other node to respond, and there is no failover"
                    }
                    NodeRequirement::All => "neither side has every node",
                    NodeRequirement::Majority => "at most one side has a majority",
                };
                for (claim, served) in names.into_iter().zip(self.available_sides(requirement)) {
                    let (availability, tolerance) = ((100.0 * indicator(served), "%"), Absolute(5.0));
                    claims.add(claim, variant.name, availability, tolerance, rationale);
                }
            }
            // If only one side writes, the other cannot contradict it.
            let both_sides_write = self.available_sides(*writes) == [true, true];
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
        let (system, ..) = DESIGNS[index];
        let scenario = self.scenario(setup);

        let mut spec = generate(scenario.clone(), system, setup.seed)?;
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

        let period_s = settled_period_s(&scenario, self.partition_at_s, self.partition_s);
        run_checked(&spec, system, availability_table, |run| {
            let availability = |site: &str, writes| {
                percent_served(
                    run,
                    OperationFilter {
                        sites: &[site],
                        period_s,
                        writes: Some(writes),
                    },
                )
            };
            let mut measured = Vec::new();
            for (side, site) in ["east", "west"].into_iter().enumerate() {
                measured.push(Measurement::new(READS[side], availability(site, false)));
                measured.push(Measurement::new(WRITES[side], availability(site, true)));
            }
            measured.push(Measurement::new(
                LINEARIZABLE,
                run.outcome.linearizable.map_or(f64::NAN, indicator),
            ));
            measured
        })
    }
}
