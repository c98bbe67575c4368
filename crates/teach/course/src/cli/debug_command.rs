//! `course debug`: runs one seed of a trial, minimizes its failure and writes the report.

use super::course_dir::CourseDirArg;
use super::feedback::{Feedback, format_debug_command};
use super::grader_process::{Grader, GraderArgs, TrialSpec};
use super::report_files::write_report;
use super::student_submission::{Submission, find_single_submission};
use crate::course::diagnosis::FailureReason;
use crate::course::minimizer::{MinimizedFailure, Reduction, RunSize};
use crate::course::{Course, CourseStep, LoadedTrial, SeedSet};
use clap::Args;
use indicatif::ProgressBar;
use schism_checks::format_seconds;
use schism_commands::report::Report;
use schism_commands::warn::warn;
use schism_commands::{CliError, CommandStatus, MAX_SECONDS, Terminal};
use schism_report::terminal_style::pluralize;
use schism_report::text::TextBuilder;
use schism_trace::rng::seed_range::parse_seed;
use serde::Serialize;
use std::path::PathBuf;
use std::slice::from_ref;
use std::time::Duration;

/// The number of runs between two lines of progress, if no progress bar can be shown.
const PROGRESS_RUNS: u64 = 20;

/// Arguments of `course debug`.
#[derive(Args)]
pub(crate) struct DebugArgs {
    /// Directory of the submission.
    dir: PathBuf,
    #[command(flatten)]
    course_dir: CourseDirArg,
    /// Name of the step.
    #[arg(long, value_name = "NAME")]
    step: String,
    /// Name of the trial.
    #[arg(long, value_name = "NAME")]
    trial: String,
    /// Seed to run.
    #[arg(long, value_parser = parse_seed)]
    seed: u64,
    /// Budget for minimizing, in simulated seconds. With 0, the seed runs only once.
    #[arg(long, value_name = "SECONDS", default_value_t = 400)]
    #[arg(value_parser = clap::value_parser!(u64).range(..=MAX_SECONDS))]
    budget: u64,
    #[command(flatten)]
    grader: GraderArgs,
}

/// The result of `course debug`. If the seed passes, it is empty.
#[derive(Default, Serialize)]
struct DebugReport {
    #[serde(flatten)]
    feedback: Feedback,
    #[serde(skip_serializing_if = "Option::is_none")]
    minimized: Option<Reduction>,
}

impl DebugArgs {
    /// Runs the seed as `course grade` does, in the same sandbox, and prints the minimized failure.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let course = self.course_dir.read()?;
        // One step and one trial are named, so exactly one of each is loaded.
        let loaded_step = self
            .course_dir
            .load_steps(&course, from_ref(&self.step), from_ref(&self.trial))?
            .remove(0);
        let loaded_trial = &loaded_step.trials[0];
        let step = loaded_step.step;
        let trial = loaded_trial.trial;
        let submission = find_single_submission(&self.dir)?;

        let failure = self.minimize(&course, &submission, step, loaded_trial, terminal)?;
        let Some(MinimizedFailure { failed, reduction }) = failure else {
            terminal.print_report(&DebugReport::default());
            return Ok(CommandStatus::Expected);
        };

        // The held-out seeds depend on a salt that is not known here, so any seed that is not for practice may be one.
        let is_practice = trial.practice_seeds().is_ok_and(|seeds| seeds.contains(&self.seed));
        let set = if is_practice {
            SeedSet::Practice
        } else {
            SeedSet::HeldOut
        };
        let name = format!("{}-{}-{}", step.name, trial.name, self.seed);
        let report = write_report(&failed, &name, set, &submission, &[]);

        let feedback = Feedback {
            report,
            ..Feedback::new(&failed, &course, step, trial)
        };
        terminal.print_report(&DebugReport {
            feedback,
            minimized: reduction,
        });

        Ok(match failed.diagnosis.reason {
            FailureReason::Inconclusive(_) => CommandStatus::Inconclusive,
            _ => CommandStatus::Violation,
        })
    }

    /// Starts a grader, and has it run and minimize the seed. Returns `None` if the seed passes.
    fn minimize(
        &self,
        course: &Course,
        submission: &Submission,
        step: &CourseStep,
        loaded: &LoadedTrial,
        terminal: &Terminal,
    ) -> Result<Option<MinimizedFailure>, CliError> {
        let system = submission
            .system_for(course, step)
            .map_err(|problem| CliError::input(format!("{}: {problem}", self.dir.display())))?;
        let mut secret_paths = vec![self.dir.as_path()];
        secret_paths.extend(self.course_dir.existing_path());
        let setup = self.grader.prepare(&secret_paths)?;
        let mut grader = Grader::start(&setup.with_submission(submission))?;
        grader.check_starts(system)?;

        let command = format_debug_command(&self.course_dir, &self.grader, submission, step, loaded.trial);
        let spec = TrialSpec::new(system, step, loaded, Some(command));
        let bar = terminal.progress_bar(None, "runs");
        let result = grader.minimize(spec, self.seed, self.budget * 1000, || count_run(&bar));
        bar.finish_and_clear();
        Ok(result?)
    }
}

fn count_run(bar: &ProgressBar) {
    bar.inc(1);
    match bar.position() {
        // Only minimizing needs more than one run.
        2 => bar.suspend(|| warn("The seed fails. Minimizing the run; --budget 0 skips this.")),
        runs if bar.is_hidden() && runs % PROGRESS_RUNS == 0 => warn(&format!("{runs} runs")),
        _ => {}
    }
}

impl Report for DebugReport {
    const KIND: &'static str = "debug";

    fn write_text(&self, text: &mut TextBuilder) {
        if self.feedback.reason.is_none() {
            text.line("The seed passes.");
            return;
        }

        if let Some(reduction) = &self.minimized {
            text.line(format!("Original:  {}", format_size(&reduction.before)));
            text.line(format!("Minimized: {}", format_size(&reduction.after)));
            for fault in &reduction.faults {
                text.prefixed_paragraph(None, "  ", fault, 4);
            }
            if !reduction.finished {
                text.line("A larger --budget may give a smaller run.");
            }
            text.line("");
        }

        let feedback = self.feedback.to_terminal_text(text.style, 0);
        text.line(feedback.trim_end());
    }
}

fn format_size(size: &RunSize) -> String {
    format!(
        "{}, {}, {} in {}",
        pluralize(size.faults as u64, "fault"),
        pluralize(size.message_faults as u64, "message fault"),
        pluralize(size.operations as u64, "operation"),
        format_seconds(Duration::from_millis(size.duration_ms))
    )
}
