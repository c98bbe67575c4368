//! consistency-or-availability: every design of the ladder under one cut. What a design requires before it answers a
//! read, and before it acknowledges a write, determines which clients are served, and whether the answers of the two
//! sides can contradict each other.
//!
//! A client waits for the answer to its operation before it sends the next. A client that both reads and writes would
//! be stuck in a write that cannot be acknowledged, and its reads would seem to be refused; so half of the clients of
//! each site read and the others write.

use super::claim::Tolerance::Within;
use super::claim::{Measurement, Predictions};
use super::consensus::{
    Offered, cut, cut_figures, judged, last_until, majority, scenario, seen, served, settled_s, site, yes,
};
use super::model::{Described, Figure, Model, Observed, Setup};
use schism::fault::model::Fault;
use schism::kv::Op;
use schism::run::RunError;
use schism::run::System;
use schism::scenario::Scenario;
use serde::{Deserialize, Serialize};

const READS: [&str; 2] = ["reads served in time, east", "reads served in time, west"];
const WRITES: [&str; 2] = ["writes served in time, east", "writes served in time, west"];
const LINEARIZABLE: &str = "linearizable (1: yes)";

/// Clients of each site that read, and as many that write.
const EACH: u16 = 3;

/// What a design requires before it answers.
#[derive(Clone, Copy, PartialEq)]
enum Asks {
    /// Any node.
    One,
    /// The primary, which is in the east; no other node takes over from it.
    Primary,
    /// Every node.
    All,
    /// A majority of all nodes.
    Majority,
}

/// Each design with what it requires for a read and for a write.
const DESIGNS: [(System, Asks, Asks); 6] = [
    (System::DUAL_PRIMARY, Asks::One, Asks::One),
    (System::PRIMARY_BACKUP_ASYNC, Asks::One, Asks::One),
    (System::PRIMARY_BACKUP_SYNC, Asks::Primary, Asks::All),
    (System::LEASE, Asks::Majority, Asks::Majority),
    (System::QUORUM, Asks::Majority, Asks::Majority),
    (System::RAFT, Asks::Majority, Asks::Majority),
];

/// The parameters, which are documented with their symbols in `stories/consistency-or-availability.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsistencyOrAvailability {
    east: u16,
    west: u16,
    cut_at_s: f64,
    cut_s: f64,
}

impl ConsistencyOrAvailability {
    /// Which sides, east and west, have what is required.
    fn served(&self, asks: Asks) -> [bool; 2] {
        let all = self.east + self.west;
        match asks {
            Asks::One => [true, true],
            Asks::Primary => [true, false],
            Asks::All => [self.east, self.west].map(|side| side == all),
            Asks::Majority => [self.east, self.west].map(|side| side >= majority(all)),
        }
    }

    /// The scenario of the cut, with clients that either read or write.
    fn scenario(&self, system: System, setup: &Setup) -> Scenario {
        let mut scenario = scenario("split-brain");
        scenario.sites = vec![site("east", self.east, 2 * EACH), site("west", self.west, 2 * EACH)];
        scenario.faults = setup.faults.clone();
        last_until(&mut scenario, self.cut_at_s + self.cut_s);
        scenario.workload.cas = 0;
        let mut scenario = scenario.materialised(system.name(), setup.seed);
        for scripted in scenario.explicit.iter_mut().flat_map(|explicit| &mut explicit.script) {
            let key = scripted.op.key();
            let reads = scripted.client % 2 == 0;
            // As everywhere, the value that a write brings is its id.
            scripted.op = if reads { Op::Get { key } } else { Op::Put { key, value: u64::from(scripted.id) } };
        }
        scenario
    }
}

impl Model for ConsistencyOrAvailability {
    fn figures(&self) -> Vec<Figure> {
        [cut_figures(self.cut_at_s, self.cut_s), vec![("each", EACH.into())]].concat()
    }

    fn claim(&self, claims: &mut Predictions) {
        for ((_, reads, writes), variant) in DESIGNS.iter().zip(self.variants()) {
            for (names, asks) in [(READS, *reads), (WRITES, *writes)] {
                let because = match asks {
                    Asks::One => "either side has a node, and both answer",
                    Asks::Primary => "the primary is in the east, answers by itself, and nobody takes over from it",
                    Asks::All => "neither side has every node",
                    Asks::Majority => "at most one side has a majority",
                };
                for (claim, served) in names.into_iter().zip(self.served(asks)) {
                    let (share, within) = ((100.0 * yes(served), "%"), Within(5.0));
                    claims.add(claim, variant.name, share, within, because);
                }
            }
            // If only one side writes, the other cannot contradict it.
            let contradicts = self.served(*writes) == [true, true];
            let because = if contradicts { "both sides write" } else { "at most one side writes" };
            let linearizable = (yes(!contradicts), "");
            claims.add(LINEARIZABLE, variant.name, linearizable, Within(0.0), because);
        }
    }

    fn faults(&self) -> Vec<Fault> {
        vec![cut([&["east"], &["west"]], self.cut_at_s, self.cut_s)]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        let at = self.variants().iter().position(|variant| variant.name == setup.variant).unwrap_or_default();
        let (system, ..) = DESIGNS[at];
        let scenario = self.scenario(system, setup);
        let period_s = settled_s(&scenario, self.cut_at_s, self.cut_s);
        judged(&scenario, system, setup, seen, |run| {
            let share = |site: &str, writes| served(run, Offered { sites: &[site], period_s, writes: Some(writes) });
            let mut measured = Vec::new();
            for (side, site) in ["east", "west"].into_iter().enumerate() {
                measured.push(Measurement::new(READS[side], share(site, false)));
                measured.push(Measurement::new(WRITES[side], share(site, true)));
            }
            measured.push(Measurement::new(LINEARIZABLE, run.outcome.linearizable.map_or(f64::NAN, yes)));
            measured
        })
    }
}
