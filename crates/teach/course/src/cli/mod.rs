//! The subcommands that this crate adds to the command line.

mod course_command;
mod course_dir;
mod debug_command;
mod feedback;
mod grade_command;
mod grade_report;
mod grade_row;
mod grade_state;
pub(crate) mod grader_process;
mod grading_salt;
mod init_command;
mod report_files;
mod student_submission;

use clap::Subcommand;
use schism_commands::help::example;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};

/// The subcommands of this crate.
#[derive(Subcommand)]
pub enum CourseCommand {
    /// Show the course on writing distributed nodes, or grade submissions.
    #[command(after_help = example("course list"))]
    Course(course_command::CourseArgs),
    /// Grade one student's program (started internally by `course grade`).
    #[command(hide = true)]
    CourseGrader,
}

impl CliExtension for CourseCommand {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            CourseCommand::Course(course) => course.run(terminal),
            CourseCommand::CourseGrader => grader_process::serve(),
        }
    }
}
