//! A lockstep node process. It receives each event as one line and responds with lines that end in a `done` marker.
//!
//! Simulated time is frozen while the simulator waits for the response. A watchdog thread kills the process after a
//! wall-clock timeout. Because a timeout depends on the machine, it aborts the run instead of producing a verdict.

#![allow(clippy::disallowed_methods, reason = "processes that hang are detected in real time")]

use super::error::{EnvironmentError, EventExcerpt, InvalidTimeoutError, NodeError, ProgramError};
use super::interruptible_pipe::InterruptiblePipe;
use super::output_parser::{self, NodeOutput};
use super::process_group::ProcessGroup;
use super::stderr_capture::{ProcessExit, StderrCapture};
use schism_sim::host::lock;
use schism_trace::time::{DurationExt, WallTime};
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
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the maximum wall-clock time that a process may take to respond to an event. If a process takes longer, the
/// run ends without a verdict.
///
/// # Errors
/// Returns an error if `SCHISM_NODES_TIMEOUT` is set but is not an integer from 1 to 86400.
pub fn response_timeout() -> Result<Duration, InvalidTimeoutError> {
    let Some(text) = std::env::var_os(TIMEOUT_VAR) else {
        return Ok(DEFAULT_TIMEOUT);
    };
    match text.to_str().and_then(|text| text.parse().ok()) {
        Some(seconds @ 1..=86_400) => Ok(Duration::from_secs(seconds)),
        _ => Err(InvalidTimeoutError),
    }
}

