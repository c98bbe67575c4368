//! The `course` command, and its subcommand that lists a course's steps.

use super::course_dir::{CourseDirArg, find_step};
use super::debug_command::DebugArgs;
use super::grade_command::GradeArgs;
use super::init_command::InitArgs;
use crate::course::{Course, CourseStep, Trial};
use clap::{Args, Subcommand};
use schism_commands::help::example;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_report::terminal_style::{Highlight, LINE_WIDTH, wrap_text, wrap_with_prefix};
use schism_report::{TerminalStyle, json_lines};

/// Arguments of `course`.
#[derive(Args)]
pub struct CourseArgs {
    #[command(subcommand)]
    task: CourseCommand,
}

#[derive(Subcommand)]
enum CourseCommand {
    /// List the steps, or show one step's assignment and trials.
    #[command(after_help = example("course list elections"))]
    List(ListArgs),
    /// Create a starter directory with a library, a stub, the assignments and the trials.
    #[command(after_help = example("course init my-raft --lang python"))]
    Init(InitArgs),
    /// Run the submitted programs and report the points for each step.
    #[command(after_help = example("course grade submissions --step elections"))]
    Grade(GradeArgs),
    /// Minimize one failing seed of a submission, and write its HTML report.
    #[command(after_help = example("course debug submissions/ada --step log --trial figure-8 --seed 0"))]
    Debug(DebugArgs),
}

#[derive(Args)]
struct ListArgs {
    /// Name of the step to show.
    step: Option<String>,
    #[command(flatten)]
    course_dir: CourseDirArg,
}

impl CourseArgs {
    /// Runs the selected subcommand.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match &self.task {
            CourseCommand::List(list) => list.run(terminal),
            CourseCommand::Init(init) => init.run(terminal),
            CourseCommand::Grade(grade) => grade.run(terminal),
            CourseCommand::Debug(debug) => debug.run(terminal),
        }
    }
}

impl ListArgs {
    fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let course = self.course_dir.read()?;
        let steps = match &self.step {
            Some(name) => std::slice::from_ref(find_step(&course, name)?),
            None => &course.steps[..],
        };

        let style = terminal.style;
        if terminal.json {
            for step in steps {
                terminal.line(&json_lines::to_json_line("step", step));
            }
            let summary = serde_json::json!({ "steps": steps.len() });
            terminal.line(&json_lines::to_json_line("steps", summary));
        } else if self.step.is_some() {
            terminal.print(&style.replace_unsupported_chars(&format_step(&steps[0])));
        } else {
            let overview = style.replace_unsupported_chars(&format_overview(&course, style));
            let command = self.course_dir.format_command(&format!("list {}", steps[0].name));
            terminal.print(&format!("{overview}\nTo show one step:\n  {command}\n"));
        }
        Ok(CommandStatus::Expected)
    }
}

/// Formats the title of the course and the list of its steps.
fn format_overview(course: &Course, style: TerminalStyle) -> String {
    let mut text = format!("{}\n\n", style.paint(Highlight::Strong, &course.title));
    for (number, step) in (1..).zip(&course.steps) {
        let points: u32 = step.trials.iter().map(|trial| trial.points).sum();
        let trials: Vec<&str> = step.trials.iter().map(|trial| trial.name.as_str()).collect();
        let details = format!("step {}, {points} points, trials {}", step.name, trials.join(", "));

        let title = wrap_with_prefix(&format!("{number}. "), &step.title, 3);
        let details = wrap_with_prefix("   ", &details, 3);
        text += &format!("{title}\n{details}\n");
    }
    text
}

/// Formats a step's assignment and trials.
fn format_step(step: &CourseStep) -> String {
    let mut text = format!("{}\n", wrap_text(&step.title, LINE_WIDTH, 2));
    for paragraph in step.build.trim().split("\n\n") {
        let paragraph = wrap_text(&paragraph.replace('\n', " "), LINE_WIDTH, 0);
        text += &format!("\n{paragraph}\n");
    }

    text.push_str(&format!("\nService: {}\n\nTrials\n", step.service.name()));
    for trial in &step.trials {
        let Trial {
            points,
            practice,
            held_out,
            scenario,
            ..
        } = trial;
        let seeds = format!("practice seeds {practice}, held-out seeds {held_out}; {points} points for each set");

        let heading = wrap_with_prefix("  ", &format!("{}: {}", trial.name, trial.describe()), 4);
        let details = wrap_with_prefix("    ", &format!("{scenario}; {seeds}"), 4);
        text += &format!("\n{heading}\n{details}\n");
    }
    text
}
