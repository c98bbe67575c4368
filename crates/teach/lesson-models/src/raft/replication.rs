//! The `raft-replication` lesson: a leader commits an entry once a majority stores it, and the followers learn of the
//! commit later (Raft paper, section 5.3).

use super::script_results::run_script;
use crate::model_description::describe_model;
use crate::model_trait::{LessonModel, VariantResults, VariantSetup};
use crate::predictions::{Measurement, Predictions};
use crate::raft_script::{LOCAL_MS, RaftScript, START_MS};
use crate::replication_helpers::majority;
use schism_run::RunError;
use schism_run::cluster_state::ClusterState;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, Trace};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const PARTITIONED: &str = "partitioned";
const MAJORITY: &str = "majority";

const LEADER_COMMIT: &str = "n1's commit index, partitioned";
const FOLLOWER_COMMIT: &str = "n2's commit when n1 commits";
const COPIES: &str = "copies of entry 3 at the end";

const NODES: u16 = 5;
/// The index of the write in question. It follows the no-op and one committed write.
const INDEX: u64 = 3;
const WRITE_MS: u64 = 1600;
const HEALED_MS: u64 = 3500;
const END_MS: u64 = 5800;

/// The lesson's parameters, documented in `lessons/raft-replication.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftReplication {
    reachable_followers: u16,
}

impl RaftReplication {
    /// Returns the number of nodes on the leader's side of the partition.
    fn leader_side(&self, variant: &str) -> u16 {
        if variant == MAJORITY {
            majority(NODES)
        } else {
            1 + self.reachable_followers
        }
    }
}

/// Returns the commit index of `n2` at the moment at which the first node commits the write.
fn follower_commit_index(trace: &Trace) -> Option<u64> {
    let mut events = trace.events.iter();
    let commit = events.find(|event| matches!(event.kind, EventKind::Commit { upto } if upto.index == INDEX))?;
    let committed_at = commit.time.round_up(Duration::from_millis(1));
    Some(ClusterState::at(trace, committed_at).nodes()[1].last_commit_index)
}

describe_model!(RaftReplication, "raft-replication");

impl LessonModel for RaftReplication {
    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [PARTITIONED, MAJORITY] {
            let commit_index = if self.leader_side(variant) >= majority(NODES) {
                INDEX
            } else {
                INDEX - 1
            };

            claims.add_exact(
                LEADER_COMMIT,
                variant,
                commit_index,
                "an entry is committed once three nodes store it",
            );
            claims.add_exact(
                FOLLOWER_COMMIT,
                variant,
                INDEX - 1,
                "followers learn of a commit from a later message",
            );
            claims.add_exact(
                COPIES,
                variant,
                NODES.into(),
                "the leader retries until every follower has the entry",
            );
        }
    }

    fn raft_script(&self, variant: &str) -> Option<RaftScript> {
        let mut script = RaftScript::new(&[("cluster", NODES)]);
        script.client_timeout_ms = 4000;

        script.time_out(START_MS, 1);
        script.write(400, 1);
        script.partition(1500, HEALED_MS, 1..=self.leader_side(variant));
        script.write(WRITE_MS, 1);

        // The write has reached the leader, but no follower.
        script.question_ms = WRITE_MS + LOCAL_MS + LOCAL_MS / 2;
        script.end_ms = END_MS;
        Some(script)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        run_script(self, setup, |run| {
            let when_healed = ClusterState::at(&run.trace, ScenarioTime::from_millis(HEALED_MS));
            let at_end = ClusterState::at(&run.trace, ScenarioTime::from_millis(END_MS));
            let copies = at_end
                .nodes()
                .iter()
                .filter(|state| state.log_terms().len() as u64 >= INDEX);

            vec![
                Measurement::new(LEADER_COMMIT, when_healed.nodes()[0].last_commit_index as f64),
                Measurement::new(
                    FOLLOWER_COMMIT,
                    follower_commit_index(&run.trace).map_or(f64::NAN, |index| index as f64),
                ),
                Measurement::new(COPIES, copies.count() as f64),
            ]
        })
    }
}
