//! The `split-brain` lesson: customers on both sides of a network partition ask for the same seats.
//!
//! The first leader is in the west, and does not learn that the east may have replaced it. Under dual-primary, both
//! leaders sell. Under Raft, a sale needs a majority of all voters, which at most one side has.

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, VariantResults, VariantSetup};
use crate::network_diagram::NetworkDiagram;
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::replication_helpers::{
    OperationFilter, OperationKind, builtin_scenario, fit_duration, has_split_brain, indicator, last_contact_table,
    majority, partition, percent_served, run_checked, run_with_descriptions,
};
use crate::simulation_helpers::{Period, time_from_secs, timed_fault};
use schism_checks::history::{Operation, OperationStatus};
use schism_faults::kinds::Crash;
use schism_faults::schedule::{Fault, Target};
use schism_run::cluster_state::ClusterState;
use schism_run::{CompletedRun, RunError, System, generate};
use schism_scenario::{RunSpec, ScriptedOp, SiteConfig};
use schism_trace::kv::{Key, Response};
use serde::{Deserialize, Serialize};

const DUAL_PRIMARY: &str = "dual-primary";
const RAFT: &str = "raft";
const WITNESS: &str = "raft-witness";
const SITE_LOST: &str = "raft-site-lost";

const EAST: &str = "served in time, east";
const WEST: &str = "served in time, west";
const LEADERS: &str = "leaders before the heal";
const SPLIT_BRAIN: &str = "split-brain certified (1: yes)";
const SOLD_TWICE: &str = "seats sold twice";
const LATER_WINS: &str = "seats kept by the later buyer";
const LOST_EAST: &str = "acknowledged sales lost, east";
const LOST_WEST: &str = "acknowledged sales lost, west";

// The clients and keys of the scenario `seat-14c`. The clients in the west are numbered first.
const CLIENTS_PER_SITE: u16 = 3;
const CEM: u32 = 0;
const EVA: u32 = 1;
const ANA: u32 = 2;
const DUA: u32 = 3;
const BEN: u32 = 5;
const SEAT_14A: Key = Key(0);
const SEAT_14C: Key = Key(2);
const SEAT_14D: Key = Key(3);

const HEARTBEAT_MS: u64 = 100;
const TAKEOVER_MS: u64 = 1000;
const CLIENT_TIMEOUT_MS: u64 = 2000;

/// The time after the start of the partition at which the server logs are read. No node has reacted by then.
const LOG_SNAPSHOT_S: f64 = 0.4;
/// The longest partition after which no node times out. A heartbeat that is sent into a partition can take half of
/// the takeover timeout to fail, which prolongs the silence.
const UNNOTICED_S: f64 = 0.5;
/// The shortest partition in which the standby has taken over before the first customer in the east arrives.
const TAKEN_OVER_S: f64 = 2.5;
/// The shortest partition in which Raft has had time for an election, and no customer can wait for the heal.
const SETTLED_S: f64 = 7.0;

/// The lesson's parameters, documented in `lessons/split-brain.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitBrain {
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

/// The running voters that each side reaches during the partition, and the number of all voters.
struct Votes {
    west: u16,
    east: u16,
    total: u16,
}

impl SplitBrain {
    fn period(&self) -> Period {
        Period::starting_at(self.partition_at_s, self.partition_s)
    }

    fn votes(&self, variant: &str) -> Votes {
        if variant == WITNESS {
            return Votes {
                west: self.west_with_witness + u16::from(self.witness_side == Side::West),
                east: self.east_with_witness + u16::from(self.witness_side == Side::East),
                total: self.west_with_witness + self.east_with_witness + 1,
            };
        }

        Votes {
            west: self.west,
            east: if variant == SITE_LOST { 0 } else { self.east },
            total: self.west + self.east,
        }
    }

    fn sites(&self, variant: &str) -> Vec<SiteConfig> {
        if variant == WITNESS {
            return vec![
                SiteConfig::new("west", self.west_with_witness, CLIENTS_PER_SITE),
                SiteConfig::new("east", self.east_with_witness, CLIENTS_PER_SITE),
                SiteConfig {
                    witness: true,
                    ..SiteConfig::new("north", 1, 0)
                },
            ];
        }

        let east = SiteConfig {
            standby: true,
            ..SiteConfig::new("east", self.east, CLIENTS_PER_SITE)
        };
        vec![SiteConfig::new("west", self.west, CLIENTS_PER_SITE), east]
    }

