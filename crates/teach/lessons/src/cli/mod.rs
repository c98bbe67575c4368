//! The subcommands that this crate adds to `schism`.

mod case_study_command;
mod grade_command;
mod lesson_command;
mod lesson_pages;
mod lesson_runs;
mod list_command;
mod parameter_changes;
mod submission_file;
mod terminal_io;

use clap::Subcommand;
use schism_commands::help::example;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};

/// Subcommands for teaching.
#[derive(Subcommand)]
pub enum ClassroomCommand {
    /// Run a lesson or a case study.
    #[command(after_help = example("lesson retry-storm --reveal"))]
    Lesson(Box<lesson_command::LessonArgs>),
    /// Serve the interactive playground on localhost.
    Playground(schism_playground::cli::PlaygroundArgs),
}

impl CliExtension for ClassroomCommand {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            ClassroomCommand::Lesson(command) => command.run(terminal),
            ClassroomCommand::Playground(command) => command.run(crate::playground::ENGINE, terminal),
        }
    }
}
