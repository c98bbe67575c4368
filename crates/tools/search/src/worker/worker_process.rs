//! A child process that handles requests for its parent, so that a crash or hang affects only that work.
//!
//! Requests go to the worker's stdin and replies come from its stdout, as one line of JSON each. The parent uses
//! [`WorkerProcess`]. The child uses [`read_setup_message`], [`read_requests`] and [`send_reply`].

use super::stderr_tail::StderrTail;
use crate::runner::watchdog;
use schism_sim::sim::StepCounter;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// The number of stderr lines to keep.
const TAIL_LINES: usize = 12;
/// The interval between heartbeats. It is well below the shortest timeout, which is one second.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// The time to wait for output that an exited worker left in its pipes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that a worker may take to exit after finishing its work.
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(6);

/// The reason why a worker did not reply.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerError {
    /// The process could not be started.
    #[error("cannot start a worker process: {0}")]
    Spawn(io::Error),
    /// The exit status of the process could not be read.
    #[error("cannot wait for a worker process: {0}")]
    Wait(io::Error),
    /// The process exited.
    #[error("the worker process exited with {status}{}{stderr}", if .stderr.is_empty() { "" } else { ": " })]
    Exited {
        /// The exit status or signal.
        status: ExitStatus,
        /// The last lines of stderr without backtraces, separated by semicolons.
        stderr: String,
    },
    /// The reply did not arrive in time.
    #[error("the worker process timed out")]
    TimedOut,
    /// The reply is no longer needed.
    #[error("the request to the worker process was cancelled")]
    Cancelled,
    /// The reply is not of the expected type.
    #[error("invalid reply from the worker process: {0}")]
    Protocol(#[from] serde_json::Error),
}

/// A handle to a worker process. Dropping it kills the process.
pub struct WorkerProcess {
    process: Child,
    stdout: Receiver<String>,
    stderr: StderrTail,
}

impl WorkerProcess {
    /// Starts a worker. `on_stderr` receives each line of its stderr, including the line break.
    ///
    /// # Errors
    /// Returns [`WorkerError::Spawn`] if the process cannot be started.
    pub fn spawn(
        mut command: Command,
        on_stderr: impl Fn(&str) + Send + 'static,
    ) -> Result<WorkerProcess, WorkerError> {
        WorkerProcess::spawn_with_streams(command.stdin(Stdio::piped()).stdout(Stdio::piped()), on_stderr)
    }

    /// Like [`WorkerProcess::spawn`], but keeps the stdin and stdout configuration of `command`.
    ///
    /// # Errors
    /// Returns [`WorkerError::Spawn`] if the process cannot be started.
    #[expect(clippy::missing_panics_doc, reason = "this function pipes stderr")]
    pub fn spawn_with_streams(
        command: &mut Command,
        on_stderr: impl Fn(&str) + Send + 'static,
    ) -> Result<WorkerProcess, WorkerError> {
        let mut process = command.stderr(Stdio::piped()).spawn().map_err(WorkerError::Spawn)?;

        let (sender, stdout) = channel();
        if let Some(pipe) = process.stdout.take() {
            std::thread::spawn(move || forward_lines(pipe, &sender));
        }

        let pipe = process.stderr.take().expect("stderr should be piped");
        let stderr = StderrTail::spawn(pipe, TAIL_LINES, move |line| {
            on_stderr(line);
            is_worth_keeping(line).then(|| line.trim().to_owned())
        });

        Ok(WorkerProcess {
            process,
            stdout,
            stderr,
        })
    }

    /// Sends a request. If the worker has exited, the next [`WorkerProcess::receive`] reports the error.
    pub fn send(&mut self, request: &impl Serialize) {
        if let Some(stdin) = &mut self.process.stdin {
            let _ = write_line(stdin, request);
        }
    }

    /// Waits for the next reply, for up to `timeout` of wall-clock time since the last [heartbeat](send_heartbeats).
    ///
    /// # Errors
    /// Returns an error if the worker exits, times out, or sends an invalid reply. The worker must not be used
    /// afterwards.
    pub fn receive<T: DeserializeOwned>(&mut self, timeout: Duration) -> Result<T, WorkerError> {
        self.receive_while(timeout, &|| true)
    }

    /// Like [`WorkerProcess::receive`], but gives up once `is_needed` returns `false`.
    pub(super) fn receive_while<T: DeserializeOwned>(
        &mut self,
        timeout: Duration,
        is_needed: &dyn Fn() -> bool,
    ) -> Result<T, WorkerError> {
        // Each empty line is a heartbeat, and starts the wait again.
        let next_line = || watchdog::wait(&self.stdout, timeout, is_needed, || Some(0));
        let mut line = next_line();
        while line.as_ref().is_ok_and(String::is_empty) {
            line = next_line();
        }

        match line {
            Ok(line) => Ok(serde_json::from_str(&line)?),
            Err(RecvTimeoutError::Timeout) if !is_needed() => Err(WorkerError::Cancelled),
            Err(RecvTimeoutError::Timeout) => Err(WorkerError::TimedOut),
            Err(RecvTimeoutError::Disconnected) => Err(WorkerError::Exited {
                status: self.kill()?,
                stderr: self.stderr_tail(),
            }),
        }
    }

