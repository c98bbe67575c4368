//! The subcommands that this crate adds to `schism`.

mod comparison_table;
mod fuzz;

use clap::Subcommand;
use schism_commands::help::example;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};

/// Subcommands for fuzzing and comparison tables.
#[derive(Subcommand)]
pub enum SearchCommand {
    /// Compare systems across the scenarios listed in a table file.
    #[command(after_help = example("table sims/tables/replication-designs.toml --seeds 5"))]
    Table(comparison_table::TableArgs),
}

impl CliExtension for SearchCommand {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            SearchCommand::Table(command) => command.run(terminal),
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn help_examples_parse() {
        schism_commands::help::assert_examples_parse::<super::SearchCommand>();
    }
}
