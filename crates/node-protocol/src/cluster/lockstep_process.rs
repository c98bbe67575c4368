//! A lockstep node process. It receives each event as one line and responds with lines that end in a `done` marker.
//!
//! Simulated time is frozen while the simulator waits for the response. A watchdog thread kills the process after a
//! wall-clock timeout. Because a timeout depends on the machine, it aborts the run instead of producing a verdict.

#![allow(clippy::disallowed_methods, reason = "processes that hang are detected in real time")]

use super::abbreviation::abbreviate;
use super::interruptible_pipe::InterruptiblePipe;
use super::output_parser::{self, NodeOutput};
use super::process_group::ProcessGroup;
use super::stderr_capture::StderrCapture;
use super::{EnvironmentError, NodeError};
use schism::host::lock;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{ChildStdin, ChildStdout};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The maximum length of a line of node output, in bytes.
pub(crate) const MAX_LINE_BYTES: usize = 4 << 20;
/// The maximum number of output lines per event.
const MAX_LINES_PER_EVENT: usize = 10_000;
/// The maximum output per event, in bytes.
const MAX_BYTES_PER_EVENT: usize = 64 << 20;
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between checks for process exit once its output is closed.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The maximum time that the startup check waits for the program to respond or exit. Some programs take seconds to fail
/// on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

/// The environment variable that sets the response timeout, in seconds.
const TIMEOUT_VAR: &str = "SCHISM_NODES_TIMEOUT";
const DEFAULT_TIMEOUT_S: u64 = 60;

/// Returns the maximum wall-clock time that a process may take to respond to an event. If a process takes longer, the
/// run ends without a verdict.
///
/// # Errors
/// Returns an error if `SCHISM_NODES_TIMEOUT` is set but is not an integer from 1 to 86400.
pub fn response_timeout() -> Result<Duration, String> {
    let Some(text) = std::env::var_os(TIMEOUT_VAR) else {
        return Ok(Duration::from_secs(DEFAULT_TIMEOUT_S));
    };
    let seconds = text
        .to_str()
        .and_then(|text| text.parse().ok())
        .filter(|seconds| (1..=86_400).contains(seconds));
    seconds
        .map(Duration::from_secs)
        .ok_or_else(|| format!("{TIMEOUT_VAR}: expected a number of seconds from 1 to 86400"))
}

/// A running lockstep node process, which is killed on drop.
pub(crate) struct LockstepChild {
    watchdog: Arc<WatchdogState>,
    stdin: InterruptiblePipe<ChildStdin>,
    stdout: BufReader<InterruptiblePipe<ChildStdout>>,
    line: Vec<u8>,
    stderr: StderrCapture,
    /// The number of events sent so far.
    event_count: u64,
    timeout: Duration,
    started_at: Instant,
}

/// The state shared between a process's owner and its watchdog thread.
struct WatchdogState {
    group: Mutex<ProcessGroup>,
    /// The response deadline in milliseconds since the process started, or 0 if no response is pending.
    deadline_ms: AtomicU64,
    has_timed_out: AtomicBool,
    is_dropped: AtomicBool,
}

impl LockstepChild {
    /// Spawns the process for `node` from a command line.
    ///
    /// # Errors
    /// Returns an error if the program does not exist or cannot be started.
    pub(crate) fn spawn(argv: &[String], node: &str) -> Result<LockstepChild, EnvironmentError> {
        let timeout = response_timeout().map_err(EnvironmentError)?;
        let (group, (stdin, stdout, stderr)) = ProcessGroup::spawn(argv, node)?;
        let watchdog = Arc::new(WatchdogState {
            group: Mutex::new(group),
            deadline_ms: AtomicU64::new(0),
            has_timed_out: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        });
        let started_at = Instant::now();
        let thread_state = watchdog.clone();
        // A service test would otherwise report the thread as one of the service's.
        schism_core::clock::interpose::without_interposition(|| {
            thread::spawn(move || run_watchdog(&thread_state, started_at))
        });
        let stdout = BufReader::with_capacity(1 << 16, stdout);
        let stderr = StderrCapture::new(stderr);
        Ok(LockstepChild {
            watchdog,
            stdin,
            stdout,
            line: Vec::new(),
            stderr,
            event_count: 0,
            timeout,
            started_at,
        })
    }

    /// Sends one event line to the process and waits for its output.
    ///
    /// # Errors
    /// Returns an error if the process crashes, writes invalid output or times out.
    pub(crate) fn send_event(&mut self, event: &str) -> Result<NodeOutput, NodeError> {
        self.event_count += 1;
        let deadline = self.started_at.elapsed() + self.timeout;
        self.watchdog
            .deadline_ms
            .store(deadline.as_millis() as u64, Ordering::SeqCst);
        let output = self.exchange(event);
        self.watchdog.deadline_ms.store(0, Ordering::SeqCst);
        if self.watchdog.has_timed_out.load(Ordering::SeqCst) {
            return Err(NodeError::Environment(EnvironmentError(format!(
                "did not respond within {} s of real time to event {} ({}); check that it does not hang, omit \
                 `done` or close its output, or raise SCHISM_NODES_TIMEOUT (seconds) on a slow machine",
                self.timeout.as_secs(),
                self.event_count,
                abbreviate(event)
            ))));
        }
        output.map_err(NodeError::Program)
    }

