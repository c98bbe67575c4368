//! Errors for the subcommands and systems that exist only on Linux.

use clap::{Args, Subcommand};
use schism::run::{System, SystemError};
use schism::scenario::is_system_file;
use schism_commands::CliError;

#[derive(Subcommand)]
pub(crate) enum LinuxCommand {
    /// Run a scenario against real processes, such as third-party stores, in real time.
    Real(AnyArgs),
    /// Run commands on a simulated disk, with a power loss between them.
    Mount(AnyArgs),
}

#[derive(Args)]
pub(crate) struct AnyArgs {
    #[arg(hide = true, allow_hyphen_values = true, trailing_var_arg = true)]
    _arguments: Vec<String>,
}

impl LinuxCommand {
    pub(crate) fn error(self) -> CliError {
        CliError::Usage(match self {
            LinuxCommand::Real(_) => "`real` requires Linux, because it uses namespaces and TUN devices".into(),
            LinuxCommand::Mount(_) => "`mount` requires Linux, because it uses namespaces and FUSE".into(),
        })
    }
}

/// Makes the name of a system file an error that states the reason.
pub(crate) fn reject_system_files() {
    System::register_program_resolver(|name| {
        is_system_file(name).then(|| Err(SystemError::InvalidFile(format!("{name}: system files require Linux"))))
    });
}
