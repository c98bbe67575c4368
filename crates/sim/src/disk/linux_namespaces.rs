//! Support for running programs in Linux namespaces, which let an unprivileged user sandbox third-party programs and
//! mount file systems.

use crate::environment::{Diagnosis, Feature};
use std::path::Path;
use std::process::Command;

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
    command
        .args(["--pdeathsig", "KILL", "unshare"])
        .args(with_user_namespace.then_some(USER_NAMESPACE_ARGS).into_iter().flatten());
    command.args(NAMESPACE_ARGS).arg(program).arg(role);
    command
}

/// Returns a command that runs `program` in a private mount namespace, where it may mount file systems.
pub fn mount_namespace_command(program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(USER_NAMESPACE_ARGS).arg("--mount").arg(program);
    command
}

/// Checks that [`mount_namespace_command`] works on this machine.
///
/// # Errors
/// Returns a message with a [`Diagnosis`] if `unshare` is missing or not permitted.
pub fn check_can_mount() -> Result<(), String> {
    match mount_namespace_command(Path::new("true")).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(explain_mount_error(String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => Err(explain_mount_error(format!("cannot run `unshare`: {error}"))),
    }
}

/// Returns the message for a data directory that cannot be mounted.
pub(crate) fn explain_mount_error(error: impl std::fmt::Display) -> String {
    Diagnosis::new(Feature::DataDir).explain(format!("host.data_dir() cannot mount a file system: {error}"))
}
