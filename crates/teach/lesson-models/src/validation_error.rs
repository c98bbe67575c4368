//! The error for invalid input to a lesson.

/// An error in parameters, a lesson or an answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; {help}")]
pub struct ValidationError {
    /// A description of the problem.
    pub problem: String,
    /// The remedy, or the allowed values.
    pub help: String,
}

impl ValidationError {
    /// Creates an error from a description of the problem, and its remedy.
    pub fn new(problem: impl Into<String>, help: impl Into<String>) -> ValidationError {
        ValidationError {
            problem: problem.into(),
            help: help.into(),
        }
    }
}
