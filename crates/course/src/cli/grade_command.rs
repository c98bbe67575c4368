//! `course grade`: runs the trials on each submission.

use super::course_dir::{COURSE_FILE, CourseDirArg};
use super::feedback::{Feedback, format_debug_command};
use super::grade_report::{GradeOutputArgs, Gradebook, GradebookSettings};
use super::grade_row::GradeRow;
use super::grader_process::{Grader, GraderArgs, GraderFailure, GraderSetup, TrialSpec};
use super::grading_salt::load_salt;
use super::report_files::write_report;
use super::student_submission::{Submission, find_single_submission, find_submissions};
use crate::course::trial_runner::{FailedRun, SeedSetResult};
use crate::course::{Course, CourseStep, LoadedStep, SeedSet, Trial};
use clap::Args;
use schism::run::System;
use schism_commands::{CliError, CommandStatus, Terminal};
use std::path::PathBuf;

/// Arguments of `course grade`.
#[derive(Args)]
pub(crate) struct GradeArgs {
    /// Directory of one submission (with a `nodes.toml`), or a directory with one such subdirectory per student.
    dir: PathBuf,
    #[command(flatten)]
    course_dir: CourseDirArg,
    /// Grade only this step (may be repeated).
    #[arg(long, value_name = "NAME")]
    step: Vec<String>,
    /// Grade only this trial (may be repeated).
    #[arg(long, value_name = "NAME")]
    trial: Vec<String>,
    /// Skip the remaining trials of a step after one has failed.
    #[arg(long)]
    until_failure: bool,
    /// Read the salt for the held-out seeds from the first line of FILE, or of standard input (`-`). The salt can also
    /// be set with SCHISM_COURSE_SALT. Without a salt, only the practice seeds are run.
    #[arg(long, value_name = "FILE")]
    salt_file: Option<PathBuf>,
    /// Show the seed and details of held-out failures (for teachers only).
    #[arg(long)]
    reveal: bool,
    #[command(flatten)]
    grader: GraderArgs,
    #[command(flatten)]
    outputs: GradeOutputArgs,
}

impl GradeArgs {
    /// Grades the submissions, and prints each row as soon as it is known.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        // Hide the salt file from the sandbox only if it is a regular file, because a pipe has no path to hide. Resolve
        // the path before reading the salt, because a path such as `/dev/fd/3` is valid only while the descriptor is
        // open.
        let salt_file = self
            .salt_file
            .as_ref()
            .filter(|file| file.is_file())
            .and_then(|file| file.canonicalize().ok());
        let salt = load_salt(self.salt_file.as_deref())?;
        let course = self.course_dir.read()?;
        let steps = self.course_dir.load_steps(&course, &self.step, &self.trial)?;
        let submissions = match self.outputs.is_for_one_student() {
            true => vec![find_single_submission(&self.dir)?],
            false => find_submissions(&self.dir)?,
        };
        let scenarios = course
            .steps
            .iter()
            .flat_map(|step| &step.trials)
            .map(|trial| trial.scenario.as_str());
        let course_files = scenarios
            .chain([COURSE_FILE])
            .map(|name| self.course_dir.course.join(name));
        let inputs = course_files
            .chain(submissions.iter().flat_map(Submission::files))
            .chain(salt_file.clone());
        self.outputs.ensure_no_overwrite(inputs.collect())?;
        let secret_paths: Vec<&PathBuf> = [&self.dir, &self.course_dir.course]
            .into_iter()
            .chain(&salt_file)
            .collect();
        let setup = self.grader.prepare(&secret_paths)?;
        let settings = GradebookSettings {
            has_held_out: salt.is_some(),
            is_sandboxed: setup.use_sandbox,
        };
        let mut gradebook = Gradebook::new(&self.outputs, settings, &steps, terminal)?;
        for submission in &submissions {
            gradebook.start_student(&submission.student);
            let setup = setup.clone().with_submission(submission);
            let student = StudentGrading {
                args: self,
                course: &course,
                submission,
                class: &submissions,
                setup,
                grader: None,
            };
            student.grade(&steps, salt.as_deref(), &mut gradebook)?;
            gradebook.finish_student()?;
        }
        gradebook.finish()
    }
}

/// The grading state of one student.
struct StudentGrading<'a> {
    args: &'a GradeArgs,
    course: &'a Course,
    submission: &'a Submission,
    class: &'a [Submission],
    setup: GraderSetup,
    /// The grader process, which is started on demand and restarted after a failure.
    grader: Option<Grader>,
}

