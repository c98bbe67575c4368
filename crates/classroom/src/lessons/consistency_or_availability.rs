//! The `consistency-or-availability` lesson: the CAP theorem, shown by running every replication design under one
//! partition. The nodes that a design must reach for a read and for a write determine which clients are served, and
//! whether the two sides can return conflicting results.
//!
//! A client waits for each response before it sends its next operation. A client that both read and wrote would block
//! on a write that cannot be acknowledged, and its reads would appear to fail. Half of each site's clients therefore
//! only read, and the others only write.

use super::claim::Tolerance::Absolute;
use super::claim::{Measurement, Predictions};
use super::model::{DerivedValue, HasDescription, LessonModel, VariantResults, VariantSetup};
use super::replicated_systems::{
    OperationFilter, availability_table, fit_duration, indicator, majority, partition, partition_figures,
    percent_served, run_checked, scenario, settled_period_s, site,
};
use schism::fault::model::Fault;
use schism::kv::Op;
use schism::run::RunError;
use schism::run::System;
use schism::scenario::Scenario;
use serde::{Deserialize, Serialize};

const READS: [&str; 2] = ["reads served in time, east", "reads served in time, west"];
const WRITES: [&str; 2] = ["writes served in time, east", "writes served in time, west"];
const LINEARIZABLE: &str = "linearizable (1: yes)";

/// The number of readers per site, and also of writers.
const CLIENTS_PER_ROLE: u16 = 3;

/// The nodes that a design must reach before it responds.
#[derive(Clone, Copy, PartialEq)]
enum Requirement {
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
const DESIGNS: [(System, Requirement, Requirement); 6] = [
    (System::DUAL_PRIMARY, Requirement::One, Requirement::One),
    (System::PRIMARY_BACKUP_ASYNC, Requirement::One, Requirement::One),
    (System::PRIMARY_BACKUP_SYNC, Requirement::Primary, Requirement::All),
    (System::LEASE, Requirement::Majority, Requirement::Majority),
    (System::QUORUM, Requirement::Majority, Requirement::Majority),
    (System::RAFT, Requirement::Majority, Requirement::Majority),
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
    /// Returns whether the east and the west meet the requirement.
    fn available_sides(&self, requirement: Requirement) -> [bool; 2] {
        let all = self.east + self.west;
        match requirement {
            Requirement::One => [true, true],
            Requirement::Primary => [true, false],
            Requirement::All => [self.east, self.west].map(|side| side == all),
            Requirement::Majority => [self.east, self.west].map(|side| side >= majority(all)),
        }
    }

    /// Builds the partition scenario, with clients that either read or write.
    fn scenario(&self, system: System, setup: &VariantSetup) -> Scenario {
        let mut scenario = scenario("split-brain");
        scenario.sites =
            vec![site("east", self.east, 2 * CLIENTS_PER_ROLE), site("west", self.west, 2 * CLIENTS_PER_ROLE)];
        scenario.faults = setup.faults.clone();
        fit_duration(&mut scenario, self.partition_at_s + self.partition_s);
        scenario.workload.cas = 0;
        let mut scenario = scenario.to_explicit(system.name(), setup.seed);
        for scripted in scenario.explicit.iter_mut().flat_map(|explicit| &mut explicit.script) {
            let key = scripted.op.key();
            let reads = scripted.client % 2 == 0;
            // By convention, a write's value is its operation ID.
            scripted.op = if reads { Op::Get { key } } else { Op::Put { key, value: u64::from(scripted.id) } };
        }
        scenario
    }
}

impl LessonModel for ConsistencyOrAvailability {
    fn derived_values(&self) -> Vec<DerivedValue> {
        [partition_figures(self.partition_at_s, self.partition_s), vec![("each", CLIENTS_PER_ROLE.into())]].concat()
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for ((_, reads, writes), variant) in DESIGNS.iter().zip(self.variants()) {
            for (names, requirement) in [(READS, *reads), (WRITES, *writes)] {
                let rationale = match requirement {
                    Requirement::One => "each side has a node that responds",
                    Requirement::Primary => "the primary is in the east, responds on its own, and never fails over",
                    Requirement::All => "neither side has every node",
                    Requirement::Majority => "at most one side has a majority",
                };
                for (claim, served) in names.into_iter().zip(self.available_sides(requirement)) {
                    let (share, within) = ((100.0 * indicator(served), "%"), Absolute(5.0));
                    claims.add(claim, variant.name, share, within, rationale);
                }
            }
            // If only one side writes, the other cannot contradict it.
            let contradicts = self.available_sides(*writes) == [true, true];
            let rationale = if contradicts { "both sides write" } else { "at most one side writes" };
            let linearizable = (indicator(!contradicts), "");
            claims.add(LINEARIZABLE, variant.name, linearizable, Absolute(0.0), rationale);
        }
    }

    fn faults(&self) -> Vec<Fault> {
        vec![partition([&["east"], &["west"]], self.partition_at_s, self.partition_s)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let index = self.variants().iter().position(|variant| variant.name == setup.variant).unwrap_or_default();
        let (system, ..) = DESIGNS[index];
        let scenario = self.scenario(system, setup);
        let period_s = settled_period_s(&scenario, self.partition_at_s, self.partition_s);
        run_checked(&scenario, system, setup, availability_table, |run| {
            let share = |site: &str, writes| {
                percent_served(run, OperationFilter { sites: &[site], period_s, writes: Some(writes) })
            };
            let mut measured = Vec::new();
            for (side, site) in ["east", "west"].into_iter().enumerate() {
                measured.push(Measurement::new(READS[side], share(site, false)));
                measured.push(Measurement::new(WRITES[side], share(site, true)));
            }
            measured.push(Measurement::new(LINEARIZABLE, run.outcome.linearizable.map_or(f64::NAN, indicator)));
            measured
        })
    }
}