    fn exchange(&mut self, event: &str) -> Result<NodeOutput, String> {
        let written = self.stdin.write_all(event.as_bytes()).and_then(|()| self.stdin.flush());
        if written.is_err() {
            return Err(self.describe_crash(event));
        }
        let (mut output, mut bytes) = (NodeOutput::default(), 0);
        for _ in 0..MAX_LINES_PER_EVENT {
            self.line.clear();
            let limit = MAX_LINE_BYTES as u64 + 1;
            let read = (&mut self.stdout).take(limit).read_until(b'\n', &mut self.line);
            if self.line.len() > MAX_LINE_BYTES {
                let start = String::from_utf8_lossy(&self.line[..80]);
                return Err(format!(
                    "wrote a line of more than {} MiB: `{start}...`",
                    MAX_LINE_BYTES >> 20
                ));
            }
            bytes += self.line.len();
            if bytes > MAX_BYTES_PER_EVENT {
                let event = abbreviate(event);
                return Err(format!(
                    "responded to event {} ({event}) with more than {} MiB",
                    self.event_count,
                    MAX_BYTES_PER_EVENT >> 20
                ));
            }
            if read.is_err() || self.line.last() != Some(&b'\n') {
                return Err(self.describe_crash(event));
            }
            let text = String::from_utf8_lossy(&self.line);
            match output_parser::parse_line(&mut output, text.trim()) {
                Ok(true) => return Ok(output),
                Ok(false) => {}
                Err(reason) => {
                    let line = abbreviate(text.trim());
                    return Err(format!(
                        "responded to event {} ({}) with a line that {reason}: `{line}`",
                        self.event_count,
                        abbreviate(event)
                    ));
                }
            }
        }
        Err(format!(
            "responded to event {} ({}) with more than {MAX_LINES_PER_EVENT} lines without writing `done`",
            self.event_count,
            abbreviate(event)
        ))
    }

    /// Waits for the process to exit after its output has closed, and returns a description of the exit.
    ///
    /// The verdict includes the exit status and the last lines of standard error, so this function waits for both, even
    /// on a slow machine. If the process keeps running, the watchdog kills it.
    fn describe_crash(&self, event: &str) -> String {
        while !lock(&self.watchdog.group).has_exited() {
            thread::sleep(EXIT_POLL_INTERVAL);
        }
        let status = lock(&self.watchdog.group).terminate();
        let event_description = format!("event {} ({})", self.event_count, abbreviate(event));
        self.stderr
            .describe_exit(status, &event_description, self.timeout + 2 * WATCHDOG_INTERVAL)
    }
}

impl Drop for LockstepChild {
    fn drop(&mut self) {
        self.watchdog.is_dropped.store(true, Ordering::SeqCst);
        let _ = lock(&self.watchdog.group).terminate();
    }
}

/// Kills the process group when a response is overdue, or when the process has exited without responding. In the latter
/// case, descendants of the process could otherwise keep its output open.
fn run_watchdog(state: &WatchdogState, started_at: Instant) {
    while !state.is_dropped.load(Ordering::SeqCst) {
        let deadline_ms = state.deadline_ms.load(Ordering::SeqCst);
        let is_late = deadline_ms > 0 && started_at.elapsed().as_millis() as u64 > deadline_ms;
        if is_late {
            state.has_timed_out.store(true, Ordering::SeqCst);
        }
        if is_late || (deadline_ms > 0 && lock(&state.group).has_exited()) {
            let _ = lock(&state.group).terminate();
        }
        thread::sleep(WATCHDOG_INTERVAL);
    }
}

/// Checks that a program starts, meaning that it does not exit before responding to its first event.
///
/// # Errors
/// Returns an error if the program does not exist or exits early. The message includes the stderr tail.
pub(crate) fn check_startup(argv: &[String], event: &str) -> Result<(), EnvironmentError> {
    let timeout = STARTUP_TIMEOUT.min(response_timeout().map_err(EnvironmentError)?);
    let (mut group, (mut stdin, mut stdout, stderr)) = ProcessGroup::spawn(argv, "n1")?;
    let stderr = StderrCapture::new(stderr);
    // The process may exit without reading its input.
    let _ = stdin.write_all(event.as_bytes());
    // Only an early exit fails this check. A process that hangs or closes stdout is reported later, during a run.
    let has_responded = !stdout.is_readable(timeout) || stdout.read(&mut [0]).is_ok_and(|read| read > 0);
    let started_at = Instant::now();
    while !has_responded && !group.has_exited() && started_at.elapsed() < timeout {
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    let is_alive = has_responded || !group.has_exited();
    let status = group.terminate();
    match is_alive {
        true => Ok(()),
        false => Err(EnvironmentError(format!(
            "`{}` {}",
            argv.join(" "),
            stderr.describe_exit(status, "its first event", STARTUP_TIMEOUT)
        ))),
    }
}
