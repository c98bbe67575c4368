//! split-brain as a lesson: which clients are served on either side of a cut, and whether the two sides contradict each
//! other.
//!
//! A side is served if it has what the design requires: with consensus, a majority of all voters; with two primaries,
//! any one node. At most one side can have a majority, so at most one is served, and no answers contradict.

use super::claim::Tolerance::Within;
use super::claim::{Measurement, Predictions};
use super::consensus::{
    Offered, cut, cut_figures, forked, judged, last_until, majority, scenario, served, settled_s, silence, site, yes,
};
use super::model::{Figure, Model, Observed, Setup};
use super::world::lasting;
use schism::fault::kinds::Kill;
use schism::fault::model::{Fault, Target};
use schism::run::RunError;
use schism::run::System;
use serde::{Deserialize, Serialize};

const DUAL: &str = "dual-primary";
const RAFT: &str = "raft";
const WITNESS: &str = "raft-witness";
const SITE_LOST: &str = "raft-site-lost";

const EAST: &str = "served in time, east";
const WEST: &str = "served in time, west";
const FORKED: &str = "split-brain certified (1: yes)";

/// How long after the cut the servers' logs are read, in seconds: no node has reacted yet.
const LOOKED_S: f64 = 0.5;

/// The parameters, which are documented with their symbols in `stories/split-brain.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SplitBrain {
    east: u16,
    west: u16,
    east_beside_witness: u16,
    west_beside_witness: u16,
    witness_hears: Side,
    cut_at_s: f64,
    cut_s: f64,
}

/// A side of the cut.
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

    /// The witness's own vote is the one more.
    fn voters_with_witness(&self) -> u16 {
        self.east_beside_witness + self.west_beside_witness + 1
    }

    /// What cuts the witness off from one of the sides. Customers of the other side can ask it, since it may be
    /// elected and a leader that no customer reaches serves no request.
    fn witness_cut(&self) -> Fault {
        let silent = if self.witness_hears == Side::East { "west" } else { "east" };
        cut([&["north"], &[silent]], self.cut_at_s, self.cut_s)
    }
}

impl Model for SplitBrain {
    fn figures(&self) -> Vec<Figure> {
        cut_figures(self.cut_at_s, self.cut_s)
    }

    fn claim(&self, claims: &mut Predictions) {
        let mut say = |variant, [east, west]: [bool; 2], forks: bool, because: &str| {
            for (claim, served) in [(EAST, east), (WEST, west)] {
                let share = (100.0 * yes(served), "%");
                claims.add(claim, variant, share, Within(5.0), because);
            }
            let forks = (yes(forks), "");
            claims.add(FORKED, variant, forks, Within(0.0), because);
        };
        let has = |voters: u16, of: u16| voters >= majority(of);
        let because = "the east has the primary, and the west a standby that takes its silence for death";
        say(DUAL, [true, true], true, because);
        let voters = self.voters();
        let because = format!("{} of {voters} voters are a majority, and only that may decide", majority(voters));
        say(RAFT, [has(self.east, voters), has(self.west, voters)], false, &because);
        let voters = self.voters_with_witness();
        let heard = |side| u16::from(self.witness_hears == side);
        let east = self.east_beside_witness + heard(Side::East);
        let west = self.west_beside_witness + heard(Side::West);
        let because = format!("with the witness: {east} of {voters} in the east, {west} in the west");
        say(WITNESS, [has(east, voters), has(west, voters)], false, &because);
        let because = "what is left alive on one side of the cut must be a majority";
        say(SITE_LOST, [false, has(self.west, self.voters())], false, because);
    }

    fn faults(&self) -> Vec<Fault> {
        vec![cut([&["east"], &["west"]], self.cut_at_s, self.cut_s)]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        let mut scenario = scenario(if setup.variant == WITNESS { "split-brain-witness" } else { "split-brain" });
        scenario.faults = setup.faults.clone();
        last_until(&mut scenario, self.cut_at_s + self.cut_s);
        let clients = scenario.sites[0].clients;
        match setup.variant {
            WITNESS => {
                scenario.sites[0] = site("east", self.east_beside_witness, clients);
                scenario.sites[1] = site("west", self.west_beside_witness, clients);
                scenario.faults.push(self.witness_cut());
            }
            _ => scenario.sites = vec![site("east", self.east, clients), site("west", self.west, clients)],
        }
        if setup.variant == SITE_LOST {
            let kill = |node| Kill { target: Target(format!("n{node}")) }.into();
            scenario.faults.extend((1..=self.east).map(|node| lasting(self.cut_at_s, self.cut_s, kill(node))));
        }
        scenario.sites[1].standby = setup.variant == DUAL;
        let system = if setup.variant == DUAL { System::DUAL_PRIMARY } else { System::RAFT };
        let period_s = settled_s(&scenario, self.cut_at_s, self.cut_s);
        let evidence = |run: &_| silence(run, self.cut_at_s + LOOKED_S);
        judged(&scenario, system, setup, evidence, |run| {
            vec![
                Measurement::new(EAST, served(run, Offered { sites: &["east"], period_s, writes: None })),
                Measurement::new(WEST, served(run, Offered { sites: &["west"], period_s, writes: None })),
                Measurement::new(FORKED, yes(forked(&run.outcome))),
            ]
        })
    }
}
