//! Support for running programs in Linux namespaces, which let an unprivileged user sandbox third-party programs and
//! mount file systems.

use std::path::Path;
use std::process::Command;

/// The `unshare` options that create the namespaces and tie the child's lifetime to its parent.
const NAMESPACE_ARGS: [&str; 6] = ["--pid", "--fork", "--kill-child=KILL", "--mount", "--mount-proc", "--net"];
/// The `unshare` options for a user namespace, in which the current user is root and may create the other namespaces.
const USER_NAMESPACE_ARGS: [&str; 2] = ["--user", "--map-root-user"];

/// The error message for a test that requests a data directory while its runs share one process.
pub const NEEDS_PROCESS_ISOLATION: &str =
    "host.data_dir() requires one process per run: leave `isolation` set to \"process\"";

/// A hint on the privileges that a container needs to mount file systems.
pub(crate) const CONTAINER_HINT: &str =
    "a container needs `--device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined`";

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

/// The reason why [`mount_namespace_command`] does not work on this machine.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MountError {
    /// `unshare` could not be started.
    #[error("cannot run `unshare` (Debian package util-linux): {0}")]
    NoUnshare(#[from] std::io::Error),
    /// `unshare` failed with this message.
    #[error("{}; {CONTAINER_HINT}", format_namespace_error(.0))]
    Restricted(String),
}

/// Checks that [`mount_namespace_command`] works on this machine.
///
/// # Errors
/// Returns an error, with a suggested fix, if `unshare` is missing or not permitted.
pub fn check_can_mount() -> Result<(), MountError> {
    let output = mount_namespace_command(Path::new("true")).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    if output.status.success() { Ok(()) } else { Err(MountError::Restricted(stderr)) }
}

/// Formats an error message, with suggested fixes, from the stderr of a failed `unshare`.
pub fn format_namespace_error(stderr: &str) -> String {
    format!(
        "cannot create namespaces as this user ({stderr}). Some distributions restrict them. Allow them with\n  \
         sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0   (Ubuntu 23.10 and later)\n  \
         sudo sysctl kernel.unprivileged_userns_clone=1               (older Debian)\n\
         or run the command with sudo"
    )
}
