//! Submission files, written by `schism lesson` and read by `schism lesson grade`.

use crate::report::student_submission::Submission;
use schism_commands::CliError;
use schism_scenario::text_input;
use std::io::{self, Write};
use std::path::Path;

/// Writes a submission to a new file.
///
/// # Errors
/// Returns an error if the file already exists or cannot be written.
pub(crate) fn write_submission(submission: &Submission, path: &Path) -> Result<(), CliError> {
    let write_error = |error| CliError::Harness(format!("cannot write {}: {error}", path.display()));
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).map_err(write_error)?;
    }
    let mut file = std::fs::File::create_new(path).map_err(write_error)?;
    file.write_all(submission.to_json().as_bytes()).map_err(write_error)
}

/// The maximum size of a submission. Genuine submissions are smaller than 1,000 bytes.
const MAX_SUBMISSION_BYTES: u64 = 64 << 10;

/// The reason why a file cannot be read as a submission.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Io(io::Error),
    #[error("not a regular file")]
    NotRegularFile,
    #[error("exceeds the size limit for submissions ({} KiB)", MAX_SUBMISSION_BYTES >> 10)]
    TooLarge,
    #[error("invalid submission: {0}")]
    Invalid(serde_json::Error),
}

/// Reads a submission from `file`.
///
/// # Errors
/// Returns an error if the file cannot be read, is not a regular file, is too large, or is not a valid submission.
pub(crate) fn read_submission(file: &Path) -> Result<Submission, ReadError> {
    let metadata = file.metadata().map_err(ReadError::Io)?;
    if !metadata.is_file() {
        return Err(ReadError::NotRegularFile);
    }

    let text = text_input::read_file(file, MAX_SUBMISSION_BYTES).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => ReadError::TooLarge,
        _ => ReadError::Io(error),
    })?;
    serde_json::from_str(&text).map_err(ReadError::Invalid)
}
