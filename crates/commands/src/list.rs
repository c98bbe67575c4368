//! `schism list`: lists the scenarios and systems, describes one scenario, or lists the kinds of fault.

use super::exit_status::{CliError, CommandStatus};
use super::terminal::Terminal;
use super::{default_stores, hand_over, load_input};
use crate::report::{Report, TextBuilder};
use clap::Args;
use schism_core::fault::kinds::FaultKind;
use schism_core::run::{System, SystemKind};
use schism_core::scenario::{self, ExpectedSafety, RunInput, RunSettings, SiteConfig, SystemExpectation};
use schism_viewer::command_name;
use schism_viewer::terminal_style::Highlight;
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
            FaultKind::catalogue()
                .iter()
                .for_each(|kind| terminal.print_report(kind));
            terminal.print_report(&FaultsFooter {
                kinds: FaultKind::NAMES.len(),
            });
            return Ok(CommandStatus::Expected);
        }
        if let Some(name) = &self.scenario {
            terminal.print_report(&ScenarioEntry::new(&load_input(name)?, None));
            if terminal.json {
                terminal.print_report(&ListFooter {
                    scenarios: 1,
                    systems: 0,
                });
            }
            return Ok(CommandStatus::Expected);
        }
        if self.all {
            hand_over::require_complete_executable();
        }
        let (scenarios, mut systems) = (
            scenario::built_in_scenarios(),
            if self.all { System::all() } else { default_stores() },
        );
        systems.sort_by_key(|system| system.kind());
        let column = scenarios
            .iter()
            .map(|scenario| column_after(&scenario.settings.name))
            .max();
        for scenario in &scenarios {
            terminal.print_report(&ScenarioEntry {
                is_first: scenario.settings.name == scenarios[0].settings.name,
                ..ScenarioEntry::new(&scenario.clone().into(), column)
            });
        }
        for group in systems.chunk_by(|a, b| a.kind() == b.kind()) {
            let column = group
                .iter()
                .map(|system| column_after(system.name()))
                .chain(column)
                .max()
                .unwrap_or_default();
            for system in group {
                let (name, title, group, is_first) =
                    (system.name(), system.title(), system.kind(), *system == group[0]);
                terminal.print_report(&SystemEntry {
                    name,
                    title,
                    group,
                    is_first,
                    column,
                });
            }
        }
        terminal.print_report(&ListFooter {
            scenarios: scenarios.len(),
            systems: systems.len(),
        });
        Ok(CommandStatus::Expected)
    }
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
        let RunSettings {
            name,
            title,
            description,
            sites,
            timing,
            expect,
            ..
        } = input.settings();
        let duration_ms = timing.duration_ms;
        let operations = match input {
            RunInput::Scenario(scenario) => scenario.workload.operations,
            RunInput::Recording(recording) => recording.spec.script.len() as u32,
        };
        ScenarioEntry {
            name,
            title,
            description,
            sites,
            duration_ms,
            operations,
            expect,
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
        if let Some(column) = self.column {
            return text.row(column, &format!("  {}", self.name), self.title);
        }
        text.paragraph(Highlight::Strong, format!("{}: {}", self.name, self.title));
        let site = |site: &SiteConfig| format!("{} ({} nodes, {} clients)", site.name, site.nodes, site.clients);
        text.paragraph(
            None,
            format!("Sites: {}.", self.sites.iter().map(site).collect::<Vec<_>>().join(", ")),
        );
        text.paragraphs(self.description);
        for (
            system,
            SystemExpectation {
                safety,
                strands_majority,
                because,
                tolerate,
                ..
            },
        ) in self.expect
        {
            let safety = match safety {
                ExpectedSafety::Holds => "stays safe",
                ExpectedSafety::SplitBrain => "has a certified split-brain",
                ExpectedSafety::Violated => "violates safety",
                ExpectedSafety::MayBreak => "may violate safety",
            };
            let unavailability = if *strands_majority {
                " and leaves a connected majority unavailable"
            } else {
                ""
            };
            let known = tolerate
                .as_ref()
                .map_or(String::new(), |known| format!("Known limitation: {}", known.because));
            text.line("");
            text.paragraph(None, format!("{system} {safety}{unavailability}. {because} {known}"));
        }
    }
}
