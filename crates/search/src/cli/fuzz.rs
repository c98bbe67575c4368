//! `schism fuzz`: searches for failures without a scenario.

use crate::fuzz::{FuzzConfig, FuzzProgress, FuzzResult, Fuzzer};
use clap::Args;
use schism::check::CheckName;
use schism::history::text_escaping::escape_control_chars;
use schism::rng::seed_range::SeedShard;
use schism::run::adapt_scenario;
use schism::scenario::{Scenario, SystemProfile};
use schism_commands::recording_files::{self, RECORDINGS_DIR};
use schism_commands::report::{Report, TextBuilder};
use schism_commands::stop_signals::InterruptFlag;
use schism_commands::{
    CliError, CommandStatus, JobsArg, MAX_SECONDS, SeedArg, SystemArg, Terminal, load_scenario, parse_shard,
    run_options,
};
use schism_core::host::program_output::line_shape;
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::recording_file::recording_file_name;
use schism_core::sweep::{SweepConfig, SweepControl};
use schism_viewer::terminal_style::pluralize;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

/// The maximum number of failing runs that are saved per symptom, and of errors that are shown. Later ones are usually
/// duplicates.
const MAX_FILES_PER_SYMPTOM: u64 = 3;
/// The maximum number of new features that a progress report lists as text.
const MAX_NEWS: usize = 3;
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(300);

/// Arguments of `schism fuzz`.
#[derive(Args)]
pub struct FuzzArgs {
    /// Scenario names (see `schism list`) or files. Half of the runs of a fixed scenario get additional random faults.
    #[arg(value_name = "SCENARIO", default_value = "service")]
    scenarios: Vec<String>,
    /// Step limit for the search checker; reaching it makes the verdict inconclusive.
    #[arg(long, value_name = "STEPS")]
    check_steps: Option<u64>,
    #[command(flatten)]
    system: SystemArg,
    #[command(flatten)]
    seed: SeedArg,
    /// Do not start new runs after this duration, such as 90s, 5m or 8h [default: 5m, unless --runs is given].
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    time_limit: Option<Duration>,
    /// Stop after COUNT runs. Results do not depend on the number of jobs.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// Stop at the first failing run.
    #[arg(long)]
    until_failure: bool,
    /// Run one shard of the search, such as 1/8 for the first of eight. `job/8` takes the index from Kubernetes or Slurm.
    #[arg(long, env = "SCHISM_SHARD", value_name = "INDEX/COUNT", default_value = "1/1", value_parser = parse_shard)]
    shard: SeedShard,
    /// Time between progress reports.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = humantime::parse_duration)]
    report_interval: Duration,
    #[command(flatten)]
    jobs: JobsArg,
    /// Wall-clock time for which a run may make no progress, in seconds.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    seed_timeout: u64,
}

#[derive(Serialize)]
struct ProfileReport<'a>(&'a SystemProfile);

#[derive(Serialize)]
struct FailureReport {
    run: u64,
    seed: u64,
    checks: Vec<&'static str>,
    sentence: String,
    nodes: usize,
    faults: usize,
    wall_s: f64,
    replay: Option<String>,
}

#[derive(Serialize)]
struct HarnessErrorReport {
    run: u64,
    seed: u64,
    message: String,
    file: Option<String>,
}

#[derive(Serialize)]
struct ProgressReport<'a> {
    #[serde(flatten)]
    progress: &'a FuzzProgress,
    new: Vec<String>,
    wall_s: f64,
}

#[derive(Serialize)]
struct FuzzSummary {
    scenario: String,
    system: &'static str,
    seed: u64,
    #[serde(flatten)]
    progress: FuzzProgress,
    first_violation: Option<u64>,
    /// The number of runs in which each check was the first to fail.
    checks: BTreeMap<&'static str, u64>,
    /// The number of runs with each [`symptom`].
    #[serde(skip)]
    symptoms: BTreeMap<Symptom, u64>,
    sometimes: BTreeMap<String, u64>,
    wall_s: f64,
    jobs: usize,
}

