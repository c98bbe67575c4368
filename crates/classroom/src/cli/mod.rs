//! The subcommands that this crate adds to `schism`.

mod case;
mod catalogue;
mod console;
mod grades;
mod lesson;
mod playground;
mod submission;

use clap::Subcommand;
use schism_cli::{CliError, CliExtension, CommandStatus, Terminal};

/// Subcommands for teaching.
#[derive(Subcommand)]
pub enum ClassroomCommand {
    /// Run a lesson or a case study.
    #[command(after_help = "Example:\n  cargo classroom lesson retry-storm --reveal")]
    Lesson(Box<lesson::LessonArgs>),
    /// Serve the interactive playground on localhost.
    #[command(after_help = "Example:\n  cargo classroom playground --port 7878")]
    Playground(playground::PlaygroundArgs),
}

impl CliExtension for ClassroomCommand {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            ClassroomCommand::Lesson(command) => command.run(terminal),
            ClassroomCommand::Playground(command) => command.run(terminal),
        }
    }
}
