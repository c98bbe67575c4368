//! Exit codes, and errors that carry one.

use super::warn::warn;
use schism::run::{RunError, Verdict};
use schism::scenario::ScenarioError;
use schism_viewer::style::{WIDTH, wrap};
use std::fmt;
use std::process::ExitCode;

/// How the command ended; the numbers are public API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// As expected.
    Expected = 0,
    /// A violation: safety, or liveness where it is required; in `compare`, anything unexpected.
    Violation = 1,
    /// The run proves nothing.
    Inconclusive = 2,
    /// The command line is wrong.
    Usage = 64,
    /// An input file is wrong.
    Input = 65,
    /// Nondeterminism, or a fault of the harness.
    Harness = 70,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

impl From<Verdict> for Exit {
    fn from(verdict: Verdict) -> Exit {
        match verdict {
            Verdict::Pass => Exit::Expected,
            Verdict::Violation => Exit::Violation,
            Verdict::Inconclusive => Exit::Inconclusive,
        }
    }
}

/// Why a command could not do its work.
pub enum Failure {
    /// The arguments do not fit together.
    Usage(String),
    /// A scenario or recording cannot be used; shown with the place in the file where there is one.
    Input(String),
    /// The harness failed: it cannot run, or is not deterministic.
    Harness(String),
    /// The reader of an output file has gone (`--out /dev/stdout | head`), which is no error.
    Closed,
}

impl Failure {
    /// An input file that is wrong in a way that has no line.
    pub fn input(text: impl fmt::Display) -> Failure {
        Failure::Input(text.to_string())
    }

    /// The exit code.
    pub fn exit(&self) -> Exit {
        match self {
            Failure::Usage(_) => Exit::Usage,
            Failure::Input(_) => Exit::Input,
            Failure::Harness(_) => Exit::Harness,
            Failure::Closed => Exit::Expected,
        }
    }

    /// What is wrong, as plain text.
    pub fn into_text(self) -> String {
        match self {
            Failure::Usage(text) | Failure::Harness(text) => text,
            // The line of the file is beside it.
            Failure::Input(text) => text.lines().filter(|line| !is_shown_line(line)).collect::<Vec<_>>().join("; "),
            Failure::Closed => String::new(),
        }
    }

    /// Says on stderr what is wrong.
    pub fn print(self) {
        match self {
            Failure::Usage(text) | Failure::Harness(text) => warn(&format!("error: {text}")),
            Failure::Input(text) => {
                let lines = format!("error: {text}");
                let wrapped =
                    lines.lines().map(|line| if is_shown_line(line) { line.into() } else { wrap(line, WIDTH, 2) });
                warn(&wrapped.collect::<Vec<String>>().join("\n"));
            }
            Failure::Closed => {}
        }
    }
}

/// Whether a line of an error shows a line of the file, or marks a place in it.
fn is_shown_line(line: &str) -> bool {
    line.split_once(" | ").is_some_and(|(number, _)| number.trim().bytes().all(|byte| byte.is_ascii_digit()))
}

impl From<ScenarioError> for Failure {
    fn from(error: ScenarioError) -> Failure {
        Failure::Input(error.plain())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => Failure::Closed,
            _ => Failure::Harness(error.to_string()),
        }
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Failure {
        match error {
            RunError::Broken(why) => Failure::Harness(why),
            // A run is refused because of what its scenario asks for; a fault of the harness panics.
            error => Failure::input(error),
        }
    }
}
