//! What a process writes to its standard error: logged, and the end of it kept in case the process dies.

use schism::sweep::stderr::StderrTail;
use std::io::{self, Read};
use std::process::ExitStatus;
use std::time::Duration;

/// How many lines are kept.
const LINES: usize = 8;
/// The most characters of such a line that are kept.
const CHARACTERS: usize = 400;

/// The last lines so far.
pub(crate) struct StandardError(StderrTail);

impl StandardError {
    /// Those of a process with this standard error.
    pub(crate) fn of(stderr: impl Read + Send + 'static) -> StandardError {
        StandardError(StderrTail::follow(stderr, LINES, |line| {
            tracing::info!(target: "schism::nodes", "{}", line.trim_end());
            Some(line.trim().chars().take(CHARACTERS).collect())
        }))
    }

    /// How a process ended at some point, in words that are the same on every machine as far as that is in our hands. What it
    /// wrote last may be on its way: it is awaited for so long.
    pub(crate) fn after(&self, ended: io::Result<ExitStatus>, at: &str, patience: Duration) -> String {
        let how = match ended {
            Ok(status) => match status.code() {
                Some(code) => format!("ended with exit status {code}"),
                None => "was ended by a signal".to_owned(),
            },
            Err(error) => format!("is gone: {error}"),
        };
        match &self.0.lines(patience)[..] {
            [] => format!("{how} at {at}; it wrote nothing to its standard error"),
            lines => format!("{how} at {at}; its last words: {}", lines.join(" | ")),
        }
    }
}
