//! Deferred errors from writing output files. They are reported with a hint and never replace the command's result.

use super::exit::{CliError, CommandStatus};
use super::warn::warn;

/// The hint for when the recordings directory is not writable.
pub const UNWRITABLE_DIR_HINT: &str = "run in a writable directory, or choose a file with --out";

/// A record of whether any requested output file could not be written.
#[derive(Default)]
pub struct WriteErrors {
    has_failed: bool,
}

impl WriteErrors {
    /// Returns the value of a successful write. On a write error, prints a warning with `hint` and returns `None`.
    ///
    /// # Errors
    /// Passes on any error that is not a write error.
    pub fn warn_on_error<T>(&mut self, written: Result<T, CliError>, hint: &str) -> Result<Option<T>, CliError> {
        match written {
            Ok(written) => Ok(Some(written)),
            Err(CliError::Harness(message)) => {
                self.has_failed = true;
                warn(&format!("warning: {message}; {hint}"));
                Ok(None)
            }
            Err(other) => Err(other),
        }
    }

    /// Returns the final exit status. A write error turns any status except a violation into an internal error.
    pub fn status(&self, result: CommandStatus) -> CommandStatus {
        if self.has_failed && result != CommandStatus::Violation { CommandStatus::Harness } else { result }
    }
}