impl StudentGrading<'_> {
    /// Grades the steps, and records each row as soon as it is known.
    fn grade(mut self, loaded: &[LoadedStep], salt: Option<&str>, gradebook: &mut Gradebook) -> Result<(), CliError> {
        for loaded in loaded {
            let step = loaded.step;
            let startup = self
                .submission
                .system_for(step)
                .and_then(|system| self.check_starts(system).map(|()| system));
            match startup {
                Ok(system) => self.grade_step(loaded, system, salt, gradebook)?,
                Err((state, reason)) => {
                    for (trial, _) in &loaded.trials {
                        for seed_set in seed_sets(trial, salt) {
                            let row = GradeRow::new(self.submission, step, trial, seed_set);
                            gradebook.add_row(row.with_problem(state, &reason))?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn grader(&mut self) -> Result<&mut Grader, GraderFailure> {
        let grader = match self.grader.take() {
            Some(grader) => grader,
            None => Grader::start(&self.setup)?,
        };
        Ok(self.grader.insert(grader))
    }

    fn check_starts(&mut self, system: System) -> Result<(), GraderFailure> {
        let result = self.grader()?.check_starts(system);
        self.discard_grader_on_error(result)?
            .map_err(|reason| ("does_not_start", reason))
    }

    /// Discards the grader process if `result` is an error, so that the next request starts a new one.
    fn discard_grader_on_error<T>(&mut self, result: Result<T, GraderFailure>) -> Result<T, GraderFailure> {
        if result.is_err() {
            self.grader = None;
        }
        result
    }

    /// Runs a step's trials. After a timeout, the remaining trials are skipped, because they would probably time out
    /// too.
    fn grade_step(
        &mut self,
        loaded_step: &LoadedStep,
        system: System,
        salt: Option<&str>,
        gradebook: &mut Gradebook,
    ) -> Result<(), CliError> {
        let (step, mut is_aborted) = (loaded_step.step, false);
        for (trial, scenario) in &loaded_step.trials {
            for seed_set in seed_sets(trial, salt) {
                let seeds = match (seed_set, salt) {
                    (SeedSet::HeldOut, Some(salt)) => trial.held_out_seeds(step, salt),
                    _ => trial.practice_seeds().map_err(CliError::input)?,
                };
                let bar = gradebook.progress_bar(
                    seeds.len() as u64,
                    &format!("{} {} {}", self.submission.student, step.name, trial.name),
                );
                bar.tick();
                // Reports of held-out seeds are written only by `course debug`, so that none is handed out by accident.
                let command = format_debug_command(&self.args.course_dir, self.submission, step, trial);
                let spec = TrialSpec::new(
                    system,
                    step,
                    trial,
                    scenario,
                    (seed_set == SeedSet::Practice).then(|| command.clone()),
                );
                // Replacements of inconclusive seeds are additional runs.
                let on_run = || bar.inc(u64::from(bar.position() < seeds.len() as u64));
                let result = match is_aborted {
                    true => Ok(Ok(SeedSetResult::default())),
                    false => self.grader().and_then(|grader| grader.run_seeds(spec, &seeds, on_run)),
                };
                bar.finish_and_clear();
                let row = GradeRow::new(self.submission, step, trial, seed_set);
                let row = match self.discard_grader_on_error(result) {
                    Ok(result) => {
                        let SeedSetResult { run, redrawn, failed } = result.map_err(CliError::input)?;
                        is_aborted |= failed
                            .as_ref()
                            .is_some_and(|failed| self.args.until_failure || failed.diagnosis.reason.is_timeout());
                        let feedback = failed.map(|failed| self.explain(&failed, step, trial, seed_set, &command));
                        row.with_result(run, redrawn, feedback.unwrap_or_default())
                    }
                    Err((state, reason)) => {
                        is_aborted = true;
                        row.with_problem(state, &reason)
                    }
                };
                gradebook.add_row(row)?;
            }
        }
        Ok(())
    }

    /// Returns the feedback on a failed run, and writes its report. `command` is the debug command up to the seed.
    fn explain(&self, failed: &FailedRun, step: &CourseStep, trial: &Trial, set: SeedSet, command: &str) -> Feedback {
        let feedback = Feedback::new(failed, self.course, step, trial);
        if set == SeedSet::HeldOut && !self.args.reveal {
            return feedback.redact();
        }
        let report = write_report(
            failed,
            &format!("{}-{}", step.name, trial.name),
            set,
            self.submission,
            self.class,
        );
        Feedback {
            report,
            reproduce: Some(format!("{command} {}", failed.seed)),
            ..feedback
        }
    }
}

/// Returns the seed sets to run. An empty set would earn points for nothing, and the held-out set requires a salt.
fn seed_sets(trial: &Trial, salt: Option<&str>) -> impl Iterator<Item = SeedSet> + use<> {
    let practice = (!trial.practice.is_empty()).then_some(SeedSet::Practice);
    practice
        .into_iter()
        .chain((salt.is_some() && trial.held_out > 0).then_some(SeedSet::HeldOut))
}
