//! `schism hunt`: a search for failing schedules, guided by what runs reach.

use crate::hunt::{Find, Mishap, News, Progress, Search, Terms, scenarios_for};
use clap::Args;
use schism::report::file::write_whole;
use schism::report::recording::file_name;
use schism::run::System;
use schism::scenario::Scenario;
use schism::sweep::Pool;
use schism_cli::interrupt::Interrupt;
use schism_cli::recordings::{self, FOLDER};
use schism_cli::report::{Report, Text};
use schism_cli::{Exit, Failure, Jobs, OneSeed, Terminal, Which, load, options, ready};
use schism_viewer::style::count;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How many failing runs of one check are written to files: the others mostly show the same.
const FILES: u64 = 3;
/// How long a search goes on if nothing says so.
const USUAL: Duration = Duration::from_secs(300);

/// Arguments of `schism hunt`.
#[derive(Args)]
pub struct Hunt {
    /// Names of scenarios (see `schism list`), or paths of scenario files. Several take turns [default: all that expect the
    /// system to hold].
    #[arg(value_name = "SCENARIO")]
    scenarios: Vec<String>,
    /// Budget of the search checker, in steps; when it ends the verdict is inconclusive.
    #[arg(long, value_name = "STEPS")]
    check_steps: Option<u64>,
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    seed: OneSeed,
    /// Begin no further runs after this time, such as 90s, 5m or 8h [default: 5m, without --runs].
    #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
    time: Option<Duration>,
    /// Begin no further batch of eight runs after so many: the same seed and number of runs find the same, with any number of jobs.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// End with the first run in which a check fails.
    #[arg(long)]
    until_failure: bool,
    /// Learn nothing, and draw every run afresh: random seeds, which a search has to beat.
    #[arg(long)]
    random: bool,
    /// Say how far it has come after every so many runs (in JSON; the figures for a curve).
    #[arg(long, value_name = "RUNS", default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..))]
    every: u64,
    #[command(flatten)]
    jobs: Jobs,
    /// Wall-clock seconds after which a run is run again, alone and with four times as many; then it counts as hung.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..))]
    watchdog: u64,
}

#[derive(Serialize)]
struct FoundReport<'a> {
    run: u64,
    checks: Vec<&'static str>,
    sentence: &'a str,
    faults: usize,
    wall_s: f64,
    replay: Option<String>,
}

#[derive(Serialize)]
struct MishapReport<'a> {
    run: u64,
    what: &'a str,
    file: Option<String>,
}

#[derive(Serialize)]
struct Reached {
    #[serde(flatten)]
    progress: Progress,
    wall_s: f64,
}

#[derive(Serialize)]
struct Summary<'a> {
    scenario: &'a str,
    system: &'static str,
    seed: u64,
    random: bool,
    #[serde(flatten)]
    progress: &'a Progress,
    first_violation: Option<u64>,
    checks: &'a BTreeMap<&'static str, u64>,
    wall_s: f64,
    jobs: usize,
}

impl Hunt {
    /// Searches, writes what fails, prints what was reached.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let (scenarios, system) = self.subject()?;
        let name = title(&scenarios);
        let (seed, options) = (self.seed.seed, options(self.check_steps));
        let terms = Terms { scenarios, system, seed, options, random: self.random };
        let mut search = Search::new(terms).map_err(|error| Failure::Usage(error.to_string()))?;
        let jobs = self.jobs.count();
        let pool = Pool { jobs, watchdog: Duration::from_secs(self.watchdog) };
        let interrupt = Interrupt::listen()?;
        let started = Instant::now();
        let time = self.time.or(self.runs.is_none().then_some(USUAL));
        let bar = terminal.progress(self.runs, &format!("{name} {system}"));
        let (mut first, mut checks) = (None, BTreeMap::new());
        let (mut wrong, mut told) = (None, 0);
        let (mut mishaps, mut curve) = (0, Vec::new());
        search.run(
            &pool,
            |progress| {
                bar.set_position(progress.runs);
                if progress.runs >= told + self.every {
                    told = progress.runs;
                    curve.push(Reached { progress: progress.clone(), wall_s: started.elapsed().as_secs_f64() });
                }
                let is_over = time.is_some_and(|time| started.elapsed() >= time)
                    || self.runs.is_some_and(|runs| progress.runs >= runs)
                    || interrupt.is_asked();
                !is_over
            },
            |news| {
                let find = match news {
                    News::Find(find) => find,
                    News::Mishap(mishap) => {
                        mishaps += 1;
                        wrong = bar.suspend(|| report_mishap(&mishap, mishaps, terminal)).err();
                        return wrong.is_none();
                    }
                };
                first = first.or(Some(find.run));
                let seen = find.checks.first().map_or(0, |check| {
                    let seen = checks.entry(check.name()).or_insert(0);
                    *seen += 1;
                    *seen
                });
                wrong = bar.suspend(|| report_find(&find, seen, started, terminal)).err();
                wrong.is_none() && !self.until_failure
            },
        );
        bar.finish_and_clear();
        if let Some(failure) = wrong {
            return Err(failure);
        }
        curve.iter().try_for_each(|reached| terminal.report(reached))?;
        let (scenario, system, progress, checks) = (name.as_str(), system.name(), search.progress(), &checks);
        let (random, wall_s) = (self.random, started.elapsed().as_secs_f64());
        terminal.report(&Summary {
            scenario,
            system,
            seed,
            random,
            progress,
            first_violation: first,
            checks,
            wall_s,
            jobs,
        })?;
        Ok(exit(progress))
    }

    /// What to start from, and the system.
    fn subject(&self) -> Result<(Vec<Scenario>, System), Failure> {
        let scenarios = self
            .scenarios
            .iter()
            .map(|name| load(name).map(Scenario::prefer_fast))
            .collect::<Result<Vec<Scenario>, Failure>>()?;
        if let Some(first) = scenarios.first() {
            let system = self.which.or_that_of(first)?;
            if let Some(other) = scenarios.iter().find(|other| other.subject != first.subject) {
                return Err(Failure::Usage(format!(
                    "{} and {} are about different programs: hunt in one after the other",
                    first.name, other.name
                )));
            }
            return Ok((scenarios, system));
        }
        let system = ready(self.which.system.unwrap_or(System::RAFT))?;
        let scenarios = scenarios_for(system);
        if scenarios.is_empty() {
            return Err(Failure::Usage(format!("no scenario expects {system} to hold: name one to hunt in")));
        }
        Ok((scenarios, system))
    }
}

