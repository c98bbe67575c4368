//! The errors that end a command, and their exit codes.

use std::fmt::Display;

/// The exit code for invalid arguments.
pub const EXIT_USAGE: u8 = 64;
/// The exit code for a failure of the machine or of the program.
pub const EXIT_FAILURE: u8 = 70;

/// The reason why a command has ended, with the remedy if there is one.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The key is absent, or does not have the expected value.
    #[error("{0}")]
    Mismatch(String),
    /// A write may or may not have taken effect.
    #[error("{0}")]
    UnknownOutcome(String),
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// The data directory is in use or damaged, or belongs to another node.
    #[error("{0}")]
    DataDir(String),
    /// No node has accepted the command, so it has had no effect.
    #[error("{0}")]
    Unavailable(String),
    /// A port is in use, a disk has failed, or the like.
    #[error("{0}")]
    Failure(String),
}

impl Error {
    /// Creates an [`Error::Failure`] that says what could not be done, and why.
    pub fn failure(context: impl Display, cause: impl Display) -> Error {
        Error::Failure(format!("{context}: {cause}"))
    }

    /// Returns the exit code. Those from 64 follow `sysexits.h`.
    pub fn exit_code(&self) -> u8 {
        match self {
            Error::Mismatch(_) => 1,
            Error::UnknownOutcome(_) => 2,
            Error::Usage(_) => EXIT_USAGE,
            Error::DataDir(_) => 65,
            Error::Unavailable(_) => 69,
            Error::Failure(_) => EXIT_FAILURE,
        }
    }
}
