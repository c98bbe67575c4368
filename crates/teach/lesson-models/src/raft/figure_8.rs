//! The `raft-figure-8` lesson: an entry of an earlier term can be overwritten although a majority stores it (Raft paper,
//! section 5.4.2).

use super::election_results::leader_of;
use super::script_results::run_script;
use crate::model_description::describe_model;
use crate::model_trait::{LessonModel, VariantResults, VariantSetup};
use crate::predictions::{Measurement, Predictions};
use crate::raft_script::{ELECTED_MS, LOCAL_MS, RaftScript, START_MS};
use crate::replication_helpers::{indicator, majority};
use schism_designs::RAFT_PAPER_FIGURE_8;
use schism_run::RunError;
use schism_run::cluster_state::ClusterState;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};

const COUNTING: &str = "counting";
const CORRECT: &str = "correct";
const CURRENT_TERM: &str = "current-term";

const COMMIT_INDEX: &str = "n1's commit index in term 4";
const N5_ELECTED: &str = "n5 wins term 5 (1: yes)";
const LOST: &str = "acknowledged writes lost";

const NODES: u16 = 5;
const N1: u16 = 1;
const N2: u16 = 2;
const N3: u16 = 3;
const N5: u16 = 5;
/// The time at which `n1` starts the election of term 4.
const TERM_4_MS: u64 = 3500;
/// The time at which `n1` crashes. The client has given up by then, so it does not repeat its write at another node.
const CRASH_MS: u64 = 4300;

/// The lesson's parameters, documented in `lessons/raft-figure-8.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftFigure8 {
    current_term_copies: u16,
}

impl RaftFigure8 {
    /// Returns the number of nodes that store the entry of term 4 when `n1` crashes.
    fn copies(&self, variant: &str) -> u16 {
        if variant == CURRENT_TERM {
            self.current_term_copies
        } else {
            2
        }
    }

    fn is_term_4_committed(&self, variant: &str) -> bool {
        self.copies(variant) >= majority(NODES)
    }

    /// Predicts the commit index of `n1` in term 4.
    fn predict_commit_index(&self, variant: &'static str, claims: &mut Predictions) {
        let mut predict =
            |commit_index, rationale: &str| claims.add_exact(COMMIT_INDEX, variant, commit_index, rationale);
        if self.is_term_4_committed(variant) {
            predict(
                3,
                "an entry of the current term is on a majority, which commits the earlier ones too",
            );
        } else if variant == COUNTING {
            predict(2, "entry 2 is on a majority, and the leader does not check its term");
        } else {
            predict(1, "entry 2 is on a majority, but it is not from the current term");
        }
    }
}

describe_model!(RaftFigure8, "raft-figure-8");

impl LessonModel for RaftFigure8 {
    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [COUNTING, CORRECT, CURRENT_TERM] {
            self.predict_commit_index(variant, claims);

            let is_n5_elected = !self.is_term_4_committed(variant);
            claims.add_exact(
                N5_ELECTED,
                variant,
                is_n5_elected.into(),
                "only nodes with the entry of term 4 refuse n5",
            );

            let commits_by_counting_copies = variant == COUNTING;
            let lost_writes = if commits_by_counting_copies { 1 } else { 0 };
            claims.add_exact(
                LOST,
                variant,
                lost_writes,
                "n5 overwrites entry 2 if it wins, even if n1 acknowledged it",
            );
        }
    }

    /// Reproduces panels (a) to (e) of figure 8 in the Raft paper. Times are in milliseconds. A crash or partition has
    /// a start and an end, and a partition separates the listed nodes from the others.
    fn raft_script(&self, variant: &str) -> Option<RaftScript> {
        let mut script = RaftScript::new(&[("cluster", NODES)]);
        if variant == COUNTING {
            script.system = RAFT_PAPER_FIGURE_8;
        }

        // The election of term 1 fails, so that the terms of the disputed entries are those of the paper.
        script.partition(0, 300, [N1]);
        script.time_out(START_MS, N1);
        script.time_out(500, N1);

        // (a) The write reaches only n2.
        script.partition(1800, 2500, [N1, N2]);
        script.write(1900, N1);
        // The client keeps waiting until shortly before n1 crashes.
        script.client_timeout_ms = CRASH_MS - 2000;

        // (b) n5 wins term 3, and its entry reaches no other node.
        script.time_out(2500, N5);
        script.partition(2500 + ELECTED_MS, 2800, [N5]);
        script.crash(2800, 3200, N5);

        // (c) n1 wins term 4. n3 rejects the first AppendEntries, and accepts the write one round trip later.
        script.time_out(TERM_4_MS, N1);
        let reply_in_flight_ms = TERM_4_MS + ELECTED_MS + 3 * LOCAL_MS;
        let entry_3_in_flight_ms = reply_in_flight_ms + LOCAL_MS;

        // The write (entry 2) reaches at least n3. The entry of term 4 (entry 3) reaches as far as the variant says.
        let last_with_entry_3 = self.copies(variant);
        let last_with_entry_2 = last_with_entry_3.max(N3);
        script.partition(TERM_4_MS + ELECTED_MS, entry_3_in_flight_ms, N1..=last_with_entry_2);
        script.partition(entry_3_in_flight_ms, CRASH_MS, N1..=last_with_entry_3);

        // (d) n1 crashes and n5 wins, or (e) n5 loses because entry 3 is committed, and n2 takes over.
        script.crash(CRASH_MS, 6200, N1);
        script.time_out(4800, N5);
        if self.is_term_4_committed(variant) {
            script.time_out(5500, N2);
        }
        script.read(7200, N5);

        script.question_ms = reply_in_flight_ms;
        script.end_ms = 8200;
        Some(script)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        run_script(self, setup, |run| {
            let at_crash = ClusterState::at(&run.trace, ScenarioTime::from_millis(CRASH_MS));
            let n1 = at_crash.node(HostId(1));
            vec![
                Measurement::new(COMMIT_INDEX, n1.last_commit_index as f64),
                Measurement::new(N5_ELECTED, indicator(leader_of(&run.trace, 5) == Some(HostId(5)))),
                Measurement::new(LOST, run.outcome.lost_acked_writes as f64),
            ]
        })
    }
}
