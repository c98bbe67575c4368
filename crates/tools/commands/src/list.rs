//! `schism list`: lists the scenarios and systems, describes one scenario, or lists the kinds of fault.

use super::exit_status::{CliError, CommandStatus};
use super::terminal::Terminal;
use super::{default_stores, hand_over, load_input};
use crate::report::Report;
use clap::Args;
use schism_faults::kinds::FaultKind;
use schism_report::command_name;
use schism_report::terminal_style::Highlight;
use schism_report::text::TextBuilder;
use schism_run::{System, SystemKind};
use schism_scenario::{ExpectedSafety, RunInput, SiteConfig, SystemExpectation};
use serde::Serialize;
use std::collections::BTreeMap;

/// Arguments of `schism list`.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// Describe this scenario and its expectations for each system.
    scenario: Option<String>,
    /// Also list the other designs, consensus libraries, third-party stores and injected bugs.
    #[arg(long, conflicts_with_all = ["scenario", "faults"])]
    all: bool,
    /// List the kinds of fault and their fields instead.
    #[arg(long, conflicts_with = "scenario")]
    faults: bool,
}

impl ListArgs {
    /// Prints the list.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if self.faults {
            print_faults(terminal);
        } else if let Some(name) = &self.scenario {
            terminal.print_report(&ScenarioEntry::new(&load_input(name)?, None));
            if terminal.json {
                terminal.print_report(&ListFooter {
                    scenarios: 1,
                    systems: 0,
                });
            }
        } else if self.all {
            hand_over::require_complete_executable();
            print_overview(System::all(), terminal);
        } else {
            print_overview(default_stores(), terminal);
        }
        Ok(CommandStatus::Expected)
    }
}

fn print_faults(terminal: &mut Terminal) {
    for kind in FaultKind::catalogue() {
        terminal.print_report(&kind);
    }
    terminal.print_report(&FaultsFooter {
        kinds: FaultKind::NAMES.len(),
    });
}

/// Prints the built-in scenarios, followed by `systems` grouped by kind.
fn print_overview(mut systems: Vec<System>, terminal: &mut Terminal) {
    let scenarios = schism_scenario::built_in_scenarios();
    let scenario_column = scenarios
        .iter()
        .map(|scenario| column_after(&scenario.settings.name))
        .max();
    for (index, scenario) in scenarios.iter().enumerate() {
        terminal.print_report(&ScenarioEntry {
            is_first: index == 0,
            ..ScenarioEntry::new(&scenario.clone().into(), scenario_column)
        });
    }

    systems.sort_by_key(|system| system.kind());
    for group in systems.chunk_by(|a, b| a.kind() == b.kind()) {
        // The titles line up with those of the scenarios, unless a name in the group is too long for that.
        let group_column = group.iter().map(|system| column_after(system.name())).max();
        let column = group_column.max(scenario_column).unwrap_or_default();
        for system in group {
            terminal.print_report(&SystemEntry {
                name: system.name(),
                title: system.title(),
                group: system.kind(),
                is_first: *system == group[0],
                column,
            });
        }
    }

    terminal.print_report(&ListFooter {
        scenarios: scenarios.len(),
        systems: systems.len(),
    });
}

/// Returns the first column at which a title can follow the indented `name`.
fn column_after(name: &str) -> usize {
    name.len() + 4
}

#[derive(Serialize)]
struct FaultsFooter {
    kinds: usize,
}

impl Report for FaultsFooter {
    const KIND: &str = "faults";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraphs("See the fault and scenario reference for details and for how the nemesis uses each kind.");
    }
}

#[derive(Serialize)]
struct ListFooter {
    scenarios: usize,
    systems: usize,
}

impl Report for ListFooter {
    const KIND: &str = "list";

