//! The `schism` command, with all subcommands and all systems. It implements `check`, `export` and `doctor` itself.
//!
//! `cargo run` starts the smaller executable of the root package, which hands over to this one when it needs to.

mod check;
mod doctor;
mod export;
mod history_input;
#[cfg(not(target_os = "linux"))]
mod linux_only;

use clap::{Args, Subcommand};
use schism_commands::hand_over::{Executable, hand_over};
use schism_commands::help::example;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};
use std::process::ExitCode;

#[derive(Subcommand)]
enum Command {
    /// Check histories from any system for linearizability, and explain violations.
    #[command(after_help = example("check history.edn --svg violation.svg"))]
    Check(check::CheckArgs),
    /// Convert a history to a format that other checkers read.
    #[command(after_help = example("export history.jsonl --to jepsen"))]
    Export(export::ExportArgs),
    /// Check that this machine can run unmodified programs, and print the remedy if not.
    #[command(after_help = example("doctor real"))]
    Doctor(doctor::DoctorArgs),
    #[command(flatten)]
    Classroom(schism_lessons::cli::ClassroomCommand),
    #[command(flatten)]
    Course(schism_course::CourseCommand),
    #[cfg(target_os = "linux")]
    #[command(flatten)]
    Real(schism_wall_clock::cli::RealCommands),
    #[cfg(not(target_os = "linux"))]
    #[command(flatten)]
    LinuxOnly(linux_only::LinuxCommand),
    /// Run a real cluster of a store on this machine, or one node of a cluster on several.
    #[command(disable_help_flag = true, after_help = example("serve --nodes 3 --dir cluster"))]
    Serve(AnyArgs),
    /// Read or write a key of a real cluster, and retry so that a write is applied once.
    #[command(disable_help_flag = true, after_help = example("kv put seat-14c Ana --if-absent"))]
    Kv(AnyArgs),
}

/// The arguments of a subcommand that this executable does not implement.
#[derive(Args)]
struct AnyArgs {
    #[arg(hide = true, allow_hyphen_values = true, trailing_var_arg = true)]
    _arguments: Vec<String>,
}

impl CliExtension for Command {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            Command::Check(command) => command.run(terminal),
            Command::Export(command) => command.run(terminal),
            Command::Doctor(command) => command.run(terminal),
            Command::Classroom(command) => command.run(terminal),
            Command::Course(command) => command.run(terminal),
            #[cfg(target_os = "linux")]
            Command::Real(command) => command.run(terminal),
            #[cfg(not(target_os = "linux"))]
            Command::LinuxOnly(command) => Err(command.error()),
            Command::Serve(_) | Command::Kv(_) => hand_over(Executable::Server),
        }
    }
}

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    if let Some(status) = schism_course::enter_helper_process() {
        return status;
    }

    register_systems();
    schism_commands::main::<Command>()
}

fn register_systems() {
    schism_designs::register_systems();
    schism_node_protocol::register_program_systems();
    schism_system_file::register_systems();
}

#[cfg(test)]
mod tests {
    #[test]
    fn help_examples_parse() {
        super::register_systems();
        schism_commands::help::assert_examples_parse::<super::Command>();
    }

    #[test]
    fn help_has_common_commands_and_options_first() {
        super::register_systems();
        schism_commands::help::assert_help_is_arranged::<super::Command>();
    }
}
