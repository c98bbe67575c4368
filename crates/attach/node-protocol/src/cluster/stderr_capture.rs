//! Logs the standard error of a process and keeps its tail for crash reports.

use schism_search::worker::stderr_tail::StderrTail;
use std::fmt;
use std::io::{self, Read};
use std::process::ExitStatus;
use std::time::Duration;

const TAIL_LINES: usize = 30;
/// The maximum number of characters kept per line.
const MAX_LINE_CHARS: usize = 400;

/// The most recent lines of a process's standard error.
pub(crate) struct StderrCapture(StderrTail);

impl StderrCapture {
    /// Starts reading `stderr` in the background.
    pub(crate) fn new(stderr: impl Read + Send + 'static) -> StderrCapture {
        StderrCapture(StderrTail::spawn(stderr, TAIL_LINES, |line| {
            tracing::info!(target: "schism::nodes", "{}", line.trim_end());
            Some(truncate(line))
        }))
    }

    /// Describes an exit. Waits up to `timeout` for remaining stderr output.
    pub(crate) fn describe_exit(&self, status: io::Result<ExitStatus>, at: &str, timeout: Duration) -> ProcessExit {
        ProcessExit {
            status,
            at: at.to_owned(),
            stderr_tail: self.0.wait_for_lines(timeout),
        }
    }
}

/// Describes the exit of a simulated process that has written `stderr`.
pub(crate) fn describe_simulated_exit(status: ExitStatus, at: &str, stderr: &str) -> ProcessExit {
    let lines: Vec<String> = stderr.lines().map(truncate).filter(|line| !line.is_empty()).collect();
    ProcessExit {
        status: Ok(status),
        at: at.to_owned(),
        stderr_tail: lines[lines.len().saturating_sub(TAIL_LINES)..].to_vec(),
    }
}

fn truncate(line: &str) -> String {
    line.trim_end().chars().take(MAX_LINE_CHARS).collect()
}

/// The unexpected exit of a node process. Its message is platform-independent where possible.
#[derive(Debug, thiserror::Error)]
pub(crate) struct ProcessExit {
    pub status: io::Result<ExitStatus>,
    /// The time or the event at which the process exited.
    at: String,
    stderr_tail: Vec<String>,
}

impl fmt::Display for ProcessExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status.as_ref().map(ExitStatus::code) {
            Ok(Some(code)) => write!(f, "exited with status {code}")?,
            Ok(None) => write!(f, "was terminated by a signal")?,
            Err(error) => write!(f, "exited with an unknown status ({error})")?,
        }

        match &self.stderr_tail[..] {
            [] => write!(f, " at {}; stderr was empty", self.at),
            lines => write!(f, " at {}; stderr:\n{}", self.at, lines.join("\n")),
        }
    }
}