/// Formats an event line. Every event includes the node's clock reading and a random number.
pub(crate) fn format_event(kind: &str, now: WallTime, random: u64, fields: &str) -> String {
    let now_us = now.as_micros();
    // Use 53 bits so that every language can parse the number exactly.
    let random = random >> 11;
    format!(
        "{{\"event\":\"{kind}\",\"now_ms\":{}.{:03},\"random\":{random},{fields}}}\n",
        now_us / 1000,
        now_us % 1000
    )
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
        let timeout = response_timeout()?;
        let (group, pipes) = ProcessGroup::spawn(argv, node)?;

        let watchdog = Arc::new(WatchdogState {
            group: Mutex::new(group),
            deadline_ms: AtomicU64::new(0),
            has_timed_out: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        });
        let started_at = Instant::now();
        let thread_state = watchdog.clone();
        // A service test would otherwise report the thread as one of the service's.
        schism_interpose::without_interposition(|| thread::spawn(move || run_watchdog(&thread_state, started_at)));

        Ok(LockstepChild {
            watchdog,
            stdin: pipes.stdin,
            stdout: BufReader::with_capacity(1 << 16, pipes.stdout),
            line: Vec::new(),
            stderr: StderrCapture::new(pipes.stderr),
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
            .store(deadline.whole_millis(), Ordering::SeqCst);

        let output = self.exchange(event);
        self.watchdog.deadline_ms.store(0, Ordering::SeqCst);

        if self.watchdog.has_timed_out.load(Ordering::SeqCst) {
            return Err(NodeError::Environment(EnvironmentError::Timeout {
                event: self.excerpt(event),
                timeout: self.timeout,
            }));
        }
        #[cfg(unix)]
        if let Err(ProgramError::Exit(ProcessExit { status: Ok(status), .. })) = &output
            && super::process_group::was_killed_from_outside(*status)
        {
            return Err(EnvironmentError::Killed.into());
        }
        output.map_err(NodeError::Program)
    }

    fn excerpt(&self, current_event: &str) -> EventExcerpt {
        EventExcerpt::new(self.event_count, current_event)
    }

    /// Writes an event, and parses the lines of the response up to `done`.
    fn exchange(&mut self, event: &str) -> Result<NodeOutput, ProgramError> {
        let written = self.stdin.write_all(event.as_bytes()).and_then(|()| self.stdin.flush());
        if written.is_err() {
            return Err(self.wait_for_exit(event).into());
        }

        let mut output = NodeOutput::default();
        let mut bytes = 0;
        for _ in 0..MAX_LINES_PER_EVENT {
            let is_complete = self.read_line()?;
            bytes += self.line.len();
            if bytes > MAX_BYTES_PER_EVENT {
                return Err(ProgramError::OutputTooLarge {
                    event: self.excerpt(event),
                    max_mib: MAX_BYTES_PER_EVENT >> 20,
                });
            }
            if !is_complete {
                return Err(self.wait_for_exit(event).into());
            }

            let text = String::from_utf8_lossy(&self.line);
            let is_done =
                output_parser::parse_line(&mut output, text.trim()).map_err(|error| ProgramError::InvalidAction {
                    event: self.excerpt(event),
                    error,
                    line: text.into_owned(),
                })?;
            if is_done {
                return Ok(output);
            }
        }

        Err(ProgramError::TooManyActions {
            event: self.excerpt(event),
            max_lines: MAX_LINES_PER_EVENT,
        })
    }

    /// Reads the next line into `self.line`. Returns `false` if the output ends before the line does.
    fn read_line(&mut self) -> Result<bool, ProgramError> {
        self.line.clear();
        let limit = MAX_LINE_BYTES as u64 + 1;
        let read = (&mut self.stdout).take(limit).read_until(b'\n', &mut self.line);

        if self.line.len() > MAX_LINE_BYTES {
            return Err(ProgramError::ActionTooLong {
                max_mib: MAX_LINE_BYTES >> 20,
                start: String::from_utf8_lossy(&self.line[..80]).into_owned(),
            });
        }
        Ok(read.is_ok() && self.line.ends_with(b"\n"))
    }

    /// Waits for the process to exit after its output has closed, and returns a description of the exit.
    ///
    /// The verdict includes the exit status and the last lines of standard error, so this function waits for both, even
    /// on a slow machine. If the process keeps running, the watchdog kills it.
    fn wait_for_exit(&self, event: &str) -> ProcessExit {
        while !lock(&self.watchdog.group).has_exited() {
            thread::sleep(EXIT_POLL_INTERVAL);
        }
        let status = lock(&self.watchdog.group).terminate();
        let event_description = self.excerpt(event).to_string();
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
        let is_waiting = deadline_ms > 0;
        let is_late = is_waiting && started_at.elapsed().whole_millis() > deadline_ms;
        if is_late {
            state.has_timed_out.store(true, Ordering::SeqCst);
        }
        if is_late || (is_waiting && lock(&state.group).has_exited()) {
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
    let timeout = STARTUP_TIMEOUT.min(response_timeout()?);
    let (mut group, mut pipes) = ProcessGroup::spawn(argv, "n1")?;
    let stderr = StderrCapture::new(pipes.stderr);
    // The process may exit without reading its input.
    let _ = pipes.stdin.write_all(event.as_bytes());

    // Only an early exit fails this check. A process that hangs or closes stdout is reported later, during a run.
    let has_exited = closes_without_output(&mut pipes.stdout, timeout) && exits_within(&mut group, timeout);
    let status = group.terminate();
    if has_exited {
        return Err(EnvironmentError::ExitAtStartup {
            command: argv.join(" "),
            exit: stderr.describe_exit(status, "its first event", STARTUP_TIMEOUT),
        });
    }
    Ok(())
}

/// Checks that `program` can run an empty program, if it is the interpreter of one of the libraries' languages.
///
/// # Errors
/// Returns an error if the interpreter is missing or fails.
pub(crate) fn check_interpreter(program: &str) -> Result<(), EnvironmentError> {
    let arguments: &[&str] = match program {
        "python3" | "python" | "py" => &["-c", "0"],
        "node" => &["-e", "0"],
        "java" => &["-version"],
        _ => return Ok(()),
    };
    let mut argv = vec![program.to_owned()];
    argv.extend(arguments.iter().map(ToString::to_string));

    let (mut group, pipes) = ProcessGroup::spawn(&argv, "n1")?;
    let stderr = StderrCapture::new(pipes.stderr);
    exits_within(&mut group, STARTUP_TIMEOUT);
    let status = group.terminate();
    if status.as_ref().is_ok_and(|status| status.success()) {
        return Ok(());
    }
    Err(EnvironmentError::BrokenInterpreter {
        command: argv.join(" "),
        exit: stderr.describe_exit(status, "its start", STARTUP_TIMEOUT),
    })
}

fn closes_without_output(stdout: &mut InterruptiblePipe<ChildStdout>, timeout: Duration) -> bool {
    if !stdout.is_readable(timeout) {
        return false;
    }
    matches!(stdout.read(&mut [0]), Ok(0) | Err(_))
}

fn exits_within(group: &mut ProcessGroup, timeout: Duration) -> bool {
    let started_at = Instant::now();
    while !group.has_exited() && started_at.elapsed() < timeout {
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    group.has_exited()
}
