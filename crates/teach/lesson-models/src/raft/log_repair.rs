//! The `raft-log-repair` lesson: seven terms produce the logs of the Raft paper's figure 7, and the leader of term 8
//! makes them match its own (sections 5.3 and 5.4.1).

use super::election_results::count_votes;
use super::script_results::run_script;
use crate::model_description::describe_model;
use crate::model_trait::{LessonModel, VariantResults, VariantSetup};
use crate::predictions::{Measurement, Predictions};
use crate::raft_script::{ELECTED_MS, RaftScript, START_MS};
use crate::replication_helpers::{indicator, majority};
use schism_run::RunError;
use schism_run::cluster_state::{ClusterState, NodeState};
use serde::{Deserialize, Serialize};

const VARIANT: &str = "term-8";

const IS_FIGURE_7: &str = "logs are as in figure 7 (1: yes)";
const VOTES: &str = "votes for the candidate";
/// The claims about deleted entries, with the node that each is about.
const DELETED: [(&str, usize); 2] = [("entries that n5 deletes", 5), ("entries that n7 deletes", 7)];

const NODES: u16 = 7;
/// The terms of the entries in figure 7: the leader's log, followed by logs (a) to (f).
const FIGURE_7: [&[u64]; NODES as usize] = [
    &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6],
    &[1, 1, 1, 4, 4, 5, 5, 6, 6],
    &[1, 1, 1, 4],
    &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    &[1, 1, 1, 4, 4, 4, 4],
    &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
];

/// A part of a term in which the network does not change.
struct Phase {
    /// The nodes that are connected to the leader.
    connected: &'static [u16],
    /// The number of writes that the leader receives.
    writes: u64,
}

/// A term. Its leader appends a no-op in the first phase, and crashes after the last.
struct Term {
    leader: u16,
    phases: &'static [Phase],
}

/// Terms 1 to 7.
const TERMS: [Term; 7] = [
    Term {
        leader: 1,
        phases: &[Phase {
            connected: &[1, 2, 3, 4, 5, 6, 7],
            writes: 2,
        }],
    },
    Term {
        leader: 7,
        phases: &[Phase {
            connected: &[7],
            writes: 2,
        }],
    },
    Term {
        leader: 7,
        phases: &[Phase {
            connected: &[7],
            writes: 4,
        }],
    },
    Term {
        leader: 6,
        phases: &[
            Phase {
                connected: &[1, 2, 3, 4, 5, 6],
                writes: 0,
            },
            Phase {
                connected: &[1, 2, 4, 5, 6],
                writes: 1,
            },
            Phase {
                connected: &[6],
                writes: 2,
            },
        ],
    },
    Term {
        leader: 1,
        phases: &[Phase {
            connected: &[1, 2, 4, 5],
            writes: 1,
        }],
    },
    Term {
        leader: 4,
        phases: &[
            Phase {
                connected: &[1, 2, 4, 5],
                writes: 1,
            },
            Phase {
                connected: &[1, 4, 5],
                writes: 1,
            },
            Phase {
                connected: &[4],
                writes: 1,
            },
        ],
    },
    Term {
        leader: 5,
        phases: &[Phase {
            connected: &[5],
            writes: 1,
        }],
    },
];

/// The time between two writes, and for which a crashed leader is down.
const STEP_MS: u64 = 100;

/// The lesson's parameters, documented in `lessons/raft-log-repair.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftLogRepair {
    candidate: u16,
}

impl RaftLogRepair {
    /// Plays terms 1 to 7, and then lets the candidate start the election of term 8.
    fn script(&self) -> RaftScript {
        let mut script = RaftScript::new(&[("cluster", NODES)]);
        let mut now_ms = 0;

        // Each leader is elected, receives writes while it reaches only the `connected` nodes, and crashes briefly.
        for Term { leader, phases } in TERMS {
            script.time_out(now_ms.max(START_MS), leader);
            now_ms += ELECTED_MS;

            for &Phase { connected, writes } in phases {
                for write in 0..writes {
                    script.write(now_ms + write * STEP_MS, leader);
                }
                // The clients give up within the phase, so they do not retry at the next leader.
                let until_ms = now_ms + writes * STEP_MS + script.client_timeout_ms;
                script.partition(now_ms, until_ms, connected.iter().copied());
                now_ms = until_ms;
            }

            script.crash(now_ms, now_ms + STEP_MS, leader);
            now_ms += 2 * STEP_MS;
        }

        script.time_out(now_ms, self.candidate);
        for node in 1..=NODES {
            script.read(now_ms + 1500, node);
        }

        script.question_ms = now_ms + 10;
        script.end_ms = now_ms + 2500;
        script
    }
}

/// Returns the number of entries of `log` from the first one that `other` does not have.
fn divergent_entries(log: &[u64], other: &[u64]) -> u64 {
    let common_prefix = log.iter().zip(other).take_while(|(ours, theirs)| ours == theirs);
    (log.len() - common_prefix.count()) as u64
}

describe_model!(RaftLogRepair, "raft-log-repair");

impl LessonModel for RaftLogRepair {
    fn add_predictions(&self, claims: &mut Predictions) {
        let log_of = |node_number: usize| FIGURE_7[node_number - 1];
        let candidate = log_of(self.candidate.into());

        // Logs are compared by their last term, and then by their length (Raft paper, section 5.4.1).
        let votes = FIGURE_7
            .iter()
            .filter(|log| (log.last(), log.len()) <= (candidate.last(), candidate.len()))
            .count();

        claims.add_exact(
            IS_FIGURE_7,
            VARIANT,
            u64::from(true),
            "a node has the entries that leaders sent while they could reach it",
        );
        claims.add_exact(
            VOTES,
            VARIANT,
            votes as u64,
            "a node refuses a candidate whose log is less up to date than its own",
        );

        let is_elected = votes >= majority(NODES).into();
        let rationale = if is_elected {
            "a leader replaces everything after the last entry that matches"
        } else {
            "the candidate loses, and no log changes without a leader"
        };

        for (claim, node) in DELETED {
            let deleted = if is_elected {
                divergent_entries(log_of(node), candidate)
            } else {
                0
            };
            claims.add_exact(claim, VARIANT, deleted, rationale);
        }
    }

    fn raft_script(&self, _variant: &str) -> Option<RaftScript> {
        Some(self.script())
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let script = self.script();
        run_script(self, setup, |run| {
            let before = ClusterState::at(&run.trace, script.question_time());
            let after = ClusterState::at(&run.trace, script.end());

            let is_figure_7 = before.nodes().iter().map(NodeState::log_terms).eq(FIGURE_7);
            let mut measured = vec![
                Measurement::new(IS_FIGURE_7, indicator(is_figure_7)),
                Measurement::new(VOTES, count_votes(&run.trace, 8, self.candidate)),
            ];
            for (claim, node) in DELETED {
                let deleted = divergent_entries(
                    &before.nodes()[node - 1].log_terms(),
                    &after.nodes()[node - 1].log_terms(),
                );
                measured.push(Measurement::new(claim, deleted as f64));
            }
            measured
        })
    }
}
