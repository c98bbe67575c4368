//! What this crate adds to the command line.

mod course;
mod gradebook;
pub(crate) mod grader;
mod hand_in;
mod salt;

use clap::Subcommand;
use schism_cli::{Exit, Failure, More, Terminal};

/// The commands of this crate.
#[derive(Subcommand)]
pub(crate) enum Commands {
    /// Show a course in which such programs are built step by step, and grade what was handed in.
    Course(course::CourseArgs),
    /// Grade one student's program; started by `course grade` itself.
    #[command(hide = true)]
    CourseGrader,
}

impl More for Commands {
    fn run(self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match self {
            Commands::Course(course) => course.run(terminal),
            Commands::CourseGrader => grader::serve(),
        }
    }
}
