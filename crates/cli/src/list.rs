//! `schism list`: the scenarios, the story of one, or the kinds of fault.

use super::exit::{Exit, Failure};
use super::load;
use super::terminal::Terminal;
use crate::report::{Report, Text, faults};
use clap::Args;
use schism::fault::kinds::FaultKind;
use schism::report::file::write_whole;
use schism::scenario::{self, Expectation, Safety, Site};
use schism_viewer::Program;
use schism_viewer::style::Tone;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Arguments of `schism list`.
#[derive(Args)]
pub(crate) struct List {
    /// Show the story of this scenario, and what it expects of each system.
    scenario: Option<String>,
    /// Show the kinds of fault instead, with their fields.
    #[arg(long, conflicts_with = "scenario")]
    faults: bool,
    /// Write their table into this document, in the place of the one that it has (docs/FAULTS.md).
    #[arg(long, value_name = "FILE", requires = "faults")]
    markdown: Option<PathBuf>,
}

impl List {
    /// Prints the list.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        if let Some(file) = &self.markdown {
            let refused = |why: &dyn std::fmt::Display| Failure::input(format!("{}: {why}", file.display()));
            let document = std::fs::read_to_string(file).map_err(|error| refused(&error))?;
            write_whole(file, faults::written(&document).map_err(|error| refused(&error))?)?;
        }
        if self.faults {
            FaultKind::catalogue().iter().try_for_each(|kind| terminal.report(kind))?;
            terminal.report(&FaultsFooter { kinds: FaultKind::NAMES.len() })?;
            return Ok(Exit::Expected);
        }
        let (scenarios, is_list) = match &self.scenario {
            Some(name) => (vec![load(name)?], false),
            None => (scenario::catalogue(), true),
        };
        let column = scenarios.iter().map(|scenario| scenario.name.len() + 2).max().filter(|_| is_list);
        for scenario::Scenario { name, title, story, sites, timing, workload, expect, .. } in &scenarios {
            let (duration_ms, operations) = (timing.duration_ms, workload.operations);
            terminal.report(&ScenarioEntry { name, title, story, sites, duration_ms, operations, expect, column })?;
        }
        if is_list || terminal.json {
            terminal.report(&ListFooter { scenarios: scenarios.len() })?;
        }
        Ok(Exit::Expected)
    }
}

#[derive(Serialize)]
struct FaultsFooter {
    kinds: usize,
}

impl Report for FaultsFooter {
    const KIND: &str = "faults";

    fn describe(&self, text: &mut Text) {
        text.prose("docs/FAULTS.md in the repository says more, and what the nemesis makes of them.");
    }
}

#[derive(Serialize)]
struct ListFooter {
    scenarios: usize,
}

impl Report for ListFooter {
    const KIND: &str = "list";

    fn describe(&self, text: &mut Text) {
        let program = Program::current();
        text.prose(&format!("`{program} list NAME` tells the story, `{program} compare NAME` shows it."));
        let (lessons, install) = (Program::CLASSROOM.command("lesson list"), Program::CLASSROOM.install_hint());
        text.line(format!("Stories of other failures: `{lessons}`.{install}"));
    }
}

#[derive(Serialize)]
struct ScenarioEntry<'a> {
    name: &'a str,
    title: &'a str,
    story: &'a str,
    sites: &'a [Site],
    duration_ms: u64,
    operations: u32,
    expect: &'a BTreeMap<String, Expectation>,
    /// The column of the title in a list; `None` for the whole story.
    #[serde(skip)]
    column: Option<usize>,
}

impl Report for ScenarioEntry<'_> {
    const KIND: &'static str = "scenario";

    fn describe(&self, text: &mut Text) {
        if let Some(column) = self.column {
            return text.row(column, self.name, self.title);
        }
        text.paragraph(Tone::Strong, format!("{}: {}", self.name, self.title));
        let site = |site: &Site| format!("{} ({} nodes, {} clients)", site.name, site.nodes, site.clients);
        text.paragraph(None, format!("Sites: {}.", self.sites.iter().map(site).collect::<Vec<_>>().join(", ")));
        text.prose(self.story);
        for (system, Expectation { safety, strands_majority, because, tolerate, .. }) in self.expect {
            let safety = match safety {
                Safety::Holds => "stays safe",
                Safety::SplitBrain => "shows a certified split-brain",
                Safety::Violated => "violates safety",
                Safety::MayBreak => "may violate safety",
            };
            let unserved = if *strands_majority { " and leaves a connected majority unserved" } else { "" };
            let known = tolerate.as_ref().map_or(String::new(), |known| format!("Known limitation: {}", known.because));
            text.line("");
            text.paragraph(None, format!("{system} {safety}{unserved}. {because} {known}"));
        }
    }
}
