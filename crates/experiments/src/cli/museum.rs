//! `schism museum`: bugs of published engines that nobody planted.

use crate::museum::{self, Cure, Exhibit};
use clap::{Args, Subcommand};
use schism::scenario::suggest::allowed;
use schism::shrink::Size;
use schism_cli::report::{Report, Text};
use schism_cli::{Exit, Failure, Terminal};
use schism_viewer::Program;
use schism_viewer::style::{Tone, count, seconds};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

/// Arguments of `schism museum`.
#[derive(Args)]
pub struct Museum {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Show the exhibits.
    List,
    /// Show one: what the bug does, who reported it, and which lines of the source do it.
    Show {
        /// The name of an exhibit; `list` shows them.
        name: String,
    },
}

impl Museum {
    /// Prints the list, or one exhibit.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match &self.what {
            What::List => {
                let exhibits = museum::exhibits();
                exhibits.iter().try_for_each(|exhibit| terminal.report(&ListEntry(exhibit)))?;
                terminal.report(&ListFooter { exhibits: exhibits.len() })?;
            }
            What::Show { name } => {
                let unknown =
                    || Failure::input(format!("there is no exhibit `{name}`; {}", allowed(name, museum::names())));
                terminal.report(&Story(&museum::exhibit(name).ok_or_else(unknown)?))?;
            }
        }
        Ok(Exit::Expected)
    }
}

/// An exhibit in the list.
struct ListEntry<'a>(&'a Exhibit);

impl Serialize for ListEntry<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        fields(self.0).serialize(serializer)
    }
}

impl Report for ListEntry<'_> {
    const KIND: &'static str = "exhibit";

    fn describe(&self, text: &mut Text) {
        let column = museum::names().iter().map(|name| name.len()).max().unwrap_or(0) + 2;
        text.row(column, self.0.name(), format!("{}: {}", releases(self.0), self.0.scenario.title));
    }
}

#[derive(Serialize)]
struct ListFooter {
    exhibits: usize,
}

impl Report for ListFooter {
    const KIND: &str = "museum";

    fn describe(&self, text: &mut Text) {
        text.line(format!("\n{} museum show NAME tells what it is.", Program::EXPERIMENTS));
        text.line("examples/museum/run NAME, in a checkout, shows it fail, and not fail.");
    }
}

/// The releases, or the systems, that fail and do not.
fn releases(exhibit: &Exhibit) -> String {
    let label = &exhibit.label;
    match &label.cure {
        Cure::Release(good) => format!("{} {}, not {good}", label.engine, label.bad),
        Cure::System(cure) => {
            format!("{} {} as {}, not as {cure}", label.engine, label.bad, exhibit.recorded().system)
        }
    }
}

/// The JSON fields that the list and the story share.
fn fields(exhibit: &Exhibit) -> Value {
    let Exhibit { scenario, label } = exhibit;
    json!({
        "name": scenario.name, "title": scenario.title, "engine": label.engine, "bad": label.bad, "cure": label.cure,
        "checks": exhibit.recorded().verdict.checks, "reports": label.reports,
    })
}

/// An exhibit in full.
struct Story<'a>(&'a Exhibit);

impl Serialize for Story<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (Exhibit { scenario, label }, recorded) = (self.0, self.0.recorded());
        let Size { operations, nodes, duration_ms, .. } = Size::of(scenario);
        let mut line = json!({
            "story": scenario.story.trim(), "system": recorded.system, "seed": recorded.seed, "faults": faults(self.0),
            "operations": operations, "nodes": nodes, "duration_ms": duration_ms,
            "certificate": label.certificate.trim(), "steps": label.steps, "file": museum::path(&scenario.name),
        });
        if let (Value::Object(line), Value::Object(shared)) = (&mut line, fields(self.0)) {
            line.extend(shared);
        }
        line.serialize(serializer)
    }
}

impl Report for Story<'_> {
    const KIND: &'static str = "label";

    fn describe(&self, text: &mut Text) {
        let Exhibit { scenario, label } = self.0;
        let (name, size) = (&scenario.name, Size::of(scenario));
        text.paragraph(Tone::Strong, format!("{name}: {}", scenario.title));
        text.paragraph(None, format!("{}.", releases(self.0)));
        text.prose(&scenario.story);
        text.line("");
        let (nodes, operations) = (count(size.nodes as u64, "node"), count(size.operations as u64, "operation"));
        let schedule = format!("{} for {}", count(size.faults as u64, "fault"), seconds(size.duration_ms * 1_000_000));
        text.paragraph(
            None,
            format!("The run: {nodes} and {operations} under {schedule}; {}.", faults(self.0).join("; ")),
        );
        for (number, step) in (1..).zip(&label.steps) {
            let place = if step.at.is_empty() { String::new() } else { format!("[{}]", step.at) };
            text.row(4, &format!("{number:>2}."), format!("{} {place}", step.what));
        }
        text.line("");
        text.paragraph(Tone::Bad, format!("{}: {}", self.0.recorded().verdict.checks.join(", "), label.certificate));
        text.line("");
        for report in &label.reports {
            text.entry(None, &format!("{}: ", report.name), &report.address, 2);
        }
        let cure = match &label.cure {
            Cure::Release(good) => format!("not with {} {good}", label.engine),
            Cure::System(system) => format!("not as system `{system}`"),
        };
        let bad = format!("{} {}", label.engine, label.bad);
        text.paragraph(None, format!("In a checkout, examples/museum/run {name} shows it with {bad}, and {cure}."));
        text.line(format!("File: {}", museum::path(name)));
    }
}

/// The faults of the recorded run, in words.
fn faults(exhibit: &Exhibit) -> Vec<String> {
    exhibit.recorded().schedule.iter().map(ToString::to_string).collect()
}
