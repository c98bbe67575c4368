//! A child process that does work for its parent, so that a crash or a hang costs only that work.
//!
//! Requests go to the worker's standard input and replies come from its standard output, one line of JSON each. [`Worker`] is the
//! parent's side; [`read_setup`], [`requests`] and [`reply`] are the child's.

use super::stderr::StderrTail;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// How many lines of a worker's standard error are kept.
const TAIL_LINES: usize = 12;
/// How long to wait for output that a dead worker left in its pipes.
const DRAIN: Duration = Duration::from_secs(1);
/// How long a worker that has done its work may take to exit.
const GRACE: Duration = Duration::from_secs(6);

/// The reason why a worker did not reply.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerError {
    /// The process could not be started.
    #[error("no process could be started: {0}")]
    Spawn(io::Error),
    /// The process ended.
    #[error("its process ended with {status}{}{stderr}", if .stderr.is_empty() { "" } else { ": " })]
    Died {
        /// Its exit status or signal, as text.
        status: String,
        /// The last lines of its standard error, without backtraces, separated by semicolons.
        stderr: String,
    },
    /// The reply did not arrive in time.
    #[error("it hung")]
    TimedOut,
    /// The reply is not of the expected type.
    #[error("its process answered something else: {0}")]
    Protocol(#[from] serde_json::Error),
}

/// A running worker. It is killed when this is dropped.
pub struct Worker {
    process: Child,
    stdout: Receiver<String>,
    stderr: StderrTail,
}

impl Worker {
    /// Starts a worker. `on_stderr` receives each line of its standard error, with the line break.
    ///
    /// # Errors
    /// [`WorkerError::Spawn`].
    pub fn spawn(mut command: Command, on_stderr: impl Fn(&str) + Send + 'static) -> Result<Worker, WorkerError> {
        Worker::spawn_with_streams(command.stdin(Stdio::piped()).stdout(Stdio::piped()), on_stderr)
    }

    /// As [`Worker::spawn`], with the standard input and output that `command` has.
    pub(crate) fn spawn_with_streams(
        command: &mut Command,
        on_stderr: impl Fn(&str) + Send + 'static,
    ) -> Result<Worker, WorkerError> {
        let mut process = command.stderr(Stdio::piped()).spawn().map_err(WorkerError::Spawn)?;
        let (sender, stdout) = channel();
        if let Some(pipe) = process.stdout.take() {
            let mut lines = BufReader::new(pipe).split(b'\n').map_while(Result::ok);
            std::thread::spawn(move || lines.all(|line| sender.send(String::from_utf8_lossy(&line).into()).is_ok()));
        }
        let stderr = StderrTail::follow(process.stderr.take().expect("it is a pipe"), TAIL_LINES, move |line| {
            on_stderr(line);
            // A backtrace says where something happened, not what.
            let is_backtrace = [" ", "stack backtrace:", "note: "].iter().any(|start| line.starts_with(start));
            Some(line.trim().to_owned()).filter(|line| !is_backtrace && !line.is_empty())
        });
        Ok(Worker { process, stdout, stderr })
    }

    /// Sends a request. If the worker has died, the next [`Worker::receive`] reports it.
    pub fn send(&mut self, request: &impl Serialize) {
        if let Some(stdin) = &mut self.process.stdin {
            let _ = write_line(stdin, request);
        }
    }

    /// Waits up to `timeout` of wall-clock time for the next reply.
    ///
    /// # Errors
    /// If the worker dies, takes longer, or writes something else. It must not be used again.
    pub fn receive<T: DeserializeOwned>(&mut self, timeout: Duration) -> Result<T, WorkerError> {
        match self.stdout.recv_timeout(timeout) {
            Ok(line) => Ok(serde_json::from_str(&line)?),
            Err(RecvTimeoutError::Timeout) => Err(WorkerError::TimedOut),
            Err(RecvTimeoutError::Disconnected) => {
                let (status, stderr) = self.kill();
                Err(WorkerError::Died { status, stderr })
            }
        }
    }

    /// Waits for the worker to exit, and returns its standard output. Once `is_done` holds, the worker has [`GRACE`] left.
    pub(crate) fn wait(&mut self, is_done: impl Fn() -> bool) -> String {
        let mut done_at = None;
        while matches!(self.process.try_wait(), Ok(None)) && done_at.is_none_or(|at: Instant| at.elapsed() < GRACE) {
            std::thread::sleep(Duration::from_millis(1));
            done_at = done_at.or_else(|| is_done().then(Instant::now));
        }
        let _ = self.process.kill();
        let deadline = Instant::now() + DRAIN;
        let lines =
            std::iter::from_fn(|| self.stdout.recv_timeout(deadline.checked_duration_since(Instant::now())?).ok());
        lines.map(|line| line + "\n").collect()
    }

    /// Kills the worker if it still runs. Returns the `status` and `stderr` that [`WorkerError::Died`] describes.
    pub fn kill(&mut self) -> (String, String) {
        let _ = self.process.kill();
        let status = self.process.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
        (status, self.stderr.lines(DRAIN).join("; "))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn write_line(mut pipe: impl Write, message: &impl Serialize) -> io::Result<()> {
    pipe.write_all((serde_json::to_string(message)? + "\n").as_bytes())?;
    pipe.flush()
}

/// In a worker: reads the first message, without starting a thread.
///
/// # Errors
/// If standard input has no such message.
pub fn read_setup<T: DeserializeOwned>() -> io::Result<T> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

/// In a worker: returns the remaining requests. When standard input ends, the parent is done or dead, and this process exits at
/// once, even during a request.
pub fn requests<T: DeserializeOwned>() -> impl Iterator<Item = serde_json::Result<T>> {
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        if io::stdin().lines().map_while(Result::ok).all(|line| sender.send(line).is_ok()) {
            std::process::exit(0);
        }
    });
    lines.into_iter().map(|line| serde_json::from_str(&line))
}

/// In a worker: sends a reply.
///
/// # Errors
/// If the parent has closed the pipe.
pub fn reply(message: &impl Serialize) -> io::Result<()> {
    write_line(io::stdout().lock(), message)
}