impl FuzzArgs {
    /// Runs the search, saves failing runs and prints a summary.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let (started, config) = (Instant::now(), self.config()?);
        let profiles = config.scenarios.iter().filter_map(|scenario| scenario.swarm.as_ref()?.profile.as_ref());
        profiles.map(ProfileReport).try_for_each(|profile| terminal.print_report(&profile))?;
        let pool = SweepConfig { jobs: self.jobs.count(), seed_timeout: Duration::from_secs(self.seed_timeout) };
        let (mut summary, interrupt) = (FuzzSummary::new(&config, pool.jobs), InterruptFlag::install()?);
        let time_limit = self.time_limit.or(self.runs.is_none().then_some(DEFAULT_TIME_LIMIT));
        let poll_control = || match time_limit {
            _ if interrupt.is_set() => SweepControl::Stop,
            Some(limit) if started.elapsed() >= limit => SweepControl::Finish,
            _ => SweepControl::Continue,
        };
        let runs = if poll_control() == SweepControl::Continue { self.runs.unwrap_or(u64::MAX) } else { 0 };
        let bar = terminal.progress_bar(self.runs, &format!("{} {}", summary.scenario, summary.system));
        let (mut fuzzer, mut error, mut last_report) = (Fuzzer::new(config), None, Instant::now());
        fuzzer.run(runs, &pool, &poll_control, |fuzzer, result| {
            bar.inc(1);
            summary.wall_s = started.elapsed().as_secs_f64();
            error = bar.suspend(|| summary.report_run(fuzzer, result, terminal)).err();
            if error.is_none() && last_report.elapsed() >= self.report_interval {
                let (new, progress) = (std::mem::take(&mut fuzzer.news), &fuzzer.progress);
                error = bar
                    .suspend(|| terminal.print_report(&ProgressReport { progress, new, wall_s: summary.wall_s }))
                    .err();
                last_report = Instant::now();
            }
            let is_done = self.until_failure && fuzzer.progress.violations > 0 || terminal.has_write_error();
            if is_done || error.is_some() { SweepControl::Stop } else { poll_control() }
        });
        bar.finish_and_clear();
        error.map_or(Ok(()), Err)?;
        let Fuzzer { progress, sometimes, .. } = fuzzer;
        let status = exit_status(&progress);
        terminal.print_report(&FuzzSummary {
            progress,
            sometimes,
            wall_s: started.elapsed().as_secs_f64(),
            ..summary
        })?;
        Ok(status)
    }

    /// Loads the scenarios, and measures the system for those that are adaptive.
    fn config(&self) -> Result<FuzzConfig, CliError> {
        let load = |name: &String| load_scenario(name).map(Scenario::prefer_fast);
        let scenarios: Vec<Scenario> = self.scenarios.iter().map(load).collect::<Result<_, _>>()?;
        if let Some(Scenario { name, .. }) = scenarios.iter().find(|scenario| scenario.explicit.is_some()) {
            let remedy = "use the scenario from which it was recorded";
            return Err(CliError::Usage(format!("cannot fuzz {name}: it is a recorded run; {remedy}")));
        }
        let (first, system) = (&scenarios[0], self.system.resolve(&scenarios[0])?);
        if let Some(other) = scenarios.iter().find(|other| other.program != first.program) {
            let names = format!("{} and {}", first.name, other.name);
            return Err(CliError::Usage(format!("{names} test different programs; fuzz them separately")));
        }
        let scenarios =
            scenarios.iter().map(|scenario| adapt_scenario(scenario, system, None)).collect::<Result<_, _>>()?;
        Ok(FuzzConfig {
            scenarios,
            system,
            seed: self.seed.seed,
            shard: self.shard,
            options: run_options(self.check_steps),
        })
    }
}

