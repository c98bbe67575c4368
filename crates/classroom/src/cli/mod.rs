//! The commands that this crate adds to `schism`.

mod answer;
mod case;
mod catalogue;
mod grades;
mod lab;
mod lesson;
mod wording;

use clap::Subcommand;
use schism_cli::{Exit, Failure, More, Terminal};

/// What a class needs.
#[derive(Subcommand)]
pub enum Classroom {
    /// Tell a story of a failure, ask what happens, and show it; or let a case be solved.
    Lesson(Box<lesson::Lesson>),
    /// Serve the playground to the browsers of this machine.
    Lab(lab::Lab),
}

impl More for Classroom {
    fn run(self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match self {
            Classroom::Lesson(command) => command.run(terminal),
            Classroom::Lab(command) => command.run(terminal),
        }
    }
}
