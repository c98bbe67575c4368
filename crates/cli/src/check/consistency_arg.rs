//! The `--consistency` option.

use clap::ValueEnum;
use schism::check::models::ConsistencyModel;
use schism::history::list_append::ConsistencyLevel;
use schism_commands::CliError;

/// A consistency model that can be selected with `--consistency`. The names and aliases are those of Elle and Adya.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum ConsistencyArg {
    Linearizable,
    #[value(aliases = ["strong-serializable", "PL-SS"])]
    StrictSerializable,
    // Repeatable read differs only in predicate reads, which no model has.
    #[value(aliases = ["PL-3", "repeatable-read", "PL-2.99"])]
    Serializable,
    #[value(alias = "PL-SI")]
    SnapshotIsolation,
    #[value(alias = "PL-2")]
    ReadCommitted,
    #[value(alias = "PL-1")]
    ReadUncommitted,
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
            Self::StrictSerializable => ConsistencyModel::Isolation(ConsistencyLevel::StrictSerializable),
            Self::Serializable => ConsistencyModel::Isolation(ConsistencyLevel::Serializable),
            Self::SnapshotIsolation => ConsistencyModel::Isolation(ConsistencyLevel::SnapshotIsolation),
            Self::ReadCommitted => ConsistencyModel::Isolation(ConsistencyLevel::ReadCommitted),
            Self::ReadUncommitted => ConsistencyModel::Isolation(ConsistencyLevel::ReadUncommitted),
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
