//! `schism bugs`: the planted bugs, and how many seeds it takes to find each.

use crate::bugs::hunt::{Terms, hunt};
use crate::bugs::{Census, Clean, Entry, SCENARIO, table};
use crate::systems::planted::{Bug, Species};
use clap::Args;
use schism::check::CheckName;
use schism::report::file::write_whole;
use schism::rng::seeds::Seeds;
use schism::run::System;
use schism::run::{Options, Verdict, run};
use schism::scenario::{self, Scenario};
use schism::shrink::{Limits, RunOracle, Size, shrink};
use schism::sweep::{Fate, Pool, sweep};
use schism_cli::report::{Report, Text};
use schism_cli::{Exit, Failure, Jobs, Terminal, unknown};
use schism_viewer::Program;
use serde::{Serialize, Serializer};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

/// The file that `--write` writes, in a checkout.
const PAGE: &str = "docs/BUGS.md";
/// Simulated seconds that shrinking one failure may spend.
const SHRINK_BUDGET_S: u64 = 3000;

/// Arguments of `schism bugs`.
#[derive(Args)]
pub struct Bugs {
    /// Only these bugs, separated by commas [default: those on which nemesis and checks were tuned].
    #[arg(value_name = "NAME", value_parser = bug, value_delimiter = ',')]
    names: Vec<Bug>,
    /// Only the bugs on which neither nemesis nor checks were tuned.
    #[arg(long, conflicts_with = "names")]
    untuned: bool,
    /// Hunt them, instead of listing them.
    #[arg(long)]
    hunt: bool,
    /// From how many starting seeds each bug is hunted.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    starts: u64,
    /// The most seeds that one bug gets, over all starts.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(1..))]
    budget: u64,
    /// How many seeds of the system without a bug must be clean.
    #[arg(long, default_value_t = 300)]
    clean: u64,
    #[command(flatten)]
    jobs: Jobs,
    /// Wall-clock seconds after which a seed counts as hung.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..))]
    watchdog: u64,
    /// Write docs/BUGS.md of the checkout in the working directory.
    #[arg(long, conflicts_with_all = ["names", "untuned"], requires = "hunt")]
    write: bool,
}

impl Bugs {
    /// Hunts, shrinks, runs the clean system, prints.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let bugs: Vec<Bug> = match (self.names.is_empty(), self.untuned) {
            (false, _) => self.names.clone(),
            (_, true) => Bug::UNTUNED.to_vec(),
            (true, false) if self.hunt => Bug::tuned().collect(),
            (true, false) => Bug::ALL.to_vec(),
        };
        if !self.hunt {
            return list(&bugs, terminal);
        }
        if self.write && !Path::new(PAGE).is_file() {
            return Err(Failure::Usage(format!("--write updates {PAGE}: run it at the top of a checkout")));
        }
        let scenario = scenario::load(SCENARIO).map_err(Failure::from)?.prefer_fast();
        let pool = Pool { jobs: self.jobs.count(), watchdog: Duration::from_secs(self.watchdog) };
        let terms = Terms { starts: self.starts, budget: self.budget, pool };
        if !terminal.json {
            terminal.line(&table::head())?;
        }
        let mut entries = Vec::new();
        for bug in bugs {
            let bar = terminal.progress(self.budget, bug.name());
            let hunted = hunt(&scenario, bug, &terms, &Options::default(), || bar.inc(1));
            bar.finish_and_clear();
            let first = hunted.first.zip(hunted.strongest);
            let shrunk = first.and_then(|(seed, check)| shrunk(&scenario, bug, seed, check, pool.jobs));
            let entry = Entry { bug, hunted, shrunk };
            terminal.report(&entry)?;
            entries.push(entry);
            if terminal.is_closed() {
                // The reader has gone, and a partial table proves nothing.
                return Ok(Exit::Inconclusive);
            }
        }
        let clean = self.clean(&scenario, &pool, terminal);
        let census = Census { entries, clean, budget: self.budget };
        terminal.report(&census)?;
        if self.write {
            let Bugs { starts, budget, clean, .. } = self;
            let command =
                format!("cargo experiments bugs --hunt --starts {starts} --budget {budget} --clean {clean} --write");
            write_whole(Path::new(PAGE), table::markdown(&census, &command))?;
        }
        Ok(match (census.clean.false_alarms, census.found() == census.entries.len()) {
            (1.., _) => Exit::Violation,
            (0, false) => Exit::Inconclusive,
            (0, true) => Exit::Expected,
        })
    }

    fn clean(&self, scenario: &Scenario, pool: &Pool, terminal: &Terminal) -> Clean {
        let mut clean = Clean::default();
        let bar = terminal.progress(self.clean, "raft without a bug");
        let scenario = scenario.clone();
        let job = move |seed| run(&scenario, System::RAFT, seed, &Options::default()).map(|run| run.outcome.verdict);
        if self.clean > 0 {
            sweep(Seeds::first(self.clean), pool, job, |_, fate| {
                bar.inc(1);
                clean.seeds += 1;
                match fate {
                    Fate::Done(Ok(Verdict::Pass)) => {}
                    Fate::Done(Ok(Verdict::Inconclusive)) => clean.inconclusive += 1,
                    Fate::Done(Ok(Verdict::Violation) | Err(_)) | Fate::Panicked(_) | Fate::Hung => {
                        clean.false_alarms += 1;
                    }
                }
            });
        }
        bar.finish_and_clear();
        clean
    }
}

