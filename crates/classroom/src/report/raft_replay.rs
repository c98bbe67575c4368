//! The runs of a lesson on Raft as pages of the HTML viewer.

use crate::lessons::LessonFile;
use crate::lessons::raft_script::RaftScript;
use schism::run::{CompletedRun, RunError};
use schism::trace::time::ScenarioTime;
use schism_core::report::html::render_html_report;
use schism_viewer::command_name;
use serde::Serialize;

/// A page that shows one variant in the Raft view.
#[derive(Debug, Serialize)]
pub(crate) struct RaftReplay {
    variant: &'static str,
    description: String,
    /// The moment that the questions are about, in milliseconds.
    question_ms: u64,
    paragraph_ms: Vec<u64>,
    html: String,
}

/// The progress of a student in a lesson.
#[derive(Clone, Copy)]
pub(crate) enum LessonStage {
    Unanswered,
    Answered,
}

/// Returns a page for each variant of a lesson on Raft, and none for another lesson. Until the student has answered,
/// there is only the page of the evidence, which ends at the moment of the questions.
///
/// # Errors
/// Returns an error if a simulation cannot be run.
pub(crate) fn render_replays(file: &LessonFile, seed: u64, stage: LessonStage) -> Result<Vec<RaftReplay>, RunError> {
    let mut replays = Vec::new();
    for variant in file.model.variants() {
        let Some(script) = file.model.raft_script(variant.name) else {
            continue;
        };
        let until = match stage {
            LessonStage::Answered => script.end(),
            LessonStage::Unanswered if variant.name == file.lesson.evidence => script.question_time(),
            LessonStage::Unanswered => continue,
        };

        let run = run_until(file, &script, seed, until)?;
        replays.push(RaftReplay {
            variant: variant.name,
            description: file.model.describe_variant(variant),
            question_ms: script.question_ms,
            paragraph_ms: script.paragraph_ms,
            html: render_page(file, &[run], seed),
        });
    }
    Ok(replays)
}

/// Returns one page with the evidence of a lesson on Raft, beside the variants that run other systems under the same
/// schedule. Returns `None` for another lesson.
///
/// # Errors
/// Returns an error if a simulation cannot be run.
pub(crate) fn render_raft_report(file: &LessonFile, seed: u64) -> Result<Option<String>, RunError> {
    let Some(evidence) = file.model.raft_script(&file.lesson.evidence) else {
        return Ok(None);
    };

    let mut runs = vec![run_until(file, &evidence, seed, evidence.end())?];
    for variant in file.model.variants() {
        if let Some(script) = file.model.raft_script(variant.name)
            && script.system != evidence.system
            && script.has_same_schedule(&evidence)
        {
            runs.push(run_until(file, &script, seed, script.end())?);
        }
    }

    Ok(Some(render_page(file, &runs, seed)))
}

fn render_page(file: &LessonFile, runs: &[CompletedRun], seed: u64) -> String {
    render_html_report(
        runs,
        None,
        &format!("{} lesson {} --seed {seed} --reveal", command_name(), file.name),
    )
}

/// Runs a script, and removes the events, operations and faults after `until`.
fn run_until(file: &LessonFile, script: &RaftScript, seed: u64, until: ScenarioTime) -> Result<CompletedRun, RunError> {
    let mut run = script.run(seed)?;

    run.trace.events.retain(|event| event.time < until);
    run.history.operations.retain(|operation| operation.start < until);
    run.plan.spec.schedule.faults.retain(|fault| fault.start() < until);
    run.spec.settings.timing.duration_ms = until.as_millis();

    run.spec.settings.title = file.title.clone();
    run.outcome.scenario = file.name.clone();
    Ok(run)
}
