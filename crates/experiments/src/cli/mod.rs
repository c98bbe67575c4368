//! The commands that this crate adds to `schism`.

mod bugs;
mod hunt;
mod museum;
mod table;

use clap::Subcommand;
use schism_cli::{Exit, Failure, More, Terminal};

/// Searches, and tables of many runs.
#[derive(Subcommand)]
pub enum Experiments {
    /// Search for schedules that fail: change those whose runs reached something new.
    Hunt(hunt::Hunt),
    /// Run every system of a file under every scenario of it: what the checks find, and what each costs.
    Table(table::TableOf),
    /// List the planted bugs, or hunt them with one nemesis, and say how many seeds each takes.
    Bugs(bugs::Bugs),
    /// Show bugs of published engines that nobody planted: what they do, and which lines do it.
    Museum(museum::Museum),
}

impl More for Experiments {
    fn run(self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match self {
            Experiments::Hunt(command) => command.run(terminal),
            Experiments::Table(command) => command.run(terminal),
            Experiments::Bugs(command) => command.run(terminal),
            Experiments::Museum(command) => command.run(terminal),
        }
    }
}
