//! `course grade`: runs the trials on each submission.

use super::course_dir::{COURSE_FILE, CourseDirArg};
use super::feedback::{Feedback, format_debug_command};
use super::grade_report::{GradeOutputArgs, Gradebook, GradebookSettings};
use super::grade_row::GradeRow;
use super::grade_state::{GradeState, GradingProblem};
use super::grader_process::{Grader, GraderArgs, GraderError, GraderSetup, TrialSpec};
use super::grading_salt::load_salt;
use super::report_files::write_report;
use super::student_submission::{Submission, find_single_submission, find_submissions};
use crate::course::trial_runner::FailedRun;
use crate::course::{Course, CourseStep, LoadedStep, LoadedTrial, SeedSet, Trial};
use clap::Args;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_run::System;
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
        // A path such as `/dev/fd/3` is valid only while the descriptor is open, so resolve it before reading the salt.
        let salt_file = self.resolve_salt_file();
        let salt = load_salt(self.salt_file.as_deref())?;

        let course = self.course_dir.read()?;
        let steps = self.course_dir.load_steps(&course, &self.step, &self.trial)?;
        let submissions = if self.outputs.is_for_one_student() {
            vec![find_single_submission(&self.dir)?]
        } else {
            find_submissions(&self.dir)?
        };

        let course_files = course
            .scenario_paths()
            .chain([COURSE_FILE])
            .map(|name| self.course_dir.path().join(name));
        let inputs = course_files
            .chain(submissions.iter().flat_map(Submission::files))
            .chain(salt_file.clone());
        self.outputs.ensure_no_overwrite(inputs.collect())?;

        let mut secret_paths = vec![self.dir.as_path()];
        secret_paths.extend(self.course_dir.existing_path());
        secret_paths.extend(salt_file.as_deref());
        let setup = self.grader.prepare(&secret_paths)?;

        let settings = GradebookSettings {
            has_held_out: salt.is_some(),
            is_sandboxed: setup.use_sandbox,
        };
        let mut gradebook = Gradebook::new(&self.outputs, settings, &steps, terminal)?;

        for submission in &submissions {
            gradebook.start_student(&submission.student);
            let student = StudentGrading {
                args: self,
                course: &course,
                submission,
                class: &submissions,
                salt: salt.as_deref(),
                setup: setup.clone().with_submission(submission),
                grader: None,
            };
            match student.grade(&steps, &mut gradebook) {
                Ok(()) => gradebook.finish_student()?,
                // The cause may be this submission's alone, so it must not hold up the rest of the class.
                Err(CliError::Harness(reason)) => gradebook.abandon_student(&reason),
                Err(error) => return Err(error),
            }
        }
        gradebook.finish()
    }

    /// Returns the canonical path of the salt file if it is a regular file. A pipe has no path to hide from the sandbox.
    fn resolve_salt_file(&self) -> Option<PathBuf> {
        let file = self.salt_file.as_ref().filter(|file| file.is_file())?;
        file.canonicalize().ok()
    }
}

/// The grading state of one student.
struct StudentGrading<'a> {
    args: &'a GradeArgs,
    course: &'a Course,
    submission: &'a Submission,
    class: &'a [Submission],
    salt: Option<&'a str>,
    setup: GraderSetup,
    /// The grader process, which is started on demand.
    grader: Option<Grader>,
}

