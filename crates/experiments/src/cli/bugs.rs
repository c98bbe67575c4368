//! `schism bugs`: the planted bugs, and how many seeds it takes to find each.

use crate::bugs::hunt::{Terms, hunt};
use crate::bugs::{Census, Clean, Entry, SCENARIO, table};
use crate::systems::planted::Bug;
use clap::Args;
use schism::check::CheckName;
use schism::report::file::write_whole;
use schism::report::json;
use schism::rng::seeds::Seeds;
use schism::run::System;
use schism::run::{Options, Verdict, run};
use schism::scenario::{self, Scenario};
use schism::shrink::{Limits, RunOracle, Size, shrink};
use schism::sweep::{Fate, Pool, sweep};
use schism_cli::Terminal;
use schism_cli::{Exit, Failure};
use schism_cli::{Jobs, unknown};
use schism_viewer::style::hang;
use serde::Serialize;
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

#[derive(Serialize)]
struct BugLine {
    name: &'static str,
    system: &'static str,
    layer: &'static str,
    found: bool,
    seeds_to_detection: Option<u64>,
    starts: u64,
    seeds: u64,
    first_seed: Option<u64>,
    check: Option<&'static str>,
    checks: Vec<&'static str>,
    faults_needed: Option<usize>,
    message_faults_needed: Option<usize>,
    panics: u64,
    hangs: u64,
    excused: u64,
}

#[derive(Serialize)]
struct Summary {
    bugs: usize,
    found: usize,
    found_within_50: usize,
    budget: u64,
    median_faults: Option<usize>,
    clean_seeds: u64,
    false_alarms: u64,
    inconclusive: u64,
}

impl Bugs {
    /// Hunts, shrinks, runs the clean system, prints.
    pub fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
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
            terminal.line(&if terminal.json { json::line("bug", line(&entry)) } else { table::line(&entry) })?;
            entries.push(entry);
            if terminal.is_closed() {
                // The reader has gone, and a partial table proves nothing.
                return Ok(Exit::Inconclusive);
            }
        }
        let clean = self.clean(&scenario, &pool, terminal);
        let census = Census { entries, clean, budget: self.budget };
        if terminal.json {
            terminal.line(&json::line("bugs", summary(&census)))?;
        } else {
            terminal.line(&terminal.style.plain_text(&table::summary(&census)))?;
        }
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

fn line(entry: &Entry) -> BugLine {
    let (bug, hunted) = (entry.bug, &entry.hunted);
    BugLine {
        name: bug.name(),
        system: bug.species().base.system().name(),
        layer: bug.species().layer.name(),
        found: hunted.is_found(),
        seeds_to_detection: hunted.median(),
        starts: hunted.detections(),
        seeds: hunted.seeds(),
        first_seed: hunted.first,
        check: hunted.strongest.map(CheckName::name),
        checks: hunted.checks.keys().map(|check| check.name()).collect(),
        faults_needed: entry.shrunk.map(|(_, after)| after.faults),
        message_faults_needed: entry.shrunk.map(|(_, after)| after.message_faults),
        panics: hunted.panics,
        hangs: hunted.hangs,
        excused: hunted.excused,
    }
}

fn summary(census: &Census) -> Summary {
    Summary {
        bugs: census.entries.len(),
        found: census.found(),
        found_within_50: census.found_within(50),
        budget: census.budget,
        median_faults: census.median_faults(),
        clean_seeds: census.clean.seeds,
        false_alarms: census.clean.false_alarms,
        inconclusive: census.clean.inconclusive,
    }
}

fn list(bugs: &[Bug], terminal: &mut Terminal) -> Result<Exit, Failure> {
    #[derive(Serialize)]
    struct Listed {
        name: &'static str,
        system: &'static str,
        layer: &'static str,
        does: &'static str,
        seen: &'static str,
        address: &'static str,
    }
    let width = bugs.iter().map(|bug| bug.name().len()).max().unwrap_or(0) + 2;
    for bug in bugs {
        let species = bug.species();
        let (seen, address) = species.seen;
        if terminal.json {
            let (name, system, layer) = (species.name, species.base.system().name(), species.layer.name());
            terminal.line(&json::line("species", Listed { name, system, layer, does: species.does, seen, address }))?;
        } else {
            let text = format!("{} Seen in {seen}.", species.does);
            let text = hang(&format!("{:width$}", species.name), &text, width);
            terminal.line(&terminal.style.plain_text(&text))?;
        }
    }
    if !terminal.json {
        terminal.line("\nschism sweep every-fault --system NAME hunts one, schism bugs --hunt all.")?;
    }
    Ok(Exit::Expected)
}

fn bug(text: &str) -> Result<Bug, String> {
    Bug::named(text).ok_or_else(|| unknown("bug", text, Bug::ALL.iter().map(|bug| bug.name()).collect()))
}
