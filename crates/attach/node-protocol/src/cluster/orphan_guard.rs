//! A guard process that kills the node processes if the simulator itself is killed.
//!
//! When the simulator is killed, a node that is waiting for an event reads end of input and exits. A node that is
//! looping or waiting for a child process keeps running.
//!
//! The kernel can kill a process when its parent exits, but requesting this requires code between `fork` and `exec`,
//! which safe Rust cannot express. Instead, the simulator sends the list of process groups to a shell through a pipe.
//! Only the simulator holds the write end, so the pipe closes when the simulator exits for any reason. The shell then
//! kills the remaining groups.

use rustix::process::{Pid, Signal, kill_process_group};
use schism_sim::host::lock;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{Mutex, OnceLock};

/// Tracks the process group IDs added with `+` and removed with `-`, and kills the remaining groups at end of input.
const GUARD_SCRIPT: &str = r#"
trap '' HUP INT TERM
groups=' '
while read -r change group; do
  case $change in
    +) groups="$groups$group " ;;
    -) groups="${groups%% $group *} ${groups#* $group }" ;;
  esac
done
for group in $groups; do kill -KILL "-$group"; done
"#;

/// The pipe to the guard process, or `None` if no shell could be started.
static GUARD: OnceLock<Option<Mutex<ChildStdin>>> = OnceLock::new();

/// A process group that is killed when this process exits.
pub(crate) struct GuardedGroup(Pid);

impl GuardedGroup {
    /// Registers a process group with the guard. `leader` is the group's leader, and is a child of this process.
    ///
    /// The child is unguarded for a few microseconds between spawning and registration. If this process is killed in
    /// that window, the child exits only if it reads end of input.
    pub(crate) fn new(leader: Pid) -> GuardedGroup {
        notify_guard('+', leader);
        GuardedGroup(leader)
    }

    /// Kills the group. Call this before reaping the leader, because the leader's process ID can be reused once the
    /// leader is reaped.
    pub(crate) fn kill(self) {
        let _ = kill_process_group(self.0, Signal::KILL);
        notify_guard('-', self.0);
    }
}

fn notify_guard(change: char, group: Pid) {
    let guard = GUARD.get_or_init(|| spawn_guard().ok().map(Mutex::new));
    if let Some(pipe) = guard {
        // Ignore errors: a missing guard only matters if this process is killed too.
        let _ = lock(pipe).write_all(format!("{change} {}\n", group.as_raw_nonzero()).as_bytes());
    }
}

/// Spawns the guard in its own process group, so that terminal signals to this process do not reach it.
fn spawn_guard() -> io::Result<ChildStdin> {
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", GUARD_SCRIPT, "schism-guard"])
        .current_dir("/")
        .process_group(0);
    let mut shell = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    shell.stdin.take().ok_or_else(|| io::ErrorKind::BrokenPipe.into())
}
