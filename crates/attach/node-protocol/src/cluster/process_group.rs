//! A process group, which contains a process and its descendants. The group is killed on request, or at the latest when
//! the simulator exits for any reason.

use super::error::EnvironmentError;
use super::interruptible_pipe::InterruptiblePipe;
#[cfg(unix)]
use super::orphan_guard::GuardedGroup;
#[cfg(unix)]
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The environment variable that holds the salt from which a course's held-out seeds are derived. This variable is
/// never passed to node programs.
pub const SALT_VAR: &str = "SCHISM_COURSE_SALT";

/// The standard input, output and error of a process.
pub(crate) struct StdioPipes {
    pub stdin: InterruptiblePipe<ChildStdin>,
    pub stdout: InterruptiblePipe<ChildStdout>,
    pub stderr: InterruptiblePipe<ChildStderr>,
}

impl StdioPipes {
    fn take(process: &mut Child, is_terminated: &Arc<AtomicBool>) -> io::Result<StdioPipes> {
        let stdin = process.stdin.take().expect("the stream is a pipe");
        let stdout = process.stdout.take().expect("the stream is a pipe");
        let stderr = process.stderr.take().expect("the stream is a pipe");

        Ok(StdioPipes {
            stdin: InterruptiblePipe::new_writer(stdin, is_terminated)?,
            stdout: InterruptiblePipe::new(stdout, is_terminated),
            stderr: InterruptiblePipe::new(stderr, is_terminated),
        })
    }
}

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

/// Returns whether a process with this status was killed from outside its sandbox. The first process of a PID namespace
/// receives no signal from within.
#[cfg(unix)]
pub(crate) fn was_killed_from_outside(status: ExitStatus) -> bool {
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    LAUNCHER.get().is_some() && signal == Some(rustix::process::Signal::KILL.as_raw())
}

/// Returns the command that runs `argv` as `node`, behind the arguments `prefix` of a launcher.
fn node_command(prefix: &[String], argv: &[String], node: &str) -> Command {
    // Resolving an interpreter runs it without the launcher, so a path into a submission must not be resolved.
    let program = PathBuf::from(&argv[0]);
    let program = if argv[0].contains('/') {
        program
    } else {
        schism_linux::resolve_interpreter(program)
    };

    let mut command = match prefix {
        [] => Command::new(program),
        [launcher, launcher_arguments @ ..] => {
            let mut command = Command::new(launcher);
            command.args(launcher_arguments).arg(program);
            command
        }
    };
    command
        .args(&argv[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());

    // Without a fixed hash seed, Python iterates over sets of strings in a different order in each run.
    command.env("PYTHONHASHSEED", "0").env("SCHISM_NODE", node);
    // Graded programs must not be able to derive the held-out seeds.
    command.env_remove(SALT_VAR);
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    command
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
        let spawned = match LAUNCHER.get() {
            Some(launcher) => (launcher.spawn)(&mut node_command(&launcher.prefix, argv, node)),
            None => node_command(&[], argv, node).spawn(),
        };
        let mut process = spawned.map_err(|error| match error.kind() {
            ErrorKind::NotFound => EnvironmentError::NotFound {
                program: argv[0].clone(),
            },
            _ => EnvironmentError::Spawn {
                command: argv.join(" "),
                error,
            },
        })?;
        #[cfg(unix)]
        let guarded = Some(GuardedGroup::new(Pid::from_child(&process)));

        let is_terminated = Arc::default();
        let pipes = StdioPipes::take(&mut process, &is_terminated).map_err(EnvironmentError::Pipe)?;
        let group = ProcessGroup {
            process,
            #[cfg(unix)]
            guarded,
            is_terminated,
        };
        Ok((group, pipes))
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
