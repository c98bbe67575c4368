//! The `course` command, which lists a course's steps and grades submissions.

use super::grade_report::{GradeOutputArgs, GradeRow, Gradebook, GradebookSettings};
use super::grader_process::{Grader, GraderFailure, GraderSetup, check_sandbox};
use super::grading_salt::load_salt;
use super::student_submission::{Submission, find_submissions};
use crate::cluster::lockstep_process::response_timeout;
use crate::course::trial_runner::SeedSetResult;
use crate::course::{Course, CourseStep, LoadedStep, SeedSet, Trial};
use crate::{ClockMode, program_system};
use clap::{Args, Subcommand};
use schism::report::json_lines;
use schism::run::System;
use schism::scenario::name_suggestions::allowed_names_help;
use schism_cli::warn::warn;
use schism_cli::{CliError, CommandStatus, JobsArg, Terminal, load_scenario};
use schism_viewer::Program;
use schism_viewer::terminal_style::{Highlight, LINE_WIDTH, wrap_text, wrap_with_prefix};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The path of the built-in course, relative to the repository root.
const DEFAULT_COURSE_DIR: &str = "examples/course";
/// The name of a course's manifest file.
const MANIFEST_FILE: &str = "course.toml";

/// Arguments of `course`.
#[derive(Args)]
pub(crate) struct CourseArgs {
    #[command(subcommand)]
    task: CourseCommand,
}

#[derive(Subcommand)]
enum CourseCommand {
    /// List the steps, or show one step's assignment and trials.
    #[command(after_help = "Example:\n  schism-nodes course list elections")]
    List(ListArgs),
    /// Run the submitted programs and report the points for each step.
    #[command(after_help = "Example:\n  schism-nodes course grade submissions --step elections")]
    Grade(GradeArgs),
}

/// The option that selects a course.
#[derive(Args)]
struct CourseDirArg {
    /// Directory of the course.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_COURSE_DIR)]
    course: PathBuf,
}

#[derive(Args)]
struct ListArgs {
    /// Name of the step to show.
    step: Option<String>,
    #[command(flatten)]
    course_dir: CourseDirArg,
}

#[derive(Args)]
struct GradeArgs {
    /// Directory of one submission (with a `nodes.toml`), or a directory with one such subdirectory per student.
    dir: PathBuf,
    #[command(flatten)]
    course_dir: CourseDirArg,
    /// Grade only this step (may be repeated).
    #[arg(long, value_name = "NAME")]
    step: Vec<String>,
    /// Read the salt for the held-out seeds from the first line of FILE, or of standard input (`-`). The salt can also
    /// be set with SCHISM_COURSE_SALT. Without a salt, only the practice seeds are run.
    #[arg(long, value_name = "FILE")]
    salt_file: Option<PathBuf>,
    /// Show the seed and details of held-out failures (for teachers only).
    #[arg(long)]
    reveal: bool,
    /// Wall-clock time limit per run, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    limit: u64,
    #[command(flatten)]
    jobs: JobsArg,
    #[command(flatten)]
    outputs: GradeOutputArgs,
}

impl CourseArgs {
    /// Runs the selected subcommand.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match &self.task {
            CourseCommand::List(list) => list.run(terminal),
            CourseCommand::Grade(grade) => grade.run(terminal),
        }
    }
}

impl CourseDirArg {
    fn read(&self) -> Result<Course, CliError> {
        let path = self.course.join(MANIFEST_FILE);
        let display_path = path.display();
        let text = std::fs::read_to_string(&path).map_err(|error| {
            CliError::input(format!(
                "cannot read {display_path}: {error}; use --course to select a course directory (the schism repository \
                 has one in {DEFAULT_COURSE_DIR})"
            ))
        })?;
        Course::parse(&text).map_err(|error| CliError::input(format!("{display_path}: {error}")))
    }

    /// Loads the named steps, or all steps if `names` is empty, with their scenarios.
    fn load_steps<'a>(&self, course: &'a Course, names: &[String]) -> Result<Vec<LoadedStep<'a>>, CliError> {
        for name in names {
            find_step(course, name)?;
        }
        let steps = course.steps.iter().filter(|step| names.is_empty() || names.contains(&step.name));
        steps
            .map(|step| {
                let trials = step
                    .trials
                    .iter()
                    .map(|trial| Ok((trial, load_scenario(&self.course.join(&trial.scenario).display().to_string())?)));
                Ok(LoadedStep { step, trials: trials.collect::<Result<_, CliError>>()? })
            })
            .collect()
    }
}