    /// Returns the faults that a variant has in addition to the partition.
    fn extra_faults(&self, variant: &str) -> Vec<Fault> {
        match variant {
            WITNESS => {
                let unreachable = match self.witness_side {
                    Side::East => "west",
                    Side::West => "east",
                };
                vec![partition(
                    [&["north"], &[unreachable]],
                    self.partition_at_s,
                    self.partition_s,
                )]
            }
            SITE_LOST => (self.west + 1..=self.west + self.east)
                .map(|node| Crash {
                    target: Target(format!("n{node}")),
                })
                .map(|crash| timed_fault(self.partition_at_s, self.partition_s, crash.into()))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Returns one purchase before the partition and four during it. Each side asks first for one of two seats.
    fn purchases(&self) -> Vec<ScriptedOp> {
        let after_fraction = |fraction: f64| self.partition_at_s + fraction * self.partition_s;
        let purchases = [
            (self.partition_at_s - 1.0, CEM, SEAT_14A),
            // Ana arrives before the leader's lease expires. Afterwards, openraft would not append her entry.
            (self.partition_at_s + 0.2, ANA, SEAT_14C),
            (after_fraction(0.55), BEN, SEAT_14C),
            (after_fraction(0.62), DUA, SEAT_14D),
            (after_fraction(0.69), EVA, SEAT_14D),
        ];

        (1..)
            .zip(purchases)
            .map(|(id, (at_s, client, seat))| ScriptedOp::purchase(id, client, time_from_secs(at_s).as_micros(), seat))
            .collect()
    }

    /// Builds the run of a variant from the scenario `seat-14c`.
    fn spec(&self, setup: &VariantSetup, system: System) -> Result<RunSpec, RunError> {
        let mut scenario = builtin_scenario("seat-14c");
        scenario.settings.sites = self.sites(setup.variant);
        scenario.faults = [setup.faults.clone(), self.extra_faults(setup.variant)].concat();

        // These describe the scenario's own sites and partition.
        scenario.settings.description.clear();
        scenario.settings.expect.clear();
        scenario.workload.script.truncate(1);
        fit_duration(&mut scenario, self.period().until_s);

        // A second attempt lets a customer outlast a short partition.
        let timing = &mut scenario.settings.timing;
        timing.attempt_timeout_ms = CLIENT_TIMEOUT_MS / 2;
        timing.operation_timeout_ms = CLIENT_TIMEOUT_MS;
        timing.heartbeat_ms = HEARTBEAT_MS;
        timing.takeover_after_ms = Some(TAKEOVER_MS);

        let mut spec = generate(scenario, system, setup.seed)?;
        spec.script = self.purchases();
        Ok(spec)
    }

    fn predict_dual_primary(&self, claims: &mut Predictions) {
        if self.partition_s <= UNNOTICED_S {
            predict_unnoticed_partition(claims, DUAL_PRIMARY);
            for claim in [SPLIT_BRAIN, SOLD_TWICE, LOST_WEST, LOST_EAST] {
                claims.add_exact(
                    claim,
                    DUAL_PRIMARY,
                    0,
                    "the standby does not take over, so only n1 sells",
                );
            }
            return;
        }

        claims.add(
            WEST,
            DUAL_PRIMARY,
            (100.0, "%"),
            Absolute(0.0),
            "n1 needs no server in the east",
        );
        if self.partition_s < TAKEN_OVER_S {
            return;
        }

        let rationale = "the standby in the east assumes a crash and takes over, while n1 keeps selling in the west";
        claims.add(EAST, DUAL_PRIMARY, (100.0, "%"), Absolute(0.0), rationale);
        for (claim, value) in [(LEADERS, 2), (SPLIT_BRAIN, 1), (SOLD_TWICE, 2)] {
            claims.add_exact(claim, DUAL_PRIMARY, value, rationale);
        }

        let rationale = "the later write of each seat wins, and each side sells one of the two seats first";
        for (claim, value) in [(LATER_WINS, 2), (LOST_WEST, 1), (LOST_EAST, 1)] {
            claims.add_exact(claim, DUAL_PRIMARY, value, rationale);
        }
    }

    fn predict_raft(&self, claims: &mut Predictions, variant: &'static str) {
        if self.partition_s >= SETTLED_S {
            self.votes(variant).predict(claims, variant);
        } else if self.partition_s <= UNNOTICED_S && variant != SITE_LOST {
            predict_unnoticed_partition(claims, variant);
        }

        for claim in [SPLIT_BRAIN, SOLD_TWICE] {
            claims.add_exact(claim, variant, 0, "a sale needs a majority, which at most one side has");
        }
    }

    fn measure(&self, run: &CompletedRun) -> Vec<Measurement> {
        let period = self.period();
        let kind = OperationKind::Any;
        let served = |sites| percent_served(run, OperationFilter { sites, period, kind });

        let leaders = ClusterState::at(&run.trace, time_from_secs(period.until_s)).leaders();

        let mut measured = vec![
            Measurement::new(WEST, served(&["west"])),
            Measurement::new(EAST, served(&["east"])),
            Measurement::new(LEADERS, leaders.len() as f64),
            Measurement::new(SPLIT_BRAIN, indicator(has_split_brain(&run.outcome))),
        ];
        measured.extend(measure_sales(&run.history.operations));
        measured
    }
}

impl Votes {
    /// Predicts the result of a long partition under Raft.
    fn predict(&self, claims: &mut Predictions, variant: &'static str) {
        let quorum = majority(self.total);
        for (claim, votes) in [(WEST, self.west), (EAST, self.east)] {
            let served = (100.0 * indicator(votes >= quorum), "%");
            let rationale = format!(
                "this side has {votes} of {} votes, and a quorum is {quorum}",
                self.total
            );
            claims.add(claim, variant, served, Absolute(0.0), rationale);
        }

        if self.east >= quorum {
            claims.add_exact(LEADERS, variant, 2, "the east elects a leader, and no message tells n1");
        } else {
            claims.add_exact(LEADERS, variant, 1, "the east has no quorum, so it cannot replace n1");
        }
    }
}

fn system_of(variant: &str) -> System {
    if variant == DUAL_PRIMARY {
        schism_kv::DUAL_PRIMARY
    } else {
        schism_kv::RAFT
    }
}

fn predict_unnoticed_partition(claims: &mut Predictions, variant: &'static str) {
    let rationale = "the partition ends before any server starts to replace n1, and before any customer gives up";
    for claim in [WEST, EAST] {
        claims.add(claim, variant, (100.0, "%"), Absolute(0.0), rationale);
    }
    claims.add_exact(LEADERS, variant, 1, rationale);
}

/// Compares the receipts with the owners that the final reads find.
fn measure_sales(operations: &[Operation]) -> [Measurement; 4] {
    let sales: Vec<_> = operations
        .iter()
        .filter(|operation| response(operation) == Some(Response::Swapped))
        .collect();
    let is_resale = |sale: &Operation| {
        sales
            .iter()
            .any(|other| other.key() == sale.key() && other.end < sale.end)
    };
    let is_in_west = |sale: &Operation| sale.client < CLIENTS_PER_SITE.into();

    // A purchase writes its own ID.
    let is_kept = |sale: &Operation| {
        let reads = operations
            .iter()
            .filter(|read| read.key() == sale.key() && !read.op.is_write());
        let last_read = reads.max_by_key(|read| read.end);
        last_read.and_then(response) == Some(Response::Value(Some(sale.id.into())))
    };

    let count = |claim, is_counted: &dyn Fn(&Operation) -> bool| {
        Measurement::new(claim, sales.iter().filter(|sale| is_counted(sale)).count() as f64)
    };
    [
        count(SOLD_TWICE, &is_resale),
        count(LATER_WINS, &|sale| is_resale(sale) && is_kept(sale)),
        count(LOST_WEST, &|sale| is_in_west(sale) && !is_kept(sale)),
        count(LOST_EAST, &|sale| !is_in_west(sale) && !is_kept(sale)),
    ]
}

fn response(operation: &Operation) -> Option<Response> {
    match operation.status {
        OperationStatus::Ok { outcome, .. } => Some(outcome),
        OperationStatus::Fail | OperationStatus::Info => None,
    }
}

describe_model!(SplitBrain, "split-brain");

impl LessonModel for SplitBrain {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("quorum", majority(self.west + self.east).into()),
            ("takeover_s", TAKEOVER_MS as f64 / 1000.0),
            ("timeout_s", CLIENT_TIMEOUT_MS as f64 / 1000.0),
            ("unnoticed_s", UNNOTICED_S),
            ("taken_over_s", TAKEN_OVER_S),
            ("settled_s", SETTLED_S),
        ]
    }

    fn diagrams(&self) -> Vec<NetworkDiagram> {
        let title = format!(
            "the partition; n1 is the leader, and n{} the standby of dual-primary",
            self.west + 1
        );
        vec![NetworkDiagram::new(
            title,
            &[("west", self.west), ("east", self.east)],
            |_| None,
        )]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_dual_primary(claims);
        for variant in [RAFT, WITNESS, SITE_LOST] {
            self.predict_raft(claims, variant);
        }
    }

    fn faults(&self) -> Vec<Fault> {
        vec![partition([&["east"], &["west"]], self.partition_at_s, self.partition_s)]
    }

    fn run_for_slides(&self, setup: &VariantSetup) -> Result<Option<CompletedRun>, RunError> {
        let system = system_of(setup.variant);
        run_with_descriptions(&self.spec(setup, system)?, system).map(Some)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let system = system_of(setup.variant);
        let evidence = |run: &_| last_contact_table(run, self.partition_at_s + LOG_SNAPSHOT_S);
        run_checked(&self.spec(setup, system)?, system, evidence, |run| self.measure(run))
    }
}
