//! Errors for the subcommands that exist only on Linux.

use crate::AnyArgs;
use clap::Subcommand;
use schism_commands::CliError;

#[derive(Subcommand)]
pub(crate) enum LinuxCommand {
    /// Run a scenario against real processes, such as third-party stores, in real time.
    Real(AnyArgs),
}

impl LinuxCommand {
    pub(crate) fn error(self) -> CliError {
        CliError::Usage(match self {
            LinuxCommand::Real(_) => "`real` requires Linux, because it uses namespaces and TUN devices".into(),
        })
    }
}
