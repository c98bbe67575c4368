//! The `raft-election` lesson: two candidates split the vote, unless one starts early enough (Raft paper, section 5.2).

use super::election_results::{count_votes, leader_of};
use super::script_results::run_script;
use crate::model_description::describe_model;
use crate::model_trait::{LessonModel, VariantResults, VariantSetup};
use crate::predictions::{Measurement, Predictions};
use crate::raft_script::{LOCAL_MS, REMOTE_MS, RaftScript, START_MS};
use schism_run::RunError;
use serde::{Deserialize, Serialize};

const SIMULTANEOUS: &str = "simultaneous";
const STAGGERED: &str = "staggered";

const VOTES: &str = "votes for n2 in term 2";
const LEADER: &str = "leader of term 2 (0: none)";
const NEXT_TERM: &str = "term of the next leader";

/// The time at which the timer of `n2` expires.
const TIMEOUT_MS: u64 = 2500;
const END_MS: u64 = 5500;

/// The lesson's parameters, documented in `lessons/raft-election.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftElection {
    gap_ms: u64,
}

impl RaftElection {
    /// Returns the time between the timeouts of `n2` and `n5`.
    fn gap_ms(&self, variant: &str) -> u64 {
        if variant == STAGGERED { self.gap_ms } else { 0 }
    }

    /// Returns whether `n4` hears from `n5`, which is at its site, before it hears from `n2`.
    fn is_split(&self, variant: &str) -> bool {
        self.gap_ms(variant) + LOCAL_MS < REMOTE_MS
    }
}

describe_model!(RaftElection, "raft-election");

impl LessonModel for RaftElection {
    fn add_predictions(&self, claims: &mut Predictions) {
        const NO_LEADER: u64 = 0;
        const N2: u64 = 2;

        for variant in [SIMULTANEOUS, STAGGERED] {
            let is_split = self.is_split(variant);
            // Either n2 wins term 2 with three votes, or the vote is split and that term has no leader.
            let votes = if is_split { 2 } else { 3 };
            let leader = if is_split { NO_LEADER } else { N2 };
            let next_leader_term = if is_split { 3 } else { 2 };

            claims.add_exact(
                VOTES,
                variant,
                votes,
                "each node votes for the first candidate that it hears from",
            );
            claims.add_exact(LEADER, variant, leader, "a candidate needs three of the five votes");
            claims.add_exact(
                NEXT_TERM,
                variant,
                next_leader_term,
                "another term is needed only if the vote is split",
            );
        }
    }

    fn raft_script(&self, variant: &str) -> Option<RaftScript> {
        let mut script = RaftScript::new(&[("west", 3), ("east", 2)]);
        script.client_timeout_ms = 10 * REMOTE_MS;

        script.time_out(START_MS, 1);
        script.write(400, 1);
        script.write(600, 1);
        script.crash(2000, END_MS, 1);

        script.time_out(TIMEOUT_MS, 2);
        script.time_out(TIMEOUT_MS + self.gap_ms(variant), 5);
        if self.is_split(variant) {
            script.time_out(4000, 4);
        }

        script.question_ms = TIMEOUT_MS + LOCAL_MS / 5;
        script.end_ms = END_MS;
        Some(script)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        run_script(self, setup, |run| {
            let next_term = (2..=3).find(|term| leader_of(&run.trace, *term).is_some());
            vec![
                Measurement::new(VOTES, count_votes(&run.trace, 2, 2)),
                Measurement::new(LEADER, leader_of(&run.trace, 2).map_or(0.0, |leader| leader.0.into())),
                Measurement::new(NEXT_TERM, next_term.map_or(f64::NAN, |term| term as f64)),
            ]
        })
    }
}
