//! The `schism` command, with all subcommands and all systems.
//!
//! `crates/commands/src/catalogue.rs` lists the same subcommands and systems, in the same order, for `cargo run`.

#[cfg(not(target_os = "linux"))]
mod linux_only;
#[cfg(target_os = "linux")]
mod mount_command;

use clap::Subcommand;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};
use std::process::ExitCode;

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Search(schism_search::cli::SearchCommand),
    #[command(flatten)]
    Classroom(schism_classroom::cli::ClassroomCommand),
    #[command(flatten)]
    Course(schism_course::CourseCommand),
    #[cfg(target_os = "linux")]
    #[command(flatten)]
    Real(schism_real::cli::RealCommands),
    /// Run commands on a simulated disk, with a power loss between them.
    #[cfg(target_os = "linux")]
    #[command(after_help = schism_commands::help::example("mount /mnt 'echo one > /mnt/a' 'ls /mnt'"))]
    Mount(mount_command::MountArgs),
    #[cfg(not(target_os = "linux"))]
    #[command(flatten)]
    LinuxOnly(linux_only::LinuxCommand),
}

impl CliExtension for Command {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            Command::Search(command) => command.run(terminal),
            Command::Classroom(command) => command.run(terminal),
            Command::Course(command) => command.run(terminal),
            #[cfg(target_os = "linux")]
            Command::Real(command) => command.run(terminal),
            #[cfg(target_os = "linux")]
            Command::Mount(command) => command.run(),
            #[cfg(not(target_os = "linux"))]
            Command::LinuxOnly(command) => Err(command.error()),
        }
    }
}

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    if let Some(status) = schism_course::enter_helper_process() {
        return status;
    }
    schism_engines::systems::register_systems();
    schism_node_protocol::register_program_systems();
    #[cfg(target_os = "linux")]
    schism_real::register_systems();
    #[cfg(not(target_os = "linux"))]
    linux_only::reject_system_files();
    schism_commands::main::<Command>()
}
