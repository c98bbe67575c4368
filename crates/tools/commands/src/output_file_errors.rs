//! Deferred errors from writing output files. Each error is printed as a warning with a hint, and the command still
//! reports its result.

use super::exit_status::{CliError, CommandStatus};
use super::terminal::Terminal;
use super::warn::warn;
use schism_report::atomic_file::write_atomic;
use std::path::Path;

/// The hint that is printed when the recordings directory is not writable.
pub const UNWRITABLE_DIR_HINT: &str = "run in a writable directory, or choose a file with --out";

/// A flag that records whether writing any requested output file has failed.
#[derive(Default)]
pub struct DeferredWriteErrors {
    has_failed: bool,
}

impl DeferredWriteErrors {
    /// Returns the value of a successful write. On a write error, prints a warning with `hint` and returns `None`.
    ///
    /// # Errors
    /// Returns the error in `written` unchanged if it is not a write error.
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

    /// Writes the report that `--html` requests, and prints its path. On a write error, prints a warning instead.
    ///
    /// # Errors
    /// Returns any error that is not a write error.
    pub fn write_html(&mut self, page: &str, path: &Path, terminal: &mut Terminal) -> Result<(), CliError> {
        let written = write_atomic(path, page).map_err(CliError::from);
        let written = self.warn_on_error(written, "choose another file with --html")?;
        if written.is_some() {
            terminal.print_note(&format!("report: {}", path.display()));
        }
        Ok(())
    }

    /// Returns the final exit status. If a write has failed, the status is [`CommandStatus::Harness`], unless `result`
    /// reports a violation.
    pub fn final_status(&self, result: CommandStatus) -> CommandStatus {
        if self.has_failed && result != CommandStatus::Violation {
            CommandStatus::Harness
        } else {
            result
        }
    }
}
