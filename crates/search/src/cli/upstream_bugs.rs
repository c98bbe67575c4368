//! `schism upstream`: reproductions of real bugs in published engines.

use clap::{Args, Subcommand};
use schism::scenario::name_suggestions::allowed_names_help;
use schism::shrink::ScenarioSize;
use schism_commands::help::example;
use schism_commands::report::{Report, TextBuilder};
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_engines::upstream::{self, BugReproduction, UpstreamFix};
use schism_viewer::command_name;
use schism_viewer::terminal_style::{Highlight, format_seconds, pluralize};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

/// Arguments of `schism upstream`.
#[derive(Args)]
pub struct UpstreamArgs {
    #[command(subcommand)]
    command: UpstreamCommand,
}

#[derive(Subcommand)]
enum UpstreamCommand {
    /// List the reproduced bugs.
    #[command(after_help = example("upstream list"))]
    List,
    /// Show a bug's description, upstream reports and source locations.
    #[command(after_help = example("upstream show restored-leader"))]
    Show {
        /// Name of the bug (see `upstream list`).
        name: String,
    },
}

impl UpstreamArgs {
    /// Prints the list of reproductions, or the details of one.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match &self.command {
            UpstreamCommand::List => {
                let reproductions = upstream::reproductions();
                reproductions
                    .iter()
                    .try_for_each(|reproduction| terminal.print_report(&ReproductionListEntry(reproduction)))?;
                terminal.print_report(&ListFooter { reproductions: reproductions.len() })?;
            }
            UpstreamCommand::Show { name } => {
                let unknown = || {
                    CliError::input(format!(
                        "unknown upstream bug `{name}`; {}",
                        allowed_names_help(name, upstream::reproduction_names())
                    ))
                };
                terminal.print_report(&ReproductionDetails(&upstream::find_reproduction(name).ok_or_else(unknown)?))?;
            }
        }
        Ok(CommandStatus::Expected)
    }
}

/// A reproduction, as printed by `upstream list`.
struct ReproductionListEntry<'a>(&'a BugReproduction);

impl Serialize for ReproductionListEntry<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        common_json_fields(self.0).serialize(serializer)
    }
}

impl Report for ReproductionListEntry<'_> {
    const KIND: &'static str = "reproduction";

    fn write_text(&self, text: &mut TextBuilder) {
        let column = upstream::reproduction_names().iter().map(|name| name.len()).max().unwrap_or(0) + 2;
        text.row(column, self.0.name(), format!("{}: {}", describe_releases(self.0), self.0.scenario.title));
    }
}

#[derive(Serialize)]
struct ListFooter {
    reproductions: usize,
}

impl Report for ListFooter {
    const KIND: &str = "upstream";

    fn write_text(&self, text: &mut TextBuilder) {
        text.line(format!("\nTo show the details of a bug:\n  {} upstream show NAME", command_name()));
        text.line("To replay it with and without the fix, in a checkout:\n  examples/upstream/run NAME");
    }
}

/// Describes the affected release and the release or system that fixes the bug.
fn describe_releases(reproduction: &BugReproduction) -> String {
    let bug = &reproduction.bug;
    match &bug.fix {
        UpstreamFix::Release(fixed_release) => format!("{} {}, fixed in {fixed_release}", bug.engine, bug.affected),
        UpstreamFix::System(fix) => {
            format!(
                "{} {} as system {}, fixed in system {fix}",
                bug.engine,
                bug.affected,
                reproduction.recording().system
            )
        }
    }
}

/// Returns the JSON fields shared by `list` and `show`.
fn common_json_fields(reproduction: &BugReproduction) -> Value {
    let BugReproduction { scenario, bug } = reproduction;
    json!({
        "name": scenario.name, "title": scenario.title, "engine": bug.engine, "affected": bug.affected, "fix": bug.fix,
        "checks": reproduction.recording().verdict.checks, "reports": bug.reports,
    })
}

/// A reproduction, as printed by `upstream show`.
struct ReproductionDetails<'a>(&'a BugReproduction);

impl Serialize for ReproductionDetails<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (BugReproduction { scenario, bug }, recorded) = (self.0, self.0.recording());
        let ScenarioSize { operations, nodes, duration_ms, .. } = ScenarioSize::from_scenario(scenario);
        let mut line = json!({
            "description": scenario.description.trim(), "system": recorded.system, "seed": recorded.seed, "faults": describe_faults(self.0),
            "operations": operations, "nodes": nodes, "duration_ms": duration_ms,
            "certificate": bug.certificate.trim(), "steps": bug.steps, "file": upstream::reproduction_path(&scenario.name),
        });
        if let (Value::Object(line), Value::Object(shared)) = (&mut line, common_json_fields(self.0)) {
            line.extend(shared);
        }
        line.serialize(serializer)
    }
}

impl Report for ReproductionDetails<'_> {
    const KIND: &'static str = "reproduction_details";

    fn write_text(&self, text: &mut TextBuilder) {
        let BugReproduction { scenario, bug } = self.0;
        let (name, size) = (&scenario.name, ScenarioSize::from_scenario(scenario));
        text.paragraph(Highlight::Strong, format!("{name}: {}", scenario.title));
        text.paragraph(None, format!("{}.", describe_releases(self.0)));
        text.paragraphs(&scenario.description);
        text.line("");
        let (nodes, operations) =
            (pluralize(size.nodes as u64, "node"), pluralize(size.operations as u64, "operation"));
        let schedule =
            format!("{} for {}", pluralize(size.faults as u64, "fault"), format_seconds(size.duration_ms * 1_000_000));
        text.paragraph(
            None,
            format!("Run: {nodes} and {operations} under {schedule}; {}.", describe_faults(self.0).join("; ")),
        );
        for (number, step) in (1..).zip(&bug.steps) {
            let location = if step.source.is_empty() { String::new() } else { format!("[{}]", step.source) };
            text.row(4, &format!("{number:>2}."), format!("{} {location}", step.description));
        }
        text.line("");
        text.paragraph(
            Highlight::Bad,
            format!("{}: {}", self.0.recording().verdict.checks.join(", "), bug.certificate),
        );
        text.line("");
        for report in &bug.reports {
            text.prefixed_paragraph(None, &format!("{}: ", report.name), &report.url, 2);
        }
        let fix = match &bug.fix {
            UpstreamFix::Release(fixed_release) => format!("{} {fixed_release}", bug.engine),
            UpstreamFix::System(system) => format!("system `{system}`"),
        };
        let affected = format!("{} {}", bug.engine, bug.affected);
        text.paragraph(None, format!("To replay it with {affected} (fails) and with {fix} (passes), in a checkout:"));
        text.line(format!("  examples/upstream/run {name}"));
        text.line(format!("File: {}", upstream::reproduction_path(name)));
    }
}

/// Returns a description of each fault in the recorded run.
fn describe_faults(reproduction: &BugReproduction) -> Vec<String> {
    reproduction.recording().schedule.iter().map(ToString::to_string).collect()
}
