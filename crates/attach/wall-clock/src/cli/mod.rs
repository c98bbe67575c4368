//! The subcommands that this crate adds to the command line.

mod real_command;
pub mod store_runs;

use crate::supervisor;
use clap::Subcommand;
use real_command::{RealRunArgs, RealSubcommand};
use schism_commands::help::example;
use schism_commands::{ArgsOrSubcommand, CliError, CliExtension, CommandStatus, Terminal};

/// The subcommands for runs on real processes.
#[derive(Subcommand)]
pub enum RealCommands {
    /// Run a scenario against real processes, such as third-party stores, in real time
    #[command(after_help = example("real split-brain --system etcd --seed 7"))]
    Real(ArgsOrSubcommand<RealRunArgs, RealSubcommand>),
    /// Supervise a run on real processes (internal)
    #[command(hide = true, name = supervisor::SUBCOMMAND)]
    Supervisor,
    /// Try to make the files read-only in a new mount namespace (internal)
    #[command(hide = true, name = supervisor::PROBE_SUBCOMMAND)]
    Probe,
}

impl CliExtension for RealCommands {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            RealCommands::Real(ArgsOrSubcommand::Args(run)) => run.run(terminal),
            RealCommands::Real(ArgsOrSubcommand::Subcommand(RealSubcommand::Compare(compare))) => compare.run(terminal),
            RealCommands::Supervisor => {
                supervisor::run_supervisor_process()?;
                Ok(CommandStatus::Expected)
            }
            RealCommands::Probe => {
                supervisor::run_probe_process()?;
                Ok(CommandStatus::Expected)
            }
        }
    }
}
