//! The `--course` option, which selects and loads a course.

use crate::course::{Course, CourseStep, LoadedStep, LoadedTrial, Trial, built_in};
use clap::Args;
use schism_commands::{CliError, load_input};
use schism_report::{command_name, shell_quote};
use schism_scenario::Scenario;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::size_limits::read_scenario_file;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The path of the course in a starter directory. It is never the default, because students can edit that copy.
pub(crate) const STARTER_COURSE_DIR: &str = "course";
/// The name of a course's manifest file.
pub(crate) const COURSE_FILE: &str = "course.toml";

/// The option that selects a course.
#[derive(Args)]
pub(crate) struct CourseDirArg {
    /// Directory of the course [default: the built-in course on Raft].
    #[arg(long, value_name = "DIR")]
    pub course: Option<PathBuf>,
}

impl CourseDirArg {
    /// Returns the course's directory. That of the built-in course exists only in the repository.
    pub(crate) fn path(&self) -> &Path {
        self.course.as_deref().unwrap_or(Path::new(built_in::DIR))
    }

    /// Returns the course's directory if it exists. It may hold solutions.
    pub(crate) fn existing_path(&self) -> Option<&Path> {
        Some(self.path()).filter(|path| path.exists())
    }

    /// Reads a file, given its path from the course's directory.
    pub(crate) fn read_text(&self, name: impl AsRef<Path>) -> Result<String, CliError> {
        let path = self.path().join(name);
        let text = match self.course {
            Some(_) => read_scenario_file(&path),
            None => built_in::read(&path),
        };
        text.map_err(|error| {
            CliError::input(format!(
                "cannot read {}: {error}; give --course a complete course directory, or omit it for the built-in course",
                path.display()
            ))
        })
    }

    /// Reads the course's manifest.
    pub(crate) fn read(&self) -> Result<Course, CliError> {
        let text = self.read_text(COURSE_FILE)?;
        let path = self.path().join(COURSE_FILE);
        Course::parse(&text).map_err(|error| CliError::input(format!("{}: {error}", path.display())))
    }

    fn load_scenario(&self, name: &str) -> Result<Scenario, CliError> {
        let path = self.path().join(name).display().to_string();
        match self.course {
            Some(_) => Ok(load_input(&path)?.into_scenario(&path)?),
            None => Ok(Scenario::parse(&path, &self.read_text(name)?)?),
        }
    }

    /// Loads the named trials of the named steps, with their scenarios. An empty list selects all.
    pub(crate) fn load_steps<'a>(
        &self,
        course: &'a Course,
        step_names: &[String],
        trial_names: &[String],
    ) -> Result<Vec<LoadedStep<'a>>, CliError> {
        let steps = select_steps(course, step_names)?;
        ensure_trials_exist(&steps, trial_names)?;

        let is_selected = |trial: &&Trial| trial_names.is_empty() || trial_names.contains(&trial.name);
        let mut loaded = Vec::new();
        for step in steps {
            let mut loaded_trials = Vec::new();
            for trial in step.trials.iter().filter(is_selected) {
                let scenario = self.load_scenario(&trial.scenario)?;
                loaded_trials.push(LoadedTrial { trial, scenario });
            }

            if !loaded_trials.is_empty() {
                loaded.push(LoadedStep {
                    step,
                    trials: loaded_trials,
                });
            }
        }
        Ok(loaded)
    }

    /// Formats a shell command that runs a subcommand of `course` on this course, from the current directory.
    /// `arguments` must already be quoted.
    pub(crate) fn format_command(&self, arguments: &str) -> String {
        // Unless cargo started the program, repeat its path, because it need not be on the PATH.
        let program = match (command_name(), std::env::args_os().next()) {
            ("schism", Some(path)) => quote_path(Path::new(&path)),
            (command, _) => command.to_owned(),
        };

        match &self.course {
            Some(dir) => format!("{program} course {arguments} --course {}", quote_path(dir)),
            None => format!("{program} course {arguments}"),
        }
    }
}

/// Returns the named steps in the order of the course, or all if `names` is empty. An unknown name is an error.
fn select_steps<'a>(course: &'a Course, names: &[String]) -> Result<Vec<&'a CourseStep>, CliError> {
    for name in names {
        find_step(course, name)?;
    }

    let is_selected = |step: &&CourseStep| names.is_empty() || names.contains(&step.name);
    Ok(course.steps.iter().filter(is_selected).collect())
}

/// Returns an error if one of `names` is not a trial of any of `steps`.
fn ensure_trials_exist(steps: &[&CourseStep], names: &[String]) -> Result<(), CliError> {
    let trials = steps.iter().flat_map(|step| &step.trials);
    let known: BTreeSet<&str> = trials.map(|trial| &*trial.name).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name.as_str())) {
        return Err(unknown_name_error("trial", name, known.into_iter()));
    }
    Ok(())
}

/// Quotes a path for the shell, if necessary.
pub(crate) fn quote_path(path: &Path) -> String {
    shell_quote(&path.display().to_string())
}

/// Returns the step with the given name, or a usage error.
pub(crate) fn find_step<'a>(course: &'a Course, name: &str) -> Result<&'a CourseStep, CliError> {
    let names = || course.steps.iter().map(|step| step.name.as_str());
    course
        .steps
        .iter()
        .find(|step| step.name == name)
        .ok_or_else(|| unknown_name_error("step", name, names()))
}

/// Returns the usage error for a name that is not one of `names`.
pub(crate) fn unknown_name_error<'a>(kind: &str, name: &str, names: impl Iterator<Item = &'a str>) -> CliError {
    CliError::Usage(format!(
        "unknown {kind} `{name}`; {}",
        allowed_names_help(name, names.collect())
    ))
}
