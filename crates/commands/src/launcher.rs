//! The executable that `cargo run` starts in a checkout.
//!
//! The launcher contains only this crate's subcommands and the built-in systems, so that a first run does not wait for
//! the other crates to compile. For anything else, it builds the complete `schism` executable and hands the command
//! line over to it. This must happen before the command has printed or written anything.

use super::exit_status::CliError;
use super::{Cli, OutputFormat, catalogue, run_command_line};
use clap::{Command, CommandFactory, Subcommand, ValueEnum};
use schism_core::run::System;
use schism_core::run::system_registry::SystemDescriptor;
use schism_core::scenario::{is_program, is_system_file};
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

mod cargo_build;

pub use cargo_build::build_executable;

static IS_LAUNCHER: AtomicBool = AtomicBool::new(false);

#[derive(Subcommand)]
pub(crate) enum NoExtension {}

impl super::CliExtension for NoExtension {
    fn run(self, _: &mut super::Terminal) -> Result<super::CommandStatus, CliError> {
        match self {}
    }
}

/// Runs the launcher.
pub fn main() -> ExitCode {
    let mut words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    let is_global_option = |word: &str| word.starts_with('-') || OutputFormat::from_str(word, false).is_ok();
    let subcommand = words.find(|word| word != "help" && !is_global_option(word));
    if catalogue::SUBCOMMANDS.iter().any(|(name, _)| subcommand.as_deref() == Some(name)) {
        hand_over();
    }
    IS_LAUNCHER.store(true, Ordering::Relaxed);
    System::register(catalogue::system_names().map(placeholder));
    System::register_program_resolver(|name| {
        (is_program(name) || is_system_file(name)).then(|| Ok(placeholder(name.to_owned().leak())))
    });
    let listed = catalogue::SUBCOMMANDS
        .iter()
        .map(|(name, about)| Command::new(name).about(about.unwrap_or_default()).hide(about.is_none()));
    run_command_line::<NoExtension>(Cli::<NoExtension>::command().subcommands(listed))
}

/// Returns a stand-in for a system that only the complete executable contains.
fn placeholder(name: &'static str) -> System {
    let descriptor = SystemDescriptor { name, factory: &|_, _| hand_over(), expectations_from: None, program: None };
    System::new(Box::leak(Box::new(descriptor)))
}

/// Hands the command line over if this process is the launcher and lacks one of `systems`. Only the launcher evaluates
/// the iterator.
pub(crate) fn hand_over_for(systems: impl IntoIterator<Item = System>) {
    if IS_LAUNCHER.load(Ordering::Relaxed) && systems.into_iter().any(|system| !System::built_in().contains(&system)) {
        hand_over();
    }
}

/// Continues in the complete executable, with the same arguments and standard streams.
fn hand_over() -> ! {
    let Err(error) = build_executable("schism").and_then(|path| exec(&path));
    let status = error.status();
    error.print();
    process::exit(status as i32)
}

fn exec(path: &Path) -> Result<std::convert::Infallible, CliError> {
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

/// Returns the path of the complete `schism` executable, and builds it on the first call. For use in tests.
///
/// # Panics
/// Panics if the build fails.
pub fn complete_executable() -> &'static Path {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| build_executable("schism").unwrap_or_else(|error| panic!("{}", error.into_message())))
}