impl StudentGrading<'_> {
    /// Grades the steps, and records each row as soon as it is known.
    fn grade(mut self, steps: &[LoadedStep], gradebook: &mut Gradebook) -> Result<(), CliError> {
        for loaded in steps {
            match self.find_working_program(loaded.step) {
                Ok(system) => self.grade_step(loaded, system, gradebook)?,
                Err(GraderError::Submission(problem)) => self.reject_step(loaded, &problem, gradebook)?,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns the grader process, and starts it first if necessary.
    fn grader(&mut self) -> Result<&mut Grader, GraderError> {
        let grader = match self.grader.take() {
            Some(grader) => grader,
            None => Grader::start(&self.setup)?,
        };
        Ok(self.grader.insert(grader))
    }

    /// Returns the student's program for `step`, after checking that it starts.
    fn find_working_program(&mut self, step: &CourseStep) -> Result<System, GraderError> {
        let system = self
            .submission
            .system_for(self.course, step)
            .map_err(GraderError::Submission)?;
        self.grader()?.check_starts(system)?;
        Ok(system)
    }

    /// Records `problem` in every row of a step.
    fn reject_step(
        &self,
        loaded: &LoadedStep,
        problem: &GradingProblem,
        gradebook: &mut Gradebook,
    ) -> Result<(), CliError> {
        for LoadedTrial { trial, .. } in &loaded.trials {
            for seed_set in seed_sets(trial, self.salt) {
                let row = GradeRow::new(self.submission, loaded.step, trial, seed_set);
                gradebook.add_row(row.with_problem(problem))?;
            }
        }
        Ok(())
    }

    /// Runs a step's trials. The remaining trials are skipped after a timeout, which they would probably repeat, and
    /// with `--until-failure` after any failure.
    fn grade_step(
        &mut self,
        loaded_step: &LoadedStep,
        system: System,
        gradebook: &mut Gradebook,
    ) -> Result<(), CliError> {
        let step = loaded_step.step;
        let mut is_aborted = false;
        for loaded in &loaded_step.trials {
            for seed_set in seed_sets(loaded.trial, self.salt) {
                if is_aborted {
                    gradebook.add_row(GradeRow::new(self.submission, step, loaded.trial, seed_set))?;
                    continue;
                }

                let row = self.grade_seed_set(step, loaded, seed_set, system, gradebook)?;
                is_aborted = match row.state {
                    GradeState::Passed | GradeState::Inconclusive | GradeState::NotRun => false,
                    GradeState::Failed => self.args.until_failure,
                    // A timeout.
                    _ => true,
                };
                gradebook.add_row(row)?;
            }
        }
        Ok(())
    }

    /// Runs one seed set of a trial, with a progress bar, and returns its row.
    fn grade_seed_set(
        &mut self,
        step: &CourseStep,
        loaded: &LoadedTrial,
        seed_set: SeedSet,
        system: System,
        gradebook: &Gradebook,
    ) -> Result<GradeRow, CliError> {
        let trial = loaded.trial;
        let seeds = match (seed_set, self.salt) {
            (SeedSet::HeldOut, Some(salt)) => loaded.held_out_seeds(step, salt),
            _ => trial.practice_seeds().map_err(CliError::input)?,
        };

        // Reports of held-out seeds are written only by `course debug`, so that none is handed out by accident.
        let command = format_debug_command(&self.args.course_dir, &self.args.grader, self.submission, step, trial);
        let report_command = (seed_set == SeedSet::Practice).then(|| command.clone());
        let spec = TrialSpec::new(system, step, loaded, report_command);

        let label = format!("{} {} {}", self.submission.student, step.name, trial.name);
        let bar = gradebook.progress_bar(seeds.len() as u64, &label);
        bar.tick();
        let on_run = || {
            // Replacements of inconclusive seeds are additional runs.
            if bar.position() < seeds.len() as u64 {
                bar.inc(1);
            }
        };
        let result = self.grader()?.run_seeds(spec, &seeds, on_run);
        bar.finish_and_clear();

        let result = result?;
        let feedback = match &result.failed {
            Some(failed) => self.explain(failed, step, trial, seed_set, &command),
            None => Feedback::default(),
        };
        let row = GradeRow::new(self.submission, step, trial, seed_set);
        Ok(row.with_result(result.run, result.redrawn, feedback))
    }

    /// Returns the feedback on a failed run, and writes its report. `command` is the debug command up to the seed.
    fn explain(&self, failed: &FailedRun, step: &CourseStep, trial: &Trial, set: SeedSet, command: &str) -> Feedback {
        let feedback = Feedback::new(failed, self.course, step, trial);
        if set == SeedSet::HeldOut && !self.args.reveal {
            return feedback.redact();
        }

        let name = format!("{}-{}", step.name, trial.name);
        let report = write_report(failed, &name, set, self.submission, self.class);
        Feedback {
            report,
            reproduce: Some(format!("{command} {}", failed.seed)),
            ..feedback
        }
    }
}

/// Returns the seed sets to run. An empty set would earn points for nothing, and the held-out set requires a salt.
fn seed_sets(trial: &Trial, salt: Option<&str>) -> Vec<SeedSet> {
    let mut sets = Vec::new();
    if !trial.practice.is_empty() {
        sets.push(SeedSet::Practice);
    }
    if salt.is_some() && trial.held_out > 0 {
        sets.push(SeedSet::HeldOut);
    }
    sets
}