fn find_step<'a>(course: &'a Course, name: &str) -> Result<&'a CourseStep, CliError> {
    let names = || course.steps.iter().map(|step| step.name.as_str()).collect();
    let unknown = || CliError::Usage(format!("unknown step `{name}`; {}", allowed_names_help(name, names())));
    course.steps.iter().find(|step| step.name == name).ok_or_else(unknown)
}

impl ListArgs {
    fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let course = self.course_dir.read()?;
        let selected = self.step.as_deref().map(|name| find_step(&course, name)).transpose()?;
        let steps = course.steps.iter().filter(|step| selected.is_none_or(|selected| selected.name == step.name));
        if terminal.json {
            for step in steps.clone() {
                terminal.line(&json_lines::to_json_line("step", step))?;
            }
            terminal.line(&json_lines::to_json_line("steps", serde_json::json!({ "steps": steps.count() })))?;
            return Ok(CommandStatus::Expected);
        }
        let style = terminal.style;
        if let Some(step) = selected {
            return terminal
                .print(&style.replace_unsupported_chars(&format_step(step)))
                .map(|()| CommandStatus::Expected);
        }
        let mut text = format!("{}\n\n", style.paint(Highlight::Strong, &course.title));
        for (number, step) in (1..).zip(steps) {
            let points: u32 = step.trials.iter().map(|trial| trial.points).sum();
            let trials: Vec<&str> = step.trials.iter().map(|trial| trial.name.as_str()).collect();
            let title = format!("{}: {}", step.name, step.title);
            text.push_str(&format!("{}\n", wrap_with_prefix(&format!("{number}. "), &title, 3)));
            text.push_str(&format!(
                "{}\n",
                wrap_with_prefix("   ", &format!("{points} points: {}", trials.join(", ")), 3)
            ));
        }
        text.push_str(&format!("\nTo show one step:\n  {} course list NAME\n", Program::NODES));
        terminal.print(&style.replace_unsupported_chars(&text)).map(|()| CommandStatus::Expected)
    }
}

/// Formats a step's assignment and trials.
fn format_step(step: &CourseStep) -> String {
    let mut text = format!("{}\n", wrap_text(&format!("{}: {}", step.name, step.title), LINE_WIDTH, 2));
    for paragraph in step.build.trim().split("\n\n") {
        text.push_str(&format!("\n{}\n", wrap_text(&paragraph.replace('\n', " "), LINE_WIDTH, 0)));
    }
    text.push_str(&format!("\nService: {}\n\nTrials\n", step.service.name()));
    for trial in &step.trials {
        text.push_str(&format!(
            "\n{}\n",
            wrap_with_prefix("  ", &format!("{}: {}", trial.name, trial.faults.trim()), 4)
        ));
        let Trial { points, practice, held_out, scenario, .. } = trial;
        let seeds = format!("practice seeds {practice}, held-out seeds {held_out}; {points} points for each set");
        text.push_str(&format!("{}\n", wrap_with_prefix("    ", &format!("{scenario}; {seeds}"), 4)));
    }
    text
}