    fn write_text(&self, text: &mut TextBuilder) {
        let program = command_name();
        text.paragraphs(
            "A system can also be a system file (FILE.toml) or a program (nodes:COMMAND, maelstrom:COMMAND).",
        );
        text.line("");
        for (arguments, effect) in [
            ("list NAME", "describes a scenario"),
            ("compare NAME", "runs it"),
            ("list --all", "lists all systems"),
            ("lesson list", "lists the lessons on other failures"),
        ] {
            text.line(format!("`{program} {arguments}` {effect}."));
        }
    }
}

#[derive(Serialize)]
struct SystemEntry {
    name: &'static str,
    title: &'static str,
    group: SystemKind,
    /// Whether the heading of the group precedes the entry.
    #[serde(skip)]
    is_first: bool,
    /// The column at which the title starts.
    #[serde(skip)]
    column: usize,
}

impl Report for SystemEntry {
    const KIND: &str = "system";

    fn write_text(&self, text: &mut TextBuilder) {
        let heading = match self.group {
            SystemKind::Store => "Stores",
            SystemKind::Design => "Other replication designs",
            SystemKind::Library => "Other consensus libraries",
            SystemKind::Program => "Third-party stores, which must be installed",
            SystemKind::InjectedBug => "Injected bugs",
        };
        if self.is_first {
            text.line("");
            text.paragraph(Highlight::Strong, heading);
        }
        text.row(self.column, &format!("  {}", self.name), self.title);
    }
}

#[derive(Serialize)]
struct ScenarioEntry<'a> {
    name: &'a str,
    title: &'a str,
    description: &'a str,
    sites: &'a [SiteConfig],
    duration_ms: u64,
    operations: u32,
    expect: &'a BTreeMap<String, SystemExpectation>,
    /// The column at which the title starts in a list, or `None` to print the full description.
    #[serde(skip)]
    column: Option<usize>,
    /// Whether the heading of the list precedes the entry.
    #[serde(skip)]
    is_first: bool,
}

impl ScenarioEntry<'_> {
    fn new(input: &RunInput, column: Option<usize>) -> ScenarioEntry<'_> {
        let settings = input.settings();
        let operations = match input {
            RunInput::Scenario(scenario) => scenario.workload.operations,
            RunInput::Recording(recording) => recording.spec.script.len() as u32,
        };

        ScenarioEntry {
            name: &settings.name,
            title: &settings.title,
            description: &settings.description,
            sites: &settings.sites,
            duration_ms: settings.timing.duration_ms,
            operations,
            expect: &settings.expect,
            column,
            is_first: false,
        }
    }
}

impl Report for ScenarioEntry<'_> {
    const KIND: &'static str = "scenario";

    fn write_text(&self, text: &mut TextBuilder) {
        if self.is_first {
            text.paragraph(Highlight::Strong, "Scenarios");
        }

        // Only an entry of the overview has a column. It takes one row, whereas a single scenario is shown in full.
        if let Some(column) = self.column {
            text.row(column, &format!("  {}", self.name), self.title);
            return;
        }

        let sites: Vec<String> = self
            .sites
            .iter()
            .map(|site| format!("{} ({} nodes, {} clients)", site.name, site.nodes, site.clients))
            .collect();
        text.paragraph(Highlight::Strong, format!("{}: {}", self.name, self.title));
        text.paragraph(None, format!("Sites: {}.", sites.join(", ")));
        text.paragraphs(self.description);

        for (system, expectation) in self.expect {
            text.line("");
            text.paragraph(None, describe_expectation(system, expectation));
        }
    }
}

fn describe_expectation(system: &str, expectation: &SystemExpectation) -> String {
    let safety = match expectation.safety {
        ExpectedSafety::Holds => "stays safe",
        ExpectedSafety::SplitBrain => "has a certified split-brain",
        ExpectedSafety::Violated => "violates safety",
        ExpectedSafety::MayBreak => "may violate safety",
    };
    let unavailability = if expectation.strands_majority {
        " and leaves a connected majority unavailable"
    } else {
        ""
    };
    let known = match &expectation.tolerate {
        Some(known) => format!("Known limitation: {}", known.because),
        None => String::new(),
    };

    format!("{system} {safety}{unavailability}. {} {known}", expectation.because)
}
