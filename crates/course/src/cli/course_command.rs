//! The `course` command, and its subcommand that lists a course's steps.

use super::course_dir::{CourseDirArg, find_step};
use super::debug_command::DebugArgs;
use super::grade_command::GradeArgs;
use super::init_command::InitArgs;
use crate::course::{CourseStep, Trial};
use clap::{Args, Subcommand};
use schism_commands::help::example;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_core::report::json_lines;
use schism_viewer::terminal_style::{Highlight, LINE_WIDTH, wrap_text, wrap_with_prefix};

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
        let selected = self.step.as_deref().map(|name| find_step(&course, name)).transpose()?;
        let steps = course
            .steps
            .iter()
            .filter(|step| selected.is_none_or(|selected| selected.name == step.name));
        if terminal.json {
            for step in steps.clone() {
                terminal.line(&json_lines::to_json_line("step", step));
            }
            terminal.line(&json_lines::to_json_line(
                "steps",
                serde_json::json!({ "steps": steps.count() }),
            ));
            return Ok(CommandStatus::Expected);
        }
        let style = terminal.style;
        if let Some(step) = selected {
            terminal.print(&style.replace_unsupported_chars(&format_step(step)));
            return Ok(CommandStatus::Expected);
        }
        let mut text = format!("{}\n\n", style.paint(Highlight::Strong, &course.title));
        for (number, step) in (1..).zip(steps) {
            let points: u32 = step.trials.iter().map(|trial| trial.points).sum();
            let trials: Vec<&str> = step.trials.iter().map(|trial| trial.name.as_str()).collect();
            let details = format!("step {}, {points} points, trials {}", step.name, trials.join(", "));
            text.push_str(&format!(
                "{}\n",
                wrap_with_prefix(&format!("{number}. "), &step.title, 3)
            ));
            text.push_str(&format!("{}\n", wrap_with_prefix("   ", &details, 3)));
        }
        let command = self
            .course_dir
            .format_command(&format!("list {}", course.steps[0].name));
        terminal.print(&format!(
            "{}\nTo show one step:\n  {command}\n",
            style.replace_unsupported_chars(&text)
        ));
        Ok(CommandStatus::Expected)
    }
}

/// Formats a step's assignment and trials.
fn format_step(step: &CourseStep) -> String {
    let mut text = format!("{}\n", wrap_text(&step.title, LINE_WIDTH, 2));
    for paragraph in step.build.trim().split("\n\n") {
        text.push_str(&format!(
            "\n{}\n",
            wrap_text(&paragraph.replace('\n', " "), LINE_WIDTH, 0)
        ));
    }
    text.push_str(&format!("\nService: {}\n\nTrials\n", step.service.name()));
    for trial in &step.trials {
        text.push_str(&format!(
            "\n{}\n",
            wrap_with_prefix("  ", &format!("{}: {}", trial.name, trial.describe()), 4)
        ));
        let Trial {
            points,
            practice,
            held_out,
            scenario,
            ..
        } = trial;
        let seeds = format!("practice seeds {practice}, held-out seeds {held_out}; {points} points for each set");
        text.push_str(&format!(
            "{}\n",
            wrap_with_prefix("    ", &format!("{scenario}; {seeds}"), 4)
        ));
    }
    text
}