/// The checks that a run failed, and the shape of the text with which a program ended, if any.
type Symptom = (Vec<CheckName>, Option<u64>);

/// Classifies a failure, so that a frequent kind does not hide a rare one.
fn symptom(checks: &[CheckName], explanation: &str) -> Symptom {
    let last_line = explanation.lines().last().filter(|_| checks[0] == CheckName::Panic);
    (checks.to_vec(), last_line.map(line_shape))
}

fn exit_status(progress: &FuzzProgress) -> CommandStatus {
    match (progress.violations, progress.errors + progress.nondeterministic_seeds.len() as u64) {
        (1.., _) => CommandStatus::Violation,
        (_, 1..) => CommandStatus::Harness,
        _ if 2 * progress.inconclusive >= progress.runs => CommandStatus::Inconclusive,
        _ => CommandStatus::Expected,
    }
}

impl FuzzSummary {
    fn new(FuzzConfig { scenarios, system, seed, .. }: &FuzzConfig, jobs: usize) -> FuzzSummary {
        let scenario = match &scenarios[..] {
            [only] => only.name.clone(),
            all => pluralize(all.len() as u64, "scenario"),
        };
        let (progress, first_violation, checks, symptoms, sometimes, wall_s) = Default::default();
        FuzzSummary {
            scenario,
            system: system.name(),
            seed: *seed,
            progress,
            first_violation,
            checks,
            symptoms,
            sometimes,
            wall_s,
            jobs,
        }
    }

    /// Counts, saves and prints the latest run, if it failed or has no verdict.
    fn report_run(&mut self, fuzzer: &Fuzzer, result: FuzzResult, terminal: &mut Terminal) -> Result<(), CliError> {
        let run = fuzzer.progress.runs - 1;
        let (scenario, seed) = fuzzer.config.input(run);
        let save = |scenario: &Scenario, occurrence: u64| {
            let path = Path::new(RECORDINGS_DIR).join(recording_file_name(scenario, "-fuzz"));
            (occurrence <= MAX_FILES_PER_SYMPTOM)
                .then(|| write_atomic(&path, scenario.to_toml()).map(|()| path))
                .transpose()
        };
        match result {
            FuzzResult::NoViolation => Ok(()),
            // The program probably cannot start.
            FuzzResult::Error(message) if run == 0 && scenario.swarm.is_none() => Err(CliError::Harness(message)),
            FuzzResult::Error(message) => {
                let sampled = Scenario { name: format!("{}-{seed}", scenario.name), ..scenario.sample_for_seed(seed) };
                let file = save(&sampled, fuzzer.progress.errors)?.map(|path| path.display().to_string());
                terminal.print_report(&HarnessErrorReport { run, seed, message, file })
            }
            FuzzResult::Violation { checks, summary: sentence, recording } => {
                self.first_violation.get_or_insert(run);
                *self.checks.entry(checks[0].name()).or_default() += 1;
                let occurrence =
                    *self.symptoms.entry(symptom(&checks, &sentence)).and_modify(|count| *count += 1).or_insert(1);
                let replay = save(&recording, occurrence)?
                    .map(|path| recording_files::format_replay_command(&path, self.system));
                let nodes = recording.topology().node_count;
                let faults = recording.explicit.map_or(0, |explicit| explicit.schedule.len());
                let checks = checks.iter().map(|check| check.name()).collect();
                terminal.print_report(&FailureReport {
                    run,
                    seed,
                    checks,
                    sentence,
                    nodes,
                    faults,
                    wall_s: self.wall_s,
                    replay,
                })
            }
        }
    }
}

impl Report for ProfileReport<'_> {
    const KIND: &'static str = "profile";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraph(None, format!("measured: {}", self.0));
        self.0.skipped_sizes.iter().for_each(|reason| text.list_item(None, reason));
    }
}

impl Report for FailureReport {
    const KIND: &'static str = "fuzz_failure";

