//! The `split-brain` lesson: which clients are served on each side of a network partition, and whether the two sides
//! diverge.
//!
//! A side is available if it has the nodes that the design requires: a majority of all voters for consensus, or any one
//! node for dual-primary. At most one side can have a majority, so under consensus at most one side is available and no
//! responses conflict.

use super::model_trait::{DerivedValue, LessonModel, VariantResults, VariantSetup};
use super::network_diagram::NetworkDiagram;
use super::predictions::Tolerance::Absolute;
use super::predictions::{Measurement, Predictions};
use super::replication_helpers::{
    OperationFilter, OperationKind, builtin_scenario, fit_duration, has_split_brain, indicator, last_contact_table,
    majority, partition, partition_derived_values, percent_served, run_checked, settled_period, site,
};
use super::simulation_helpers::timed_fault;
use schism::fault::kinds::Crash;
use schism::run::{RunError, generate};
use schism::scenario::Scenario;
use schism_core::fault::schedule::{Fault, Target};
use serde::{Deserialize, Serialize};

const DUAL_PRIMARY: &str = "dual-primary";
const RAFT: &str = "raft";
const WITNESS: &str = "raft-witness";
const SITE_LOST: &str = "raft-site-lost";

const EAST: &str = "served in time, east";
const WEST: &str = "served in time, west";
const SPLIT_BRAIN: &str = "split-brain certified (1: yes)";

/// The time after the start of the partition at which the server logs are read, in seconds. No node has reacted by
/// then.
const LOG_SNAPSHOT_S: f64 = 0.5;

/// The lesson's parameters, documented with their symbols in `lessons/split-brain.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SplitBrain {
    east: u16,
    west: u16,
    east_with_witness: u16,
    west_with_witness: u16,
    witness_side: Side,
    partition_at_s: f64,
    partition_s: f64,
}

/// A side of the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Side {
    East,
    West,
}

/// The sides of the partition whose clients are served.
struct Availability {
    east: bool,
    west: bool,
}

impl Availability {
    /// Returns the availability under consensus, given the running voters on each side and the number of all voters.
    fn by_quorum(east_voters: u16, west_voters: u16, total: u16) -> Availability {
        Availability {
            east: east_voters >= majority(total),
            west: west_voters >= majority(total),
        }
    }

    fn predict(&self, claims: &mut Predictions, variant: &'static str, rationale: &str) {
        for (claim, served) in [(EAST, self.east), (WEST, self.west)] {
            let availability = (100.0 * indicator(served), "%");
            claims.add(claim, variant, availability, Absolute(5.0), rationale);
        }

        let diverges = (indicator(self.east && self.west), "");
        claims.add(SPLIT_BRAIN, variant, diverges, Absolute(0.0), rationale);
    }
}

impl SplitBrain {
    fn voters(&self) -> u16 {
        self.east + self.west
    }

    /// Returns the number of voters, including the witness.
    fn voters_with_witness(&self) -> u16 {
        self.east_with_witness + self.west_with_witness + 1
    }

    /// Returns the fault that partitions the witness from one side. Clients on the other side can still reach the
    /// witness. This is necessary because the witness may be elected leader and must then serve their requests.
    fn witness_partition(&self) -> Fault {
        let unreachable_side = if self.witness_side == Side::East {
            "west"
        } else {
            "east"
        };
        partition([&["north"], &[unreachable_side]], self.partition_at_s, self.partition_s)
    }

    /// Builds the scenario with the variant's sites and faults.
    fn scenario(&self, setup: &VariantSetup) -> Scenario {
        let has_witness = setup.variant == WITNESS;
        let name = if has_witness {
            "split-brain-witness"
        } else {
            "split-brain"
        };
        let mut scenario = builtin_scenario(name);
        scenario.faults = setup.faults.clone();
        fit_duration(&mut scenario, self.partition_at_s + self.partition_s);

        // Both built-in scenarios list these two sites first. The witness's site stays as it is.
        const EAST_SITE: usize = 0;
        const WEST_SITE: usize = 1;
        let clients = scenario.settings.sites[EAST_SITE].clients;
        if has_witness {
            scenario.settings.sites[EAST_SITE] = site("east", self.east_with_witness, clients);
            scenario.settings.sites[WEST_SITE] = site("west", self.west_with_witness, clients);
            scenario.faults.push(self.witness_partition());
        } else {
            scenario.settings.sites = vec![site("east", self.east, clients), site("west", self.west, clients)];
        }
        scenario.settings.sites[WEST_SITE].standby = setup.variant == DUAL_PRIMARY;

        if setup.variant == SITE_LOST {
            // Crash all nodes of the east, which are numbered first.
            for node in 1..=self.east {
                let target = Target(format!("n{node}"));
                let crash = timed_fault(self.partition_at_s, self.partition_s, Crash { target }.into());
                scenario.faults.push(crash);
            }
        }
        scenario
    }

    /// Predicts the availability of each side when the witness adds its vote to one of them.
    fn predict_with_witness(&self, claims: &mut Predictions) {
        let voters = self.voters_with_witness();
        let mut east = self.east_with_witness;
        let mut west = self.west_with_witness;
        match self.witness_side {
            Side::East => east += 1,
            Side::West => west += 1,
        }

        let rationale = format!("including the witness, the east has {east} of {voters} votes and the west has {west}");
        Availability::by_quorum(east, west, voters).predict(claims, WITNESS, &rationale);
    }
}

impl LessonModel for SplitBrain {
    fn derived_values(&self) -> Vec<DerivedValue> {
        partition_derived_values(self.partition_at_s, self.partition_s)
    }

    fn diagrams(&self) -> Vec<NetworkDiagram> {
        let title = format!(
            "the partition; in dual-primary, n1 is the primary and n{} the standby",
            self.east + 1
        );
        vec![NetworkDiagram::new(
            title,
            &[("east", self.east), ("west", self.west)],
            |_| None,
        )]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        let rationale =
            "the primary keeps serving the east, while the standby in the west assumes a crash and takes over";
        Availability { east: true, west: true }.predict(claims, DUAL_PRIMARY, rationale);

        let voters = self.voters();
        let rationale = format!(
            "only a quorum of {} out of {voters} voters can commit",
            majority(voters)
        );
        Availability::by_quorum(self.east, self.west, voters).predict(claims, RAFT, &rationale);

        self.predict_with_witness(claims);

        let rationale = "with the east lost, the west can serve requests only if it has a quorum by itself";
        let surviving_in_east = 0;
        Availability::by_quorum(surviving_in_east, self.west, voters).predict(claims, SITE_LOST, rationale);
    }

    fn faults(&self) -> Vec<Fault> {
        vec![partition([&["east"], &["west"]], self.partition_at_s, self.partition_s)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let system = if setup.variant == DUAL_PRIMARY {
            schism_kv::DUAL_PRIMARY
        } else {
            schism_kv::RAFT
        };
        let scenario = self.scenario(setup);
        let period = settled_period(&scenario, self.partition_at_s, self.partition_s);
        let spec = generate(scenario, system, setup.seed)?;

        let evidence = |run: &_| last_contact_table(run, self.partition_at_s + LOG_SNAPSHOT_S);
        run_checked(&spec, system, evidence, |run| {
            let kind = OperationKind::Any;
            let served = |sites| percent_served(run, OperationFilter { sites, period, kind });
            vec![
                Measurement::new(EAST, served(&["east"])),
                Measurement::new(WEST, served(&["west"])),
                Measurement::new(SPLIT_BRAIN, indicator(has_split_brain(&run.outcome))),
            ]
        })
    }
}
