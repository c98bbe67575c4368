//! The subcommands that this crate adds to `schism`.

mod comparison_table;
mod injected_bugs;

use clap::Subcommand;
use schism_commands::help::example;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};

/// Subcommands for bug detection and comparison tables.
#[derive(Subcommand)]
pub enum SearchCommand {
    /// Compare systems across the scenarios listed in a table file.
    #[command(after_help = example("table sims/tables/replication-designs.toml --seeds 5"))]
    Table(comparison_table::TableArgs),
    /// List the injected bugs, or measure how many seeds are needed to detect each.
    #[command(after_help = example("bugs lease-read --measure"))]
    Bugs(injected_bugs::BugsArgs),
}

impl CliExtension for SearchCommand {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            SearchCommand::Table(command) => command.run(terminal),
            SearchCommand::Bugs(command) => command.run(terminal),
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
