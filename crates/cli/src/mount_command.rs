//! `schism mount`: runs commands on a simulated disk, with a power loss between each command and the next.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use schism_commands::warn::warn;
use schism_commands::{CliError, CommandStatus};
use schism_files::crash_model::CrashModel;
use schism_files::faults::DiskFaults;
use schism_files::mount::{DiskClient, MountedDisk};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// The environment variable that marks the process running inside the namespaces.
const INSIDE_VAR: &str = "SCHISM_FILES_INSIDE";
/// The capacity of the disk.
const CAPACITY_BYTES: u64 = 4 << 30;

/// Arguments of `schism mount`.
#[derive(Args)]
pub(crate) struct MountArgs {
    /// Directory on which to mount an empty disk that only the commands can see.
    dir: PathBuf,
    /// Shell commands. After each one, its remaining processes are killed and power is lost, so that the next one sees
    /// only durable data. The exit code is that of the last one.
    #[arg(required = true)]
    commands: Vec<String>,
    /// Which unsynced data survives: as on ext4 with default options, or only what POSIX guarantees.
    #[arg(long, value_name = "MODEL", default_value = "ext4", value_parser = crash_model_parser())]
    crash_model: CrashModel,
    /// Preserve a random part of the unsynced data, selected by this seed.
    #[arg(long, value_name = "SEED")]
    torn: Option<u64>,
}

fn crash_model_parser() -> impl TypedValueParser<Value = CrashModel> {
    PossibleValuesParser::new(CrashModel::ALL.map(|(name, _)| name)).try_map(|name| {
        CrashModel::ALL.into_iter().find(|(known, _)| *known == name).map(|(_, model)| model).ok_or("unknown model")
    })
}

impl MountArgs {
    /// Runs the commands and exits with the code of the last one. Returns only if there is an error.
    pub(crate) fn run(&self) -> Result<CommandStatus, CliError> {
        if std::env::var_os(INSIDE_VAR).is_some() {
            std::process::exit(self.run_commands()?);
        }
        // Start again in new namespaces, as root and as PID 1, so that the exit of this process kills all others.
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--mount", "--pid", "--fork", "--kill-child=KILL", "--mount-proc"]);
        command.arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).env(INSIDE_VAR, "1");
        Err(CliError::Harness(format!("cannot start unshare: {}; install util-linux", command.exec())))
    }

    fn run_commands(&self) -> std::io::Result<i32> {
        let mut disk = MountedDisk::new(&self.dir, self.crash_model, CAPACITY_BYTES, DiskClient::Processes)?;
        let faults = DiskFaults { torn: self.torn.is_some(), sync_latency: Duration::ZERO, ..DiskFaults::default() };
        disk.file_system().set_faults(faults);
        let mut code = 0;
        for (index, command) in self.commands.iter().enumerate() {
            if index > 0 {
                // Kill all other processes in the namespace, if there are any.
                let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
                let lost = disk.power_off(self.torn.unwrap_or(0).wrapping_add(index as u64));
                warn(&format!("power loss: {} writes and {} directory entries lost", lost.writes, lost.dir_entries));
                disk.power_on()?;
            }
            let status = Command::new("sh").args(["-c", command]).env_remove(INSIDE_VAR).status()?;
            code = status.code().unwrap_or(CommandStatus::Harness as i32);
        }
        Ok(code)
    }
}
