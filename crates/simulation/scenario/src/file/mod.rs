//! Reads, validates and writes the files of scenarios and recordings.
//!
//! * `document`, `toml_deserializer`: TOML with errors that point to a line.
//! * `parse`, `serialize`, `compact_row_format`: the two formats.
//! * `validation`: the rules that the types do not express.

pub(crate) mod compact_row_format;
mod document;
mod nemesis_overrides;
mod parse;
mod serialize;
mod toml_deserializer;
mod validation;

pub use document::{ScenarioError, TomlDocument, normalize_line_endings};
pub use nemesis_overrides::{NemesisOverrideError, override_nemesis};
pub use toml_deserializer::number_or_table;
pub use validation::ScenarioDriver;

use crate::{Recording, RunSettings, Scenario};
use serde::{Deserialize, Serialize};

/// The version of scenarios, and of the other files that users write.
const FORMAT_VERSION: u64 = 1;
/// The version of the recordings that this build reads and writes.
const RECORDING_VERSION: u64 = 2;

/// The contents of a file that can be run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum RunInput {
    /// A description of many runs.
    Scenario(Box<Scenario>),
    /// One run, with its result.
    Recording(Box<Recording>),
}

impl RunInput {
    /// Returns the settings.
    pub fn settings(&self) -> &RunSettings {
        match self {
            RunInput::Scenario(scenario) => &scenario.settings,
            RunInput::Recording(recording) => &recording.spec.settings,
        }
    }

    /// Returns the settings, for changing them.
    pub fn settings_mut(&mut self) -> &mut RunSettings {
        match self {
            RunInput::Scenario(scenario) => &mut scenario.settings,
            RunInput::Recording(recording) => &mut recording.spec.settings,
        }
    }

    /// Returns the recording, if this is one.
    pub fn recording(&self) -> Option<&Recording> {
        match self {
            RunInput::Scenario(_) => None,
            RunInput::Recording(recording) => Some(recording),
        }
    }

    /// Returns the scenario.
    ///
    /// # Errors
    /// Returns an error that names `file` if this is a recording.
    pub fn into_scenario(self, file: &str) -> Result<Scenario, ScenarioError> {
        let RunInput::Scenario(scenario) = self else {
            let help = "use the scenario from which it was recorded".to_owned();
            return Err(ScenarioError::without_location(
                file,
                "the file is a recording".into(),
                help,
            ));
        };
        Ok(*scenario)
    }

    /// Returns the recording.
    ///
    /// # Errors
    /// Returns an error that names `file` if this is a scenario.
    pub fn into_recording(self, file: &str) -> Result<Recording, ScenarioError> {
        let RunInput::Recording(recording) = self else {
            let help = "`run` saves a recording when a run fails or when --out is given".to_owned();
            return Err(ScenarioError::without_location(
                file,
                "the file is not a recording".into(),
                help,
            ));
        };
        Ok(*recording)
    }
}

impl From<Scenario> for RunInput {
    fn from(scenario: Scenario) -> RunInput {
        RunInput::Scenario(Box::new(scenario))
    }
}

impl From<Recording> for RunInput {
    fn from(recording: Recording) -> RunInput {
        RunInput::Recording(Box::new(recording))
    }
}
