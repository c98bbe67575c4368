//! The state of a grade row, and the problems that keep a program from being graded.

use serde::{Deserialize, Serialize};

/// The value of the `state` column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum GradeState {
    Passed,
    Failed,
    /// No seed failed, but one tested too little, and so did all of its replacements.
    Inconclusive,
    NoResponse,
    TooSlow,
    NotRun,
    /// The manifest names no program for the step.
    NotHandedIn,
    DoesNotStart,
    /// The submission has no manifest.
    Missing,
    /// The submission has several manifests.
    Ambiguous,
    /// The submission or its manifest is a symbolic link.
    Link,
    /// The manifest or the submission is too large.
    TooLarge,
    Unreadable,
}

impl GradeState {
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }
}

/// A problem with a submission, as the student sees it in a grade row.
#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub(crate) struct GradingProblem {
    pub state: GradeState,
    pub message: String,
}

impl GradingProblem {
    pub(crate) fn new(state: GradeState, message: impl ToString) -> GradingProblem {
        GradingProblem {
            state,
            message: message.to_string(),
        }
    }
}