    /// Waits for the worker to exit, and kills it if the number that `progress` returns stays the same for `timeout` of
    /// wall-clock time. It is also killed a grace period after `is_done` first returns `true`.
    ///
    /// # Errors
    /// Returns [`WorkerError::TimedOut`] if the worker has made no progress.
    pub fn wait(
        &mut self,
        timeout: Duration,
        progress: impl Fn() -> u64,
        is_done: impl Fn() -> bool,
    ) -> Result<(), WorkerError> {
        let started_at = Instant::now();
        let mut done_at: Option<Instant> = None;
        let mut stall = watchdog::Stall::default();

        let mut result = Ok(());
        while let Ok(None) = self.process.try_wait() {
            if done_at.is_some_and(|at| at.elapsed() >= EXIT_GRACE_PERIOD) {
                break;
            }

            // Polling every millisecond would cost a tenth of a long run's CPU time.
            let interval = (started_at.elapsed() / 32).clamp(Duration::from_millis(1), Duration::from_millis(50));
            std::thread::sleep(interval);
            if done_at.is_none() && is_done() {
                done_at = Some(Instant::now());
            }

            stall.record(Some(progress()), interval);
            if stall.duration() >= timeout {
                result = Err(WorkerError::TimedOut);
                break;
            }
        }

        let _ = self.process.kill();
        result
    }

    /// Returns the output that a worker has left in its pipe after [`WorkerProcess::wait`].
    pub fn drain_stdout(&self) -> String {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let mut output = String::new();
        while let Some(remaining) = deadline.checked_duration_since(Instant::now()) {
            let Ok(line) = self.stdout.recv_timeout(remaining) else {
                break;
            };
            output += &line;
            output.push('\n');
        }
        output
    }

    /// Kills the worker if it is still running, and returns its exit status.
    ///
    /// # Errors
    /// Returns an error if the status cannot be read.
    pub fn kill(&mut self) -> Result<ExitStatus, WorkerError> {
        let _ = self.process.kill();
        self.process.wait().map_err(WorkerError::Wait)
    }

    /// Kills the worker if it is still running, and returns the end of its stderr, as in [`WorkerError::Exited`].
    pub fn stderr_tail(&mut self) -> String {
        let _ = self.process.kill();
        self.stderr.wait_for_lines(DRAIN_TIMEOUT).join("; ")
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends each line of `pipe` to `sender`, until either is closed.
fn forward_lines(pipe: ChildStdout, sender: &Sender<String>) {
    for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
        let sent = sender.send(String::from_utf8_lossy(&line).into());
        if sent.is_err() {
            return;
        }
    }
}

/// Returns `false` for a line of stderr that is blank, progress or part of a backtrace, and would displace the error
/// message.
fn is_worth_keeping(line: &str) -> bool {
    let is_backtrace = [" ", "stack backtrace:", "note: "]
        .iter()
        .any(|start| line.starts_with(start));
    !is_backtrace && !line.starts_with(schism_run::progress::PREFIX) && !line.trim().is_empty()
}

fn write_line(mut pipe: impl Write, message: &impl Serialize) -> io::Result<()> {
    pipe.write_all((serde_json::to_string(message)? + "\n").as_bytes())?;
    pipe.flush()
}

/// Reads the first message from stdin without starting a thread. Called by the worker.
///
/// # Errors
/// Returns an error if stdin cannot be read or the message is not a valid `T`.
pub fn read_setup_message<T: DeserializeOwned>() -> io::Result<T> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

/// Returns an iterator over the remaining requests. Called by the worker.
///
/// This process exits as soon as stdin is closed, even in the middle of a request. A closed stdin means that the parent
/// has finished or crashed.
pub fn read_requests<T: DeserializeOwned>() -> impl Iterator<Item = serde_json::Result<T>> {
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let sent = sender.send(line);
            if sent.is_err() {
                return;
            }
        }
        std::process::exit(0);
    });
    lines.into_iter().map(|line| serde_json::from_str(&line))
}

/// Writes empty lines to stdout for as long as the simulations of this thread advance, so that the parent does not take
/// a slow run for a hung one. Called by the worker.
pub fn send_heartbeats() {
    let steps = Arc::<StepCounter>::default();
    steps.clone().install();

    std::thread::spawn(move || {
        let mut last_step = None;
        loop {
            std::thread::sleep(HEARTBEAT_INTERVAL);
            let step = steps.current_step();
            if step == last_step {
                continue;
            }

            last_step = step;
            let written = writeln!(io::stdout());
            if written.is_err() {
                return;
            }
        }
    });
}

/// Writes a reply to stdout. Called by the worker.
///
/// # Errors
/// Returns an error if the parent has closed the pipe.
pub fn send_reply(message: &impl Serialize) -> io::Result<()> {
    write_line(io::stdout().lock(), message)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use std::cell::Cell;

    const TIMEOUT: Duration = Duration::from_millis(20);

    /// Starts a worker that exits when its input is closed.
    fn start_worker() -> WorkerProcess {
        WorkerProcess::spawn(Command::new("cat"), |_| ()).unwrap()
    }

    #[test]
    fn worker_without_progress_is_killed() {
        let mut worker = start_worker();
        let result = worker.wait(TIMEOUT, || 0, || false);

        assert!(matches!(result, Err(WorkerError::TimedOut)), "{result:?}");
        assert_eq!(worker.process.wait().unwrap().code(), None);
    }

    #[test]
    fn worker_with_progress_outlasts_the_timeout() {
        let mut worker = start_worker();
        let stdin = Cell::new(worker.process.stdin.take());
        let polls = Cell::new(0);
        let progress = || {
            polls.update(|polls| polls + 1);
            // Each poll takes at least a millisecond.
            if u128::from(polls.get()) > 2 * TIMEOUT.as_millis() {
                drop(stdin.take());
            }
            polls.get()
        };

        worker.wait(TIMEOUT, progress, || false).unwrap();
        assert!(worker.process.wait().unwrap().success());
    }
}
