//! The reasons why the engine refuses a request.

use crate::lessons::case_study::case_names;
use crate::lessons::lesson_registry::lesson_names;
use crate::lessons::model_trait::ValidationError;
use crate::lessons::raft_script::classroom_system_names;
use crate::report::student_submission::InvalidStudentId;
use schism::rng::seed_range::SeedError;
use schism::run::RunError;
use schism::scenario::name_suggestions::allowed_names_help;
use schism::scenario::{ScenarioError, built_in_sources};

/// An error that the page shows to the user.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error("invalid request: {0}")]
    MalformedRequest(serde_json::Error),

    #[error("unknown scenario `{name}`; expected one of {}", scenario_names().join(", "))]
    UnknownScenario { name: String },
    #[error("unknown system `{name}`; expected one of {}", classroom_system_names().join(", "))]
    UnknownSystem { name: String },
    #[error("unknown lesson `{name}`; expected one of {}", lesson_names().join(", "))]
    UnknownLesson { name: String },
    #[error("unknown case `{name}`; {}", allowed_names_help(.name, case_names()))]
    UnknownCase { name: String },
    #[error("unknown seat {seat}; expected 0 to {last}")]
    UnknownSeat { seat: u32, last: u32 },

    #[error("expected exactly one of `scenario` and `toml`")]
    NotOneScenario,
    #[error("choose at least one system")]
    NoSystems,
    #[error("the student ID determines the seed; specify only one of the two")]
    StudentAndSeed,
    #[error("a fork must use the same seed as the original run")]
    ForkWithOtherSeed,
    #[error("cannot add purchases: `{scenario}` is not a ticket sale scenario")]
    PurchasesWithoutSale { scenario: String },
    #[error("cannot add writes: `{scenario}` is a ticket sale scenario; add purchases instead")]
    WritesInSale { scenario: String },

    #[error("{count} systems exceed the limit of {max}")]
    TooManySystems { count: usize, max: usize },
    #[error("{count} writes exceed the playground's limit of {max}")]
    TooManyWrites { count: usize, max: usize },
    #[error("{size} {unit} exceed the playground's limit of {max}; save the scenario and run it from the command line")]
    TooLarge { size: u64, unit: &'static str, max: u64 },

    #[error(transparent)]
    Seed(#[from] SeedError),
    #[error(transparent)]
    StudentId(#[from] InvalidStudentId),
    #[error(transparent)]
    Answer(#[from] ValidationError),
    #[error(transparent)]
    Run(#[from] RunError),
}

impl From<ScenarioError> for EngineError {
    fn from(error: ScenarioError) -> EngineError {
        EngineError::Run(error.into())
    }
}

fn scenario_names() -> Vec<&'static str> {
    built_in_sources().iter().map(|(name, _)| *name).collect()
}