/// What several scenarios are called together.
fn title(scenarios: &[Scenario]) -> String {
    match scenarios {
        [only] => only.name.clone(),
        all => count(all.len() as u64, "scenario"),
    }
}

fn exit(progress: &Progress) -> Exit {
    match (progress.panics + progress.hangs, progress.violations) {
        (1.., _) => Exit::Harness,
        (_, 1..) => Exit::Violation,
        // Nothing was run, or nothing that proves anything.
        _ if progress.inconclusive == progress.runs => Exit::Inconclusive,
        _ => Exit::Expected,
    }
}

/// Reports a failing run, the `seen`-th of its check.
fn report_find(find: &Find, seen: u64, started: Instant, terminal: &mut Terminal) -> Result<(), Failure> {
    terminal.report(&FoundReport {
        run: find.run,
        checks: find.checks.iter().map(|check| check.name()).collect(),
        sentence: &find.sentence,
        faults: find.recorded.explicit.as_ref().expect("it is recorded").schedule.len(),
        wall_s: started.elapsed().as_secs_f64(),
        replay: record(&find.recorded, seen)?.map(|path| recordings::replay_command(&path)),
    })
}

/// Reports the `seen`-th schedule under which the harness failed.
fn report_mishap(mishap: &Mishap, seen: u64, terminal: &mut Terminal) -> Result<(), Failure> {
    let file = record(&mishap.scenario, seen)?.map(|path| path.display().to_string());
    terminal.report(&MishapReport { run: mishap.run, what: &mishap.what, file })
}

/// Writes the `seen`-th scenario of its kind to a file, unless there are enough.
fn record(scenario: &Scenario, seen: u64) -> Result<Option<PathBuf>, Failure> {
    if seen > FILES {
        return Ok(None);
    }
    let path = Path::new(FOLDER).join(file_name(scenario, "-hunt"));
    write_whole(&path, scenario.to_toml())?;
    Ok(Some(path))
}

impl Report for FoundReport<'_> {
    const KIND: &'static str = "found";

    fn describe(&self, text: &mut Text) {
        let Some(replay) = &self.replay else { return };
        let (checks, faults) = (self.checks.join(", "), count(self.faults as u64, "fault"));
        text.paragraph(None, format!("run {}: {checks} with {faults}: {}", self.run, self.sentence));
        text.line(format!("  replay: {replay}"));
    }
}

impl Report for MishapReport<'_> {
    const KIND: &'static str = "mishap";

    fn describe(&self, text: &mut Text) {
        let Some(file) = &self.file else { return };
        text.paragraph(None, format!("run {}: {}", self.run, self.what));
        text.line(format!("  its schedule: {file}"));
    }
}

impl Report for Reached {
    const KIND: &str = "reached";

    /// On a terminal the progress bar shows this.
    fn describe(&self, _text: &mut Text) {}
}

impl Report for Summary<'_> {
    const KIND: &'static str = "hunt";

    fn describe(&self, text: &mut Text) {
        let Summary { scenario, system, seed, progress, checks, wall_s, jobs, .. } = self;
        let Progress { runs, inconclusive, simulated_s, features, situation_pairs, panics, hangs, .. } = **progress;
        let how = if self.random { "random" } else { "guided" };
        let found = match self.first_violation {
            None if runs == 0 => "nothing was run".to_owned(),
            None => "nothing failed".to_owned(),
            Some(first) => {
                let checks: Vec<String> = checks.iter().map(|(check, runs)| format!("{check} {runs}")).collect();
                format!(
                    "{}, the first in run {first}: {}",
                    count(progress.violations, "failing run"),
                    checks.join(", ")
                )
            }
        };
        text.paragraph(None, format!("{scenario} under {system}, seed {seed}, {how}: {found}"));
        let time = format!("{simulated_s:.0} simulated s in {wall_s:.1} s ({jobs} at once)");
        text.row(13, "  runs", format!("{runs}, {inconclusive} inconclusive, {time}"));
        let corpus = count(progress.corpus, "schedule");
        text.row(
            13,
            "  reached",
            format!("{features} features, {situation_pairs} of pairs of situations; {corpus} in the corpus"),
        );
        if progress.retried > 0 {
            text.row(
                13,
                "  retried",
                format!("{} overran the watchdog once, and not again", count(progress.retried, "run")),
            );
        }
        if panics + hangs > 0 {
            text.row(13, "  harness", format!("{}, {}", count(panics, "panic"), count(hangs, "hang")));
        }
    }
}