    fn write_text(&self, text: &mut TextBuilder) {
        let Some(replay) = &self.replay else { return };
        let (checks, faults) = (self.checks.join(", "), pluralize(self.faults as u64, "fault"));
        text.certificate("", &format!("run {}: {checks} with {faults}: {}", self.run, self.sentence));
        text.line(format!("  replay: {replay}"));
    }
}

impl Report for HarnessErrorReport {
    const KIND: &'static str = "harness_error";

    fn write_text(&self, text: &mut TextBuilder) {
        let Some(file) = &self.file else { return };
        text.paragraph(None, format!("run {}: {}", self.run, self.message));
        text.line(format!("  scenario, for --seed {}: {file}", self.seed));
    }
}

impl Report for ProgressReport<'_> {
    const KIND: &'static str = "progress";

    fn write_text(&self, text: &mut TextBuilder) {
        let FuzzProgress { runs, simulated_s, violations, .. } = *self.progress;
        let (runs, new) = (pluralize(runs, "run"), self.new.len());
        text.line(format!(
            "{:.0} s: {runs}, {simulated_s:.0} simulated s, {violations} failing, {new} new",
            self.wall_s
        ));
        // The latest are the rarest.
        for description in self.new.iter().rev().take(MAX_NEWS) {
            let words = Vec::from_iter(description.split_whitespace()).join(" ");
            text.line(format!("  new: {:.160}", escape_control_chars(&words)));
        }
    }
}

impl Report for FuzzSummary {
    const KIND: &'static str = "fuzz";

    fn write_text(&self, text: &mut TextBuilder) {
        let FuzzSummary { scenario, system, seed, progress, checks, wall_s, jobs, .. } = self;
        let FuzzProgress { runs, inconclusive, simulated_s, features, violations, errors, .. } = *progress;
        let result = match self.first_violation {
            None if runs == 0 => "no runs".to_owned(),
            None => "no failures".to_owned(),
            Some(first) => {
                let checks = Vec::from_iter(checks.iter().map(|(check, runs)| format!("{check} {runs}"))).join(", ");
                format!("{} (first at run {first}); failures by check: {checks}", pluralize(violations, "failing run"))
            }
        };
        text.paragraph(None, format!("{scenario} under {system}, seed {seed}: {result}"));
        let time = format!("{simulated_s:.0} simulated s in {wall_s:.1} s ({jobs} in parallel)");
        text.row(13, "  runs", format!("{runs}, {inconclusive} inconclusive, {time}"));
        text.row(13, "  coverage", pluralize(features, "feature"));
        let unmet = self.sometimes.iter().filter(|(_, count)| **count == 0);
        unmet.for_each(|(message, _)| text.row(13, "  never true", escape_control_chars(message)));
        if errors > 0 {
            text.row(13, "  no verdict", pluralize(errors, "run"));
        }
        if let Some(seed) = progress.nondeterministic_seeds.first() {
            let runs = pluralize(progress.nondeterministic_seeds.len() as u64, "run");
            let remedy = format!("`run --seed {seed} --check-determinism` looks for the cause");
            text.row(13, "  repeated", format!("{runs} differed, so failures may not replay; {remedy}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CheckName::{Linearizability, LostWrite, Panic};

    #[test]
    fn symptoms_differ_by_check_and_by_the_last_output_of_an_exit() {
        let exit = |line: &str| symptom(&[Panic], &format!("n1 exited; its last output:\nstarting\n{line}"));
        assert_eq!(exit("12:01 record 7 is invalid"), exit("12:09 record 31 is invalid"));
        assert_ne!(exit("12:01 record 7 is invalid"), exit("12:01 file 7 is missing"));
        let stale_read = symptom(&[Linearizability], "client 1 read 3");
        assert_eq!(stale_read, symptom(&[Linearizability], "client 1 found k0 absent"));
        assert_ne!(stale_read, symptom(&[Linearizability, LostWrite], "client 1 read 3"));
    }
}
