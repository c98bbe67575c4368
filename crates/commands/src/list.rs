//! `schism list`: lists the scenarios and systems, describes one scenario, or lists the kinds of fault.

use super::exit_status::{CliError, CommandStatus};
use super::load_scenario;
use super::terminal::Terminal;
use crate::report::{Report, TextBuilder, fault_table};
use clap::Args;
use schism_core::fault::kinds::FaultKind;
use schism_core::report::atomic_file::write_atomic;
use schism_core::scenario::{self, ExpectedSafety, SiteConfig, SystemExpectation};
use schism_viewer::command_name;
use schism_viewer::terminal_style::Highlight;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Arguments of `schism list`.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// Describe this scenario and its expectations for each system.
    scenario: Option<String>,
    /// List the kinds of fault and their fields instead.
    #[arg(long, conflicts_with = "scenario")]
    faults: bool,
    /// Replace the fault table in this Markdown file.
    #[arg(long, value_name = "FILE", requires = "faults")]
    markdown: Option<PathBuf>,
}

impl ListArgs {
    /// Prints the list.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if let Some(file) = &self.markdown {
            let invalid = |cause: &dyn std::fmt::Display| CliError::input(format!("{}: {cause}", file.display()));
            let document = std::fs::read_to_string(file).map_err(|error| invalid(&error))?;
            write_atomic(file, fault_table::regenerate_table(&document).map_err(|error| invalid(&error))?)?;
        }
        if self.faults {
            FaultKind::catalogue().iter().try_for_each(|kind| terminal.print_report(kind))?;
            terminal.print_report(&FaultsFooter { kinds: FaultKind::NAMES.len() })?;
            return Ok(CommandStatus::Expected);
        }
        let (scenarios, is_list) = match &self.scenario {
            Some(name) => (vec![load_scenario(name)?], false),
            None => (scenario::built_in_scenarios(), true),
        };
        let column = scenarios.iter().map(|scenario| scenario.name.len() + 2).max().filter(|_| is_list);
        for scenario::Scenario { name, title, description, sites, timing, workload, expect, .. } in &scenarios {
            let (duration_ms, operations) = (timing.duration_ms, workload.operations);
            terminal.print_report(&ScenarioEntry {
                name,
                title,
                description,
                sites,
                duration_ms,
                operations,
                expect,
                column,
            })?;
        }
        if is_list || terminal.json {
            let bugs =
                crate::catalogue::system_names().filter(|name| crate::catalogue::is_injected_bug(name)).collect();
            terminal.print_report(&ListFooter { scenarios: scenarios.len(), bugs })?;
        }
        Ok(CommandStatus::Expected)
    }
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
    /// The names of the injected bugs.
    bugs: Vec<&'static str>,
}

impl Report for ListFooter {
    const KIND: &str = "list";

    fn write_text(&self, text: &mut TextBuilder) {
        let program = command_name();
        text.paragraphs(&format!("Systems: {}.", super::help::system_summary()));
        text.paragraphs(&format!("`{program} list NAME` describes a scenario, and `{program} compare NAME` runs it."));
        text.line(format!("Lessons on other failures: `{program} lesson list`."));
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
}

impl Report for ScenarioEntry<'_> {
    const KIND: &'static str = "scenario";

    fn write_text(&self, text: &mut TextBuilder) {
        if let Some(column) = self.column {
            return text.row(column, self.name, self.title);
        }
        text.paragraph(Highlight::Strong, format!("{}: {}", self.name, self.title));
        let site = |site: &SiteConfig| format!("{} ({} nodes, {} clients)", site.name, site.nodes, site.clients);
        text.paragraph(None, format!("Sites: {}.", self.sites.iter().map(site).collect::<Vec<_>>().join(", ")));
        text.paragraphs(self.description);
        for (system, SystemExpectation { safety, strands_majority, because, tolerate, .. }) in self.expect {
            let safety = match safety {
                ExpectedSafety::Holds => "stays safe",
                ExpectedSafety::SplitBrain => "has a certified split-brain",
                ExpectedSafety::Violated => "violates safety",
                ExpectedSafety::MayBreak => "may violate safety",
            };
            let unavailability = if *strands_majority { " and leaves a connected majority unavailable" } else { "" };
            let known = tolerate.as_ref().map_or(String::new(), |known| format!("Known limitation: {}", known.because));
            text.line("");
            text.paragraph(None, format!("{system} {safety}{unavailability}. {because} {known}"));
        }
    }
}
