//! A process group, which contains a process and its descendants. The group is killed on request, or at the latest when
//! the simulator exits for any reason.

use super::EnvironmentError;
use super::interruptible_pipe::InterruptiblePipe;
#[cfg(unix)]
use super::orphan_guard::GuardedGroup;
#[cfg(unix)]
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The environment variable that holds the salt from which a course's held-out seeds are derived. This variable is
/// never passed to node programs.
pub const SALT_VAR: &str = "SCHISM_COURSE_SALT";

/// The standard input, output and error of a process.
pub(crate) type StdioPipes = (
    InterruptiblePipe<ChildStdin>,
    InterruptiblePipe<ChildStdout>,
    InterruptiblePipe<ChildStderr>,
);

/// A wrapper that starts programs in a sandbox.
pub struct SandboxLauncher {
    /// The arguments prepended to every command line.
    pub prefix: Vec<String>,
    /// The function that spawns the complete command.
    pub spawn: fn(&mut Command) -> io::Result<Child>,
}

static LAUNCHER: OnceLock<SandboxLauncher> = OnceLock::new();

/// Sets the launcher for all subsequently started programs. Only the first call has an effect.
pub fn set_launcher(launcher: SandboxLauncher) {
    LAUNCHER.get_or_init(|| launcher);
}

/// A running process and, on Unix, the process group that it leads.
pub(crate) struct ProcessGroup {
    process: Child,
    /// The registration with the guard, or `None` once the group has been killed.
    #[cfg(unix)]
    guarded: Option<GuardedGroup>,
    /// Whether the group has been killed. Shared with the pipes.
    is_terminated: Arc<AtomicBool>,
}

impl ProcessGroup {
    /// Spawns the process for `node` from a command line and returns it with its pipes.
    ///
    /// # Errors
    /// Returns an error if the program does not exist or cannot be started.
    pub(crate) fn spawn(argv: &[String], node: &str) -> Result<(ProcessGroup, StdioPipes), EnvironmentError> {
        let launcher = LAUNCHER.get();
        // Resolving an interpreter runs it without the launcher, so a path into a submission must not be resolved.
        let program = PathBuf::from(&argv[0]);
        let program = if argv[0].contains('/') {
            program
        } else {
            schism_process::resolve_interpreter(program)
        };
        let prefix = launcher
            .into_iter()
            .flat_map(|launcher| &launcher.prefix)
            .map(OsStr::new);
        let mut arguments = prefix
            .chain([program.as_os_str()])
            .chain(argv[1..].iter().map(OsStr::new));
        let mut command = Command::new(arguments.next().expect("the command line is not empty"));
        command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        // Without a fixed hash seed, Python iterates over sets of strings in a different order in each run.
        command.env("PYTHONHASHSEED", "0").env("SCHISM_NODE", node);
        // Graded programs must not be able to derive the held-out seeds.
        command.env_remove(SALT_VAR);
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let spawn = launcher.map_or(Command::spawn as fn(&mut Command) -> io::Result<Child>, |launcher| {
            launcher.spawn
        });
        let mut process = spawn(&mut command).map_err(|error| match error.kind() {
            ErrorKind::NotFound => EnvironmentError(format!(
                "program `{}` not found; install it, add it to PATH or specify its full path",
                argv[0]
            )),
            _ => EnvironmentError(format!("cannot start `{}`: {error}", argv.join(" "))),
        })?;
        let streams = (process.stdin.take(), process.stdout.take(), process.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = streams else {
            unreachable!("all three streams are pipes")
        };
        #[cfg(unix)]
        let guarded = Some(GuardedGroup::new(Pid::from_child(&process)));
        let is_terminated = Arc::default();
        let stdin = InterruptiblePipe::new_writer(stdin, &is_terminated)
            .map_err(|error| EnvironmentError(format!("cannot set up the pipe to a node: {error}")))?;
        let streams = (
            stdin,
            InterruptiblePipe::new(stdout, &is_terminated),
            InterruptiblePipe::new(stderr, &is_terminated),
        );
        let group = ProcessGroup {
            process,
            #[cfg(unix)]
            guarded,
            is_terminated,
        };
        Ok((group, streams))
    }

    /// Returns `true` if the process has exited. The process is not reaped, so its ID stays reserved and its group can
    /// still be killed.
    pub(crate) fn has_exited(&mut self) -> bool {
        #[cfg(unix)]
        {
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
            self.guarded.is_none() || !matches!(waitid(WaitId::Pid(Pid::from_child(&self.process)), options), Ok(None))
        }
        #[cfg(not(unix))]
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// Kills the remaining processes of the group and returns the exit status of the leader.
    ///
    /// # Errors
    /// Returns an error if waiting for the process fails.
    pub(crate) fn terminate(&mut self) -> io::Result<ExitStatus> {
        #[cfg(unix)]
        if let Some(guarded) = self.guarded.take() {
            guarded.kill();
        }
        #[cfg(not(unix))]
        let _ = self.process.kill();
        let status = self.process.wait();
        self.is_terminated.store(true, Ordering::SeqCst);
        status
    }
}