impl GradeArgs {
    fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        // Report an invalid timeout setting to the teacher, instead of failing every submission.
        response_timeout().map_err(CliError::Usage)?;
        let absolute = |path: &Path| std::path::absolute(path).map(|path| path.canonicalize().unwrap_or(path));
        // Hide the salt file from the sandbox only if it is a regular file, because a pipe has no path to hide. Resolve
        // the path before reading the salt, because a path such as `/dev/fd/3` is valid only while the descriptor is
        // open.
        let salt_file = self.salt_file.as_ref().filter(|file| file.is_file());
        let secret_paths = [Some(&self.dir), Some(&self.course_dir.course), salt_file];
        let hidden = secret_paths.into_iter().flatten().map(|path| absolute(path)).collect::<Result<_, _>>()?;
        let salt = load_salt(self.salt_file.as_deref())?;
        let course = self.course_dir.read()?;
        let steps = self.course_dir.load_steps(&course, &self.step)?;
        let submissions = find_submissions(&self.dir)?;
        let scenarios = course.steps.iter().flat_map(|step| &step.trials).map(|trial| trial.scenario.as_str());
        let course_files = scenarios.chain([MANIFEST_FILE]).map(|name| self.course_dir.course.join(name));
        let inputs = course_files.chain(submissions.iter().flat_map(Submission::files)).chain(salt_file.cloned());
        self.outputs.ensure_no_overwrite(inputs.collect())?;
        self.outputs.check_student_count(submissions.len())?;
        let sandbox = check_sandbox();
        if let Err(reason) = &sandbox {
            warn(&format!(
                "warning: the programs run without a sandbox: {reason}\nThey can read and modify your files and \
                 share state with each other. Grade each submission in its own container."
            ));
        }
        let (home, jobs) = (std::env::home_dir(), self.jobs.count());
        let setup = GraderSetup { submission: None, hidden, home, use_sandbox: sandbox.is_ok(), jobs };
        let settings = GradebookSettings {
            reveal_held_out: self.reveal,
            has_held_out: salt.is_some(),
            is_sandboxed: sandbox.is_ok(),
            course_dir: std::path::absolute(&self.course_dir.course)?,
        };
        let mut gradebook = Gradebook::new(&self.outputs, settings, &steps, terminal)?;
        for submission in &submissions {
            gradebook.start_student(&submission.student);
            let setup = GraderSetup { submission: Some(submission.dir.clone()), ..setup.clone() };
            let student = StudentGrading {
                course: &course,
                submission,
                setup,
                limit: Duration::from_secs(self.limit),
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
    course: &'a Course,
    submission: &'a Submission,
    setup: GraderSetup,
    limit: Duration,
    /// The grader process, which is started on demand and restarted after a failure.
    grader: Option<Grader>,
}

impl StudentGrading<'_> {
    /// Grades the steps, and records each row as soon as it is known.
    fn grade(mut self, loaded: &[LoadedStep], salt: Option<&str>, gradebook: &mut Gradebook) -> Result<(), CliError> {
        for loaded in loaded {
            let step = loaded.step;
            let startup = match &self.submission.manifest {
                Err((state, reason)) => Err((*state, reason.clone())),
                Ok(commands) => match commands.command_for(&step.name) {
                    None => Err(("not_handed_in", format!("nodes.toml names no program for the step `{}`", step.name))),
                    Some(command) => program_system::from_command(command, step.service, ClockMode::Lockstep)
                        .map_err(|error| ("unreadable", format!("nodes.toml, step `{}`: {error}", step.name)))
                        .and_then(|system| self.check_starts(system).map(|()| system)),
                },
            };
            match startup {
                Ok(system) => self.grade_step(loaded, system, salt, gradebook)?,
                Err((state, reason)) => {
                    for (trial, _) in &loaded.trials {
                        for seed_set in seed_sets(salt) {
                            gradebook.add_row(GradeRow::ungraded(
                                step,
                                trial,
                                seed_set,
                                state,
                                &reason,
                                self.submission,
                            ))?;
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
            None => Grader::start(&self.setup, self.limit)?,
        };
        Ok(self.grader.insert(grader))
    }

    fn check_starts(&mut self, system: System) -> Result<(), GraderFailure> {
        let result = self.grader()?.check_starts(system);
        self.discard_grader_on_error(result)?.map_err(|reason| ("does_not_start", reason))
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
            for seed_set in seed_sets(salt) {
                let seeds = match (seed_set, salt) {
                    (SeedSet::HeldOut, Some(salt)) => trial.held_out_seeds(step, salt),
                    _ => trial.practice_seeds().map_err(CliError::input)?,
                };
                let bar = gradebook.progress_bar(
                    seeds.len() as u64,
                    &format!("{} {} {}", self.submission.student, step.name, trial.name),
                );
                let result = match is_aborted {
                    true => Ok(Ok(SeedSetResult::default())),
                    false => self.grader().and_then(|grader| grader.run_seeds(system, scenario, &seeds, || bar.inc(1))),
                };
                bar.finish_and_clear();
                let row = match self.discard_grader_on_error(result) {
                    Ok(result) => {
                        let result = result.map_err(CliError::input)?;
                        is_aborted |= result.failed.as_ref().is_some_and(|failed| failed.reason.is_timeout());
                        let hint = result.failed.as_ref().and_then(|failed| self.course.hint(step, &failed.reason));
                        GradeRow::ungraded(step, trial, seed_set, "not_run", "", self.submission)
                            .with_result(result, trial, system, hint)
                    }
                    Err((state, reason)) => {
                        is_aborted = true;
                        GradeRow::ungraded(step, trial, seed_set, state, &reason, self.submission)
                    }
                };
                gradebook.add_row(row)?;
            }
        }
        Ok(())
    }
}

/// Returns the seed sets to run. The held-out set requires a salt.
fn seed_sets(salt: Option<&str>) -> impl Iterator<Item = SeedSet> + use<> {
    std::iter::once(SeedSet::Practice).chain(salt.map(|_| SeedSet::HeldOut))
}
