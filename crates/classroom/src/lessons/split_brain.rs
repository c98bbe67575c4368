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
    OperationFilter, builtin_scenario, fit_duration, has_split_brain, indicator, last_contact_table, majority,
    partition, partition_derived_values, percent_served, run_checked, settled_period_s, site,
};
use super::simulation_helpers::timed_fault;
use schism::fault::kinds::Crash;
use schism::run::{RunError, generate};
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
        let mut predict = |variant, [east, west]: [bool; 2], diverges: bool, rationale: &str| {
            for (claim, served) in [(EAST, east), (WEST, west)] {
                let availability = (100.0 * indicator(served), "%");
                claims.add(claim, variant, availability, Absolute(5.0), rationale);
            }
            let diverges = (indicator(diverges), "");
            claims.add(SPLIT_BRAIN, variant, diverges, Absolute(0.0), rationale);
        };
        let has_quorum = |voters: u16, total: u16| voters >= majority(total);
        let rationale =
            "the primary keeps serving the east, while the standby in the west assumes a crash and takes over";
        predict(DUAL_PRIMARY, [true, true], true, rationale);
        let voters = self.voters();
        let rationale = format!(
            "only a quorum of {} out of {voters} voters can commit",
            majority(voters)
        );
        predict(
            RAFT,
            [has_quorum(self.east, voters), has_quorum(self.west, voters)],
            false,
            &rationale,
        );
        let voters = self.voters_with_witness();
        let witness_vote = |side| u16::from(self.witness_side == side);
        let east = self.east_with_witness + witness_vote(Side::East);
        let west = self.west_with_witness + witness_vote(Side::West);
        let rationale = format!("including the witness, the east has {east} of {voters} votes and the west has {west}");
        predict(
            WITNESS,
            [has_quorum(east, voters), has_quorum(west, voters)],
            false,
            &rationale,
        );
        let rationale = "with the east lost, the west can serve requests only if it has a quorum by itself";
        predict(
            SITE_LOST,
            [false, has_quorum(self.west, self.voters())],
            false,
            rationale,
        );
    }

    fn faults(&self) -> Vec<Fault> {
        vec![partition([&["east"], &["west"]], self.partition_at_s, self.partition_s)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut scenario = builtin_scenario(if setup.variant == WITNESS {
            "split-brain-witness"
        } else {
            "split-brain"
        });
        scenario.faults = setup.faults.clone();
        fit_duration(&mut scenario, self.partition_at_s + self.partition_s);
        let clients = scenario.settings.sites[0].clients;
        match setup.variant {
            WITNESS => {
                scenario.settings.sites[0] = site("east", self.east_with_witness, clients);
                scenario.settings.sites[1] = site("west", self.west_with_witness, clients);
                scenario.faults.push(self.witness_partition());
            }
            _ => scenario.settings.sites = vec![site("east", self.east, clients), site("west", self.west, clients)],
        }
        if setup.variant == SITE_LOST {
            let crash = |node| {
                Crash {
                    target: Target(format!("n{node}")),
                }
                .into()
            };
            scenario
                .faults
                .extend((1..=self.east).map(|node| timed_fault(self.partition_at_s, self.partition_s, crash(node))));
        }
        scenario.settings.sites[1].standby = setup.variant == DUAL_PRIMARY;
        let system = if setup.variant == DUAL_PRIMARY {
            schism_kv::DUAL_PRIMARY
        } else {
            schism_kv::RAFT
        };
        let period_s = settled_period_s(&scenario, self.partition_at_s, self.partition_s);
        let evidence = |run: &_| last_contact_table(run, self.partition_at_s + LOG_SNAPSHOT_S);
        run_checked(
            &generate(scenario.clone(), system, setup.seed)?,
            system,
            evidence,
            |run| {
                vec![
                    Measurement::new(
                        EAST,
                        percent_served(
                            run,
                            OperationFilter {
                                sites: &["east"],
                                period_s,
                                writes: None,
                            },
                        ),
                    ),
                    Measurement::new(
                        WEST,
                        percent_served(
                            run,
                            OperationFilter {
                                sites: &["west"],
                                period_s,
                                writes: None,
                            },
                        ),
                    ),
                    Measurement::new(SPLIT_BRAIN, indicator(has_split_brain(&run.outcome))),
                ]
            },
        )
    }
}
