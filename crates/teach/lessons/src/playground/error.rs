//! The reasons why a request about a lesson or a case study is refused.

use crate::lessons::case_study::case_names;
use crate::lessons::lesson_registry::lesson_names;
use crate::report::student_submission::InvalidStudentId;
use schism_lesson_models::validation_error::ValidationError;
use schism_report::slides::DeckError;
use schism_run::RunError;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_trace::rng::seed_range::SeedError;

/// An error that the page shows to the user.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("invalid request: {0}")]
    Malformed(serde_json::Error),
    #[error("unknown lesson `{name}`; expected one of {}", lesson_names().join(", "))]
    UnknownLesson { name: String },
    #[error("unknown case `{name}`; {}", allowed_names_help(.name, case_names()))]
    UnknownCase { name: String },
    #[error("the student ID determines the seed; specify only one of the two")]
    StudentAndSeed,

    #[error(transparent)]
    Seed(#[from] SeedError),
    #[error(transparent)]
    StudentId(#[from] InvalidStudentId),
    #[error(transparent)]
    Invalid(#[from] ValidationError),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error(transparent)]
    Slides(#[from] DeckError),
}
