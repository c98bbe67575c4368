//! Logs the standard error of a process and keeps its tail for crash reports.

use schism_core::sweep::stderr_tail::StderrTail;
use std::io::{self, Read};
use std::process::ExitStatus;
use std::time::Duration;

const TAIL_LINES: usize = 8;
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
    pub(crate) fn describe_exit(&self, exit_status: io::Result<ExitStatus>, at: &str, timeout: Duration) -> String {
        format_exit(exit_status, at, &self.0.wait_for_lines(timeout))
    }
}

/// Describes the exit of a simulated process that has written `stderr`.
pub(crate) fn describe_simulated_exit(exit_status: ExitStatus, at: &str, stderr: &str) -> String {
    let lines: Vec<String> = stderr.lines().map(truncate).filter(|line| !line.is_empty()).collect();
    format_exit(Ok(exit_status), at, &lines[lines.len().saturating_sub(TAIL_LINES)..])
}

fn truncate(line: &str) -> String {
    line.trim().chars().take(MAX_LINE_CHARS).collect()
}

/// Formats the exit status as a message that is platform-independent where possible.
fn format_exit(exit_status: io::Result<ExitStatus>, at: &str, stderr_tail: &[String]) -> String {
    let exit = match exit_status {
        Ok(status) => match status.code() {
            Some(code) => format!("exited with status {code}"),
            None => "was terminated by a signal".to_owned(),
        },
        Err(error) => format!("exited with an unknown status ({error})"),
    };
    match stderr_tail {
        [] => format!("{exit} at {at}; stderr was empty"),
        lines => format!("{exit} at {at}; stderr: {}", lines.join(" | ")),
    }
}
