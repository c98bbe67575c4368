//! The results of a script's run, with the state of the nodes as evidence.

use crate::evidence_tables::EvidenceTable;
use crate::model_trait::{LessonModel, VariantResults, VariantSetup};
use crate::predictions::Measurement;
use crate::traced_request::RunTraces;
use schism_run::cluster_state::ClusterState;
use schism_run::{CompletedRun, RunError};
use schism_trace::Trace;
use schism_trace::time::ScenarioTime;

/// Runs the script of one variant of `model`. The evidence is the state at the moment of the questions.
///
/// # Panics
/// Panics if `model` has no script.
pub(super) fn run_script(
    model: &dyn LessonModel,
    setup: &VariantSetup,
    measure: impl Fn(&CompletedRun) -> Vec<Measurement>,
) -> Result<VariantResults, RunError> {
    let script = model.raft_script(setup.variant).expect("a lesson on Raft has a script");
    let run = script.run(setup.seed)?;
    Ok(VariantResults {
        measured: measure(&run),
        evidence: vec![state_table(&run.trace, script.question_time())],
        traces: RunTraces::default(),
        trace_digest: run.outcome.digest,
        simulated_s: run.outcome.simulated_s,
    })
}

fn state_table(trace: &Trace, time: ScenarioTime) -> EvidenceTable {
    let cluster = ClusterState::at(trace, time);
    let title = format!(
        "the nodes at {:.2} s, with the term of each log entry",
        time.as_secs_f64()
    );
    let mut table = EvidenceTable::new(title, &["node", "role", "term", "vote", "commit"]);

    // One column per log index, headed "log 1", "2", "3" and so on.
    let length = cluster.nodes().iter().map(|state| state.log().len()).max().unwrap_or(0);
    for index in 1..=length {
        let column = if index == 1 { "log 1".into() } else { index.to_string() };
        table.header.push(column);
    }

    for (node, state) in cluster.iter() {
        let vote = state.voted_for().map_or("-".into(), |candidate| candidate.to_string());

        let cells = [
            node.to_string(),
            state.role_name().into(),
            state.term.to_string(),
            vote,
            state.last_commit_index.to_string(),
        ];
        let terms = state.log_terms();
        let log = (0..length).map(|index| terms.get(index).map_or(String::new(), u64::to_string));
        table.push_row(cells.into_iter().chain(log));
    }
    table
}