/// The sizes before and after shrinking.
fn shrunk(scenario: &Scenario, bug: Bug, seed: u64, check: CheckName, jobs: usize) -> Option<(Size, Size)> {
    let system = bug.system();
    let recorded = run(scenario, system, seed, &Options::default()).ok()?.recording();
    let oracle = RunOracle { system, options: Options::default() };
    let limits = Limits { jobs, simulated_ms: SHRINK_BUDGET_S * 1000 };
    let shrunk = shrink(&recorded, check.name(), &oracle, &limits).ok()?;
    Some((shrunk.before, shrunk.after))
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (species, hunted, after) = (self.bug.species(), &self.hunted, self.shrunk.map(|(_, after)| after));
        let line = json!({
            "name": species.name, "system": species.base.system().name(), "layer": species.layer.name(),
            "found": hunted.is_found(), "seeds_to_detection": hunted.median(), "starts": hunted.detections(),
            "seeds": hunted.seeds(), "first_seed": hunted.first,
            "check": hunted.strongest, "checks": Vec::from_iter(hunted.checks.keys()),
            "faults_needed": after.map(|size| size.faults), "message_faults_needed": after.map(|size| size.message_faults),
            "panics": hunted.panics, "hangs": hunted.hangs, "excused": hunted.excused,
        });
        line.serialize(serializer)
    }
}

impl Report for Entry {
    const KIND: &str = "bug";

    fn describe(&self, text: &mut Text) {
        text.line(table::line(self));
    }
}

impl Serialize for Census {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Clean { seeds, false_alarms, inconclusive } = self.clean;
        let line = json!({
            "bugs": self.entries.len(), "found": self.found(), "found_within_50": self.found_within(50),
            "budget": self.budget, "median_faults": self.median_faults(),
            "clean_seeds": seeds, "false_alarms": false_alarms, "inconclusive": inconclusive,
        });
        line.serialize(serializer)
    }
}

impl Report for Census {
    const KIND: &str = "bugs";

    fn describe(&self, text: &mut Text) {
        text.paragraph(None, table::summary(self));
    }
}

/// A planted bug in the list.
#[derive(Serialize)]
struct ListEntry {
    name: &'static str,
    system: &'static str,
    layer: &'static str,
    does: &'static str,
    seen: &'static str,
    address: &'static str,
    #[serde(skip)]
    column: usize,
}

impl Report for ListEntry {
    const KIND: &str = "species";

    fn describe(&self, text: &mut Text) {
        text.row(self.column, self.name, format!("{} Seen in {}.", self.does, self.seen));
    }
}

fn list(bugs: &[Bug], terminal: &mut Terminal) -> Result<Exit, Failure> {
    let column = bugs.iter().map(|bug| bug.name().len()).max().unwrap_or(0) + 2;
    for bug in bugs {
        let Species { name, base, layer, does, seen: (seen, address), .. } = bug.species();
        let (system, layer) = (base.system().name(), layer.name());
        terminal.report(&ListEntry { name, system, layer, does, seen, address, column })?;
    }
    if !terminal.json {
        let program = Program::EXPERIMENTS;
        terminal
            .line(&format!("\n{program} sweep every-fault --system NAME hunts one,\n{program} bugs --hunt all."))?;
    }
    Ok(Exit::Expected)
}

fn bug(text: &str) -> Result<Bug, String> {
    Bug::named(text).ok_or_else(|| unknown("bug", text, Bug::ALL.iter().map(|bug| bug.name()).collect()))
}
