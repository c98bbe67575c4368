//! The `--consistency` option.

use clap::ValueEnum;
use schism_commands::CliError;
use schism_models::models::ConsistencyModel;

/// A consistency model that can be selected with `--consistency`.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum ConsistencyArg {
    // Strict serializability is the same property if every transaction is a single operation on one object (Herlihy
    // and Wing 1990, section 3.3).
    #[value(alias = "strict-serializable")]
    Linearizable,
    Eventual,
}

impl ConsistencyArg {
    /// Returns the selected consistency model, or an error if it is not among those `supported` for `file`, which is
    /// checked as `description`.
    pub(super) fn select(
        self,
        supported: &[ConsistencyModel],
        file: &str,
        description: &str,
    ) -> Result<ConsistencyModel, CliError> {
        let selected = match self {
            Self::Linearizable => ConsistencyModel::Linearizable,
            Self::Eventual => ConsistencyModel::Eventual,
        };
        if supported.contains(&selected) {
            return Ok(selected);
        }

        let names: Vec<String> = supported.iter().map(ToString::to_string).collect();
        Err(CliError::Usage(format!(
            "--consistency {selected} cannot be decided for {file}, which is checked as {description}; use one of: {}",
            names.join(", ")
        )))
    }
}
