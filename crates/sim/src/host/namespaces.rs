//! This program in another role, in namespaces of its own, where it may do what needs root elsewhere: run other people's programs in
//! a sandbox, mount file systems.

use std::path::Path;
use std::process::Command;

/// What `unshare` is to make, and how its child ends.
const NAMESPACES: [&str; 6] = ["--pid", "--fork", "--kill-child=KILL", "--mount", "--mount-proc", "--net"];
/// And of users: in it this user is root, and may make the others.
const USERS: [&str; 2] = ["--user", "--map-root-user"];

/// What a container must be given in which file systems are mounted.
pub(crate) const IN_A_CONTAINER: &str =
    "a container needs `--device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined`";

/// The command that runs this program, in a role, in namespaces of its own.
///
/// Whatever dies first, the kernel ends the rest: `setpriv` has `unshare` killed when the thread that starts it ends,
/// `--kill-child` has this program killed when `unshare` dies, and it is the first process of a process namespace, with which
/// all others end.
pub fn contained(program: &Path, role: &str, has_users: bool) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]).args(has_users.then_some(USERS).into_iter().flatten());
    command.args(NAMESPACES).arg(program).arg(role);
    command
}

/// The command that runs a program where it may mount file systems, which no other program sees.
pub fn mounting(program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(USERS).arg("--mount").arg(program);
    command
}

/// The reason why [`mounting`] does not work on this machine.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MountError {
    /// `unshare` could not be started.
    #[error("there is no command `unshare` (Debian's package util-linux): {0}")]
    NoUnshare(#[from] std::io::Error),
    /// `unshare` failed with this message.
    #[error("{}; {IN_A_CONTAINER}", restricted(.0))]
    Restricted(String),
}

/// Checks that [`mounting`] works here.
///
/// # Errors
/// If it does not; the message has the remedy.
pub fn may_mount() -> Result<(), MountError> {
    let done = mounting(Path::new("true")).output()?;
    let complaint = String::from_utf8_lossy(&done.stderr).trim().to_owned();
    if done.status.success() { Ok(()) } else { Err(MountError::Restricted(complaint)) }
}

/// What to say when `unshare` complains.
pub fn restricted(complaint: &str) -> String {
    format!(
        "this user may not make namespaces ({complaint}). Some distributions restrict them: allow them with\n  \
         sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0   (Ubuntu 23.10 and later)\n  \
         sudo sysctl kernel.unprivileged_userns_clone=1               (older Debian)\n\
         or run the command with sudo"
    )
}
