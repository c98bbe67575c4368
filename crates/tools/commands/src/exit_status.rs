//! Exit codes and the errors that map to them.

use super::warn::warn;
use schism_checks::Verdict;
use schism_report::terminal_style::{LINE_WIDTH, wrap_text};
use schism_run::{ErrorClass, RunError};
use schism_scenario::ScenarioError;
use std::fmt;
use std::process::ExitCode;

/// The exit status of a command. The numeric codes are part of the public API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandStatus {
    /// The result was as expected.
    Expected = 0,
    /// A safety violation, or a liveness violation in a run that requires liveness. `compare` uses this status for any
    /// unexpected result.
    Violation = 1,
    /// The run was inconclusive.
    Inconclusive = 2,
    /// The arguments are invalid.
    Usage = 64,
    /// An input file is invalid.
    Input = 65,
    /// Nondeterminism, a limit of the simulator or an internal error.
    Harness = 70,
}

impl From<CommandStatus> for ExitCode {
    fn from(status: CommandStatus) -> ExitCode {
        ExitCode::from(status as u8)
    }
}

impl From<Verdict> for CommandStatus {
    fn from(verdict: Verdict) -> CommandStatus {
        match verdict {
            Verdict::Pass => CommandStatus::Expected,
            Verdict::Violation => CommandStatus::Violation,
            Verdict::Inconclusive => CommandStatus::Inconclusive,
        }
    }
}

/// An error that prevents a command from completing.
#[derive(Debug)]
pub enum CliError {
    /// The arguments are invalid or conflict.
    Usage(String),
    /// A scenario or recording is invalid. The message includes the location in the file, if known.
    Input(String),
    /// An internal error occurred, or a run was not deterministic.
    Harness(String),
    /// The reader of an output pipe has closed it (`--out /dev/stdout | head`). This is not reported as an error.
    PipeClosed,
}

impl CliError {
    /// Creates an [`Input`](Self::Input) error from a message.
    pub fn input(text: impl fmt::Display) -> CliError {
        CliError::Input(text.to_string())
    }

    /// Returns the exit status for this error.
    pub fn status(&self) -> CommandStatus {
        match self {
            CliError::Usage(_) => CommandStatus::Usage,
            CliError::Input(_) => CommandStatus::Input,
            CliError::Harness(_) => CommandStatus::Harness,
            CliError::PipeClosed => CommandStatus::Expected,
        }
    }

    /// Converts the error to a plain-text message.
    pub fn into_message(self) -> String {
        match self {
            CliError::Usage(text) | CliError::Harness(text) => text,
            // Omit the source excerpt.
            CliError::Input(text) => text
                .lines()
                .filter(|line| !is_excerpt_line(line))
                .collect::<Vec<_>>()
                .join("; "),
            CliError::PipeClosed => String::new(),
        }
    }

    /// Prints the error to stderr.
    pub fn print(self) {
        match self {
            CliError::Usage(text) | CliError::Harness(text) => warn(&format!("error: {text}")),
            CliError::Input(text) => {
                let lines = format!("error: {text}");
                let wrapped = lines.lines().map(|line| {
                    if is_excerpt_line(line) {
                        line.into()
                    } else {
                        wrap_text(line, LINE_WIDTH, 2)
                    }
                });
                warn(&wrapped.collect::<Vec<String>>().join("\n"));
            }
            CliError::PipeClosed => {}
        }
    }
}

/// Returns `true` if a line of an error message is part of a source excerpt.
fn is_excerpt_line(line: &str) -> bool {
    line.split_once(" | ")
        .is_some_and(|(number, _)| number.trim().bytes().all(|byte| byte.is_ascii_digit()))
}

impl From<ScenarioError> for CliError {
    fn from(error: ScenarioError) -> CliError {
        CliError::Input(error.to_plain_text())
    }
}

impl From<std::io::Error> for CliError {
    fn from(error: std::io::Error) -> CliError {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => CliError::PipeClosed,
            _ => CliError::Harness(error.to_string()),
        }
    }
}

impl From<RunError> for CliError {
    fn from(error: RunError) -> CliError {
        match error.class {
            ErrorClass::InvalidInput | ErrorClass::TooManyEvents => CliError::Input(error.message),
            ErrorClass::MissingRequirement
            | ErrorClass::NoMountNamespace
            | ErrorClass::SimulatorLimit
            | ErrorClass::UnusableSystem
            | ErrorClass::Panicked
            | ErrorClass::Crashed
            | ErrorClass::TimedOut
            | ErrorClass::Cancelled
            | ErrorClass::Internal => CliError::Harness(error.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::linearizability::verify::CertificateError;

    #[test]
    fn rejected_witness_is_an_internal_error() {
        assert_eq!(
            CliError::from(RunError::invalid_witness(CertificateError::NoContradiction)).status(),
            CommandStatus::Harness
        );
    }
}
