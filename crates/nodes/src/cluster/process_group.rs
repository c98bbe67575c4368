//! A process with all that it has started, which ends when nobody needs it: at the latest with this process, however that
//! ends.

use super::Broken;
#[cfg(unix)]
use super::guard::Guarded;
use super::pipe::Pipe;
#[cfg(unix)]
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use std::io::{self, ErrorKind};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The variable that no program gets to see: the salt of a course's held-out seeds.
pub(crate) const SALT: &str = "SCHISM_COURSE_SALT";

/// The three streams of a process.
pub(crate) type Streams = (Pipe<ChildStdin>, Pipe<ChildStdout>, Pipe<ChildStderr>);

/// How programs are started in a sandbox.
pub(crate) struct Launcher {
    /// What stands before each command line.
    pub words: Vec<String>,
    /// Starts the whole.
    pub spawn: fn(&mut Command) -> io::Result<Child>,
}

static LAUNCHER: OnceLock<Launcher> = OnceLock::new();

/// From now on all programs are started in this way.
pub(crate) fn launch_by(launcher: Launcher) {
    LAUNCHER.get_or_init(|| launcher);
}

/// A running process, and the group of processes that it leads (on Unix).
pub(crate) struct ProcessGroup {
    process: Child,
    /// Until it has been ended.
    #[cfg(unix)]
    guarded: Option<Guarded>,
    /// Whether it has been ended; its pipes know, too.
    is_over: Arc<AtomicBool>,
}

impl ProcessGroup {
    /// Starts a process of this command line for a node, and returns its streams.
    ///
    /// # Errors
    /// When there is no such program, or it cannot be started.
    pub(crate) fn start(words: &[String], node: &str) -> Result<(ProcessGroup, Streams), Broken> {
        let launcher = LAUNCHER.get();
        let mut line = launcher.map_or(&[][..], |launcher| &launcher.words).iter().chain(words);
        let mut command = Command::new(line.next().expect("a command line has a word"));
        command.args(line).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // Python's order of a set of strings would differ from run to run.
        command.env("PYTHONHASHSEED", "0").env("SCHISM_NODE", node);
        // What decides which seeds a class does not know is none of its programs' business.
        command.env_remove(SALT);
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let spawn = launcher.map_or(Command::spawn as fn(&mut Command) -> io::Result<Child>, |launcher| launcher.spawn);
        let mut process = spawn(&mut command).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Broken(format!(
                "there is no program `{}` on this machine: install it, put it on the PATH, or name it by its path",
                words[0]
            )),
            _ => Broken(format!("`{}` cannot be started: {error}", words.join(" "))),
        })?;
        let streams = (process.stdin.take(), process.stdout.take(), process.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = streams else { unreachable!("all three streams are pipes") };
        #[cfg(unix)]
        let guarded = Some(Guarded::new(Pid::from_child(&process)));
        let is_over = Arc::default();
        let stdin = Pipe::to_write(stdin, &is_over).map_err(|error| Broken(format!("a pipe to a node: {error}")))?;
        let streams = (stdin, Pipe::new(stdout, &is_over), Pipe::new(stderr, &is_over));
        let group = ProcessGroup {
            process,
            #[cfg(unix)]
            guarded,
            is_over,
        };
        Ok((group, streams))
    }

    /// Whether the process has ended. It is not waited for: its number stays its own, and its group can be killed.
    pub(crate) fn has_ended(&mut self) -> bool {
        #[cfg(unix)]
        {
            let ends = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
            self.guarded.is_none() || !matches!(waitid(WaitId::Pid(Pid::from_child(&self.process)), ends), Ok(None))
        }
        #[cfg(not(unix))]
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// Stops all of it, or lets it go on. On other systems than Unix it goes on.
    pub(crate) fn pause(&self, is_paused: bool) {
        #[cfg(unix)]
        if self.guarded.is_some() {
            let signal = if is_paused { Signal::STOP } else { Signal::CONT };
            let _ = kill_process_group(Pid::from_child(&self.process), signal);
        }
        #[cfg(not(unix))]
        let _ = is_paused;
    }

    /// Kills what is left of it, and says how the process ended.
    ///
    /// # Errors
    /// When that is not known.
    pub(crate) fn end(&mut self) -> io::Result<ExitStatus> {
        #[cfg(unix)]
        if let Some(guarded) = self.guarded.take() {
            guarded.kill();
        }
        #[cfg(not(unix))]
        let _ = self.process.kill();
        let status = self.process.wait();
        self.is_over.store(true, Ordering::SeqCst);
        status
    }
}
