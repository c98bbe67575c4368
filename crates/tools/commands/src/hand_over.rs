//! The command line of a small executable, which contains only this crate's subcommands and a few systems.
//!
//! For anything else, it builds another [`Executable`] and hands the command line over to it. This must happen before
//! the command has printed or written anything.

mod cargo_build;

pub use cargo_build::Executable;

use super::exit_status::CliError;
use super::{Cli, OutputFormat, run_command_line};
use clap::{Command, CommandFactory, Subcommand, ValueEnum};
use schism_run::System;
use schism_scenario::stores::SYSTEM_FILES;
use schism_scenario::{BUG_PREFIX, RunSettings, is_injected_bug, is_program, is_system_file};
use std::path::Path;
use std::process::{self, ExitCode};
use std::sync::OnceLock;

/// The name and description of each subcommand that the complete executable adds.
const OTHER_SUBCOMMANDS: [(&str, &str); 9] = [
    (
        "check",
        "Check histories from any system for linearizability, and explain violations",
    ),
    ("export", "Convert a history to a format that other checkers read"),
    (
        "doctor",
        "Check that this machine can run unmodified programs, and print the remedy if not",
    ),
    ("lesson", "Run a lesson or a case study"),
    ("playground", "Serve the interactive playground on localhost"),
    (
        "course",
        "Show the course on writing distributed nodes, or grade submissions",
    ),
    (
        "real",
        "Run a scenario against real processes, such as third-party stores, in real time",
    ),
    (
        "serve",
        "Run a real cluster of a store on this machine, or one node of a cluster on several",
    ),
    (
        "kv",
        "Read or write a key of a real cluster, and retry so that a write is applied once",
    ),
];

/// The names of the built-in systems that only the complete executable has, other than injected bugs.
pub struct OtherSystems {
    /// The replication designs, which `compare` runs if the scenario states a result for them.
    pub designs: &'static [&'static str],
    /// The stores on other consensus libraries.
    pub libraries: &'static [&'static str],
}

impl OtherSystems {
    /// Returns these names and those of the embedded system files.
    fn names(&self) -> impl Iterator<Item = &'static str> {
        self.designs
            .iter()
            .chain(self.libraries)
            .chain(SYSTEM_FILES.iter().map(|(name, _)| name))
            .copied()
    }
}

/// Unset in the complete executable.
static OTHER_SYSTEMS: OnceLock<OtherSystems> = OnceLock::new();

#[derive(Subcommand)]
pub(crate) enum NoExtension {}

impl super::CliExtension for NoExtension {
    fn run(self, _: &mut super::Terminal) -> Result<super::CommandStatus, CliError> {
        match self {}
    }
}

/// Runs the command line. It is handed over if it needs another crate's subcommand, one of `other_systems`, an injected
/// bug, a system file or a program.
pub fn main(other_systems: OtherSystems) -> ExitCode {
    let mut words = std::env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned());
    let is_global_option = |word: &str| word.starts_with('-') || OutputFormat::from_str(word, false).is_ok();
    let subcommand = words.find(|word| word != "help" && !is_global_option(word));
    match subcommand.as_deref() {
        Some("playground") => hand_over(Executable::Playground),
        Some("serve" | "kv") => hand_over(Executable::Server),
        Some(name) if OTHER_SUBCOMMANDS.iter().any(|(other, _)| *other == name) => hand_over(Executable::Complete),
        _ => {}
    }

    OTHER_SYSTEMS.get_or_init(|| other_systems);
    let listed = OTHER_SUBCOMMANDS.map(|(name, about)| Command::new(name).about(about));
    run_command_line::<NoExtension>(Cli::<NoExtension>::command().subcommands(listed))
}

/// Returns the names of the systems of the complete executable. In the small one, [`BUG_PREFIX`] stands for the injected bugs.
pub(crate) fn system_names() -> Vec<&'static str> {
    let mut names = System::names();
    if let Some(others) = OTHER_SYSTEMS.get() {
        names.extend(others.names());
        names.push(BUG_PREFIX);
    }
    names
}

/// Hands the command line over if this is the small executable and one of `systems` names a system that it lacks. Only
/// the small executable evaluates the iterator.
pub(crate) fn require_systems(systems: impl IntoIterator<Item: AsRef<str>>) {
    let Some(others) = OTHER_SYSTEMS.get() else { return };
    let is_other = |name: &str| {
        others.names().any(|other| other == name) || is_injected_bug(name) || is_program(name) || is_system_file(name)
    };
    if systems.into_iter().any(|name| is_other(name.as_ref())) {
        hand_over(Executable::Complete);
    }
}

/// Hands the command line over if this is the small executable and `settings` state a result for a design that it lacks.
pub(crate) fn require_designs(settings: &RunSettings) {
    let Some(others) = OTHER_SYSTEMS.get() else { return };
    if others.designs.iter().any(|name| settings.expect.contains_key(*name)) {
        hand_over(Executable::Complete);
    }
}

/// Hands the command line over if this is the small executable.
pub(crate) fn require_complete_executable() {
    if OTHER_SYSTEMS.get().is_some() {
        hand_over(Executable::Complete);
    }
}

/// Continues in `executable`, with the same arguments and standard streams.
pub fn hand_over(executable: Executable) -> ! {
    let Err(error) = executable.build().and_then(|path| exec(&path));
    let status = error.status();
    error.print();
    process::exit(status as i32)
}

fn exec(path: &Path) -> Result<!, CliError> {
    let mut command = process::Command::new(path);
    command.args(std::env::args_os().skip(1));

    #[cfg(unix)]
    let error = std::os::unix::process::CommandExt::exec(&mut command);
    #[cfg(not(unix))]
    let error = match command.status() {
        Ok(status) => process::exit(status.code().unwrap_or(super::CommandStatus::Harness as i32)),
        Err(error) => error,
    };
    Err(CliError::Harness(format!("cannot start {}: {error}", path.display())))
}
