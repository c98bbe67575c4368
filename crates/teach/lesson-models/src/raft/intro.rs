//! The `raft-intro` lesson: three nodes elect a leader and commit a write, and then the leader crashes.

use super::election_results::leader_of;
use super::script_results::run_script;
use crate::model_description::describe_model;
use crate::model_trait::{LessonModel, VariantResults, VariantSetup};
use crate::predictions::{Measurement, Predictions};
use crate::raft_script::{LOCAL_MS, RaftScript};
use crate::replication_helpers::{indicator, majority};
use schism_run::RunError;
use schism_run::cluster_state::ClusterState;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};

const LEADER_DOWN: &str = "leader-down";
const MORE_DOWN: &str = "more-down";

const IS_ELECTED: &str = "n2 becomes leader (1: yes)";
const HAS_WRITE: &str = "n2 keeps the write (1: yes)";

const NODES: u16 = 3;
const N1: u16 = 1;
const N2: u16 = 2;
const N3: u16 = 3;
const WRITE_MS: u64 = 7500;
const CRASH_MS: u64 = 8500;
const END_MS: u64 = 13_000;

/// The lesson's parameters, documented in `lessons/raft-intro.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftIntro {
    crashed_nodes: u16,
}

impl RaftIntro {
    fn crashed_nodes(&self, variant: &str) -> u16 {
        if variant == MORE_DOWN { self.crashed_nodes } else { 1 }
    }
}

describe_model!(RaftIntro, "raft-intro");

impl LessonModel for RaftIntro {
    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [LEADER_DOWN, MORE_DOWN] {
            let has_majority = NODES - self.crashed_nodes(variant) >= majority(NODES);
            claims.add_exact(
                IS_ELECTED,
                variant,
                has_majority.into(),
                "a candidate needs two of the three votes",
            );
            claims.add_exact(HAS_WRITE, variant, 1, "no node deletes a committed entry");
        }
    }

    /// n1 becomes leader, stores a write and crashes, perhaps together with n3. Then n2 starts an election.
    fn raft_script(&self, variant: &str) -> Option<RaftScript> {
        let mut script = RaftScript::new(&[("cluster", NODES)]);
        script.write(WRITE_MS, N1);
        for node in [N1, N3].into_iter().take(self.crashed_nodes(variant).into()) {
            script.crash(CRASH_MS, END_MS, node);
        }
        script.time_out(10_000, N2);
        script.write(11_000, N2);

        script.question_ms = CRASH_MS + LOCAL_MS;
        script.end_ms = END_MS;
        Some(script)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        run_script(self, setup, |run| {
            let at_end = ClusterState::at(&run.trace, ScenarioTime::from_millis(END_MS));
            let n2 = &at_end.nodes()[1];
            // The no-op and the write are both from term 1.
            let has_write = n2.log_terms().starts_with(&[1, 1]);
            vec![
                Measurement::new(IS_ELECTED, indicator(leader_of(&run.trace, 2).is_some())),
                Measurement::new(HAS_WRITE, indicator(has_write)),
            ]
        })
    }
}
