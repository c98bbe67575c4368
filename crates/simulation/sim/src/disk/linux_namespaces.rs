//! Support for running programs in Linux namespaces, which let an unprivileged user sandbox third-party programs and
//! mount file systems.

use crate::environment::{Diagnosis, Feature};
use std::path::Path;
use std::process::Command;
use std::{fmt, io};

/// The `unshare` options that create the namespaces and tie the child's lifetime to its parent.
const NAMESPACE_ARGS: [&str; 6] = [
    "--pid",
    "--fork",
    "--kill-child=KILL",
    "--mount",
    "--mount-proc",
    "--net",
];
/// The `unshare` options for a user namespace, in which the current user is root and may create the other namespaces.
const USER_NAMESPACE_ARGS: [&str; 2] = ["--user", "--map-root-user"];

/// Returns a command that runs `program` with the argument `role` in new PID, mount and network namespaces.
///
/// The command leaves no process behind: `setpriv` kills `unshare` when the spawning thread exits, `--kill-child` then
/// kills `program`, and the kernel kills the rest of the PID namespace when its first process exits.
pub fn sandboxed_command(program: &Path, role: &str, with_user_namespace: bool) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]);
    if with_user_namespace {
        command.args(USER_NAMESPACE_ARGS);
    }
    command.args(NAMESPACE_ARGS).arg(program).arg(role);
    command
}

/// Returns a command that runs `program` in a private mount namespace, where it may mount file systems.
pub fn mount_namespace_command(program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(USER_NAMESPACE_ARGS).arg("--mount").arg(program);
    command
}

/// Has the kernel kill this process when the thread that started it ends. Exits at once if the process of that thread,
/// whose ID is `parent`, has already ended.
///
/// # Panics
/// Panics if the kernel refuses the request.
#[cfg(target_os = "linux")]
pub fn end_with_parent(parent: u32) {
    use rustix::process::{Signal, set_parent_process_death_signal};

    set_parent_process_death_signal(Some(Signal::KILL)).expect("SIGKILL should be a valid signal");
    if std::os::unix::process::parent_id() != parent {
        std::process::exit(1);
    }
}

/// Checks that [`mount_namespace_command`] works on this machine.
///
/// # Errors
/// Returns an error if `unshare` is missing or not permitted.
pub fn check_can_mount() -> Result<(), MountError> {
    let output = mount_namespace_command(Path::new("true"))
        .output()
        .map_err(MountError::UnshareUnavailable)?;
    if output.status.success() {
        return Ok(());
    }

    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(MountError::UnshareFailed { stderr })
}

/// The error for a data directory that cannot be mounted. Its message includes a [`Diagnosis`] of the machine.
#[derive(Debug, thiserror::Error)]
pub enum MountError {
    /// `unshare` could not be started.
    UnshareUnavailable(io::Error),
    /// `unshare` could not create the namespaces.
    UnshareFailed {
        /// Its error output.
        stderr: String,
    },
    /// The mount point could not be created, or the kernel refused the mount.
    Io(io::Error),
}

impl fmt::Display for MountError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self {
            MountError::UnshareUnavailable(error) => format!("cannot run `unshare`: {error}"),
            MountError::UnshareFailed { stderr } => stderr.clone(),
            MountError::Io(error) => error.to_string(),
        };

        let message = format!("host.data_dir() cannot mount a file system: {cause}");
        f.write_str(&Diagnosis::new(Feature::DataDir).explain(message))
    }
}
