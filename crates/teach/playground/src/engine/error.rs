//! The reasons why the engine refuses a request.

use super::system_names;
use schism_run::RunError;
use schism_scenario::{ScenarioError, built_in_sources};
use schism_trace::rng::seed_range::SeedError;

/// An error that the page shows to the user.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("invalid request: {0}")]
    MalformedRequest(serde_json::Error),
    #[error("this engine has only the two stores; use the complete `schism` executable")]
    NoExtension,

    #[error("unknown scenario `{name}`; expected one of {}", scenario_names().join(", "))]
    UnknownScenario { name: String },
    #[error("unknown system `{name}`; expected one of {}", system_names().join(", "))]
    UnknownSystem { name: String },
    #[error("unknown seat {seat}; expected 0 to {last}")]
    UnknownSeat { seat: u32, last: u32 },

    #[error("expected exactly one of `scenario` and `toml`")]
    NotOneScenario,
    #[error("choose at least one system")]
    NoSystems,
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
    Extension(Box<dyn std::error::Error>),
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
