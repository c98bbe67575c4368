//! `schism fuzz`: a coverage-guided search for failing schedules.

use crate::fuzz::{FailingRun, FuzzConfig, FuzzEvent, FuzzProgress, Fuzzer, HarnessError, default_scenarios};
use clap::Args;
use schism::report::atomic_file::write_atomic;
use schism::report::recording_file::recording_file_name;
use schism::run::System;
use schism::scenario::Scenario;
use schism::sweep::SweepConfig;
use schism_commands::recording_files::{self, RECORDINGS_DIR};
use schism_commands::report::{Report, TextBuilder};
use schism_commands::stop_signals::InterruptFlag;
use schism_commands::{
    CliError, CommandStatus, JobsArg, MAX_SECONDS, SeedArg, SystemArg, Terminal, ensure_program_starts, load_scenario,
    run_options,
};
use schism_viewer::terminal_style::pluralize;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The maximum number of failing runs saved per check. Later failures are usually duplicates.
const MAX_FILES_PER_CHECK: u64 = 3;
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(300);

/// Arguments of `schism fuzz`.
#[derive(Args)]
pub struct FuzzArgs {
    /// Scenario names (see `schism list`) or files to start from [default: every scenario that the system is expected
    /// to pass; for a program, the scenarios in its system file, or else `service`].
    #[arg(value_name = "SCENARIO")]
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
    /// Stop after COUNT runs, rounded up to a multiple of eight. Results do not depend on the number of jobs.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// Stop at the first failing run.
    #[arg(long)]
    until_failure: bool,
    /// Disable coverage guidance and use random seeds, as a baseline.
    #[arg(long)]
    random: bool,
    /// Number of runs between progress records in JSON output.
    #[arg(long, value_name = "RUNS", default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..))]
    report_interval: u64,
    #[command(flatten)]
    jobs: JobsArg,
    /// Wall-clock limit per run, in seconds. A run that exceeds the limit is retried alone with four times the limit.
    /// If it times out again, it counts as hung.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    seed_timeout: u64,
}

#[derive(Serialize)]
struct FailureReport<'a> {
    run: u64,
    checks: Vec<&'static str>,
    sentence: &'a str,
    faults: usize,
    wall_s: f64,
    replay: Option<String>,
}

#[derive(Serialize)]
struct HarnessErrorReport<'a> {
    run: u64,
    message: &'a str,
    file: Option<String>,
}

#[derive(Serialize)]
struct ProgressReport {
    #[serde(flatten)]
    progress: FuzzProgress,
    wall_s: f64,
}

#[derive(Serialize)]
struct FuzzSummary<'a> {
    scenario: &'a str,
    system: &'static str,
    seed: u64,
    random: bool,
    #[serde(flatten)]
    progress: &'a FuzzProgress,
    first_violation: Option<u64>,
    checks: &'a BTreeMap<&'static str, u64>,
    wall_s: f64,
    jobs: usize,
}

impl FuzzArgs {
    /// Runs the fuzzer, saves failing runs and prints a summary.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let (scenarios, system) = self.scenarios_and_system()?;
        let name = describe_scenarios(&scenarios);
        let (seed, options) = (self.seed.seed, run_options(self.check_steps));
        let config = FuzzConfig { scenarios, system, seed, options, random: self.random };
        let mut fuzzer = Fuzzer::new(config).map_err(|error| CliError::Usage(error.to_string()))?;
        let jobs = self.jobs.count();
        let pool = SweepConfig { jobs, seed_timeout: Duration::from_secs(self.seed_timeout) };
        let interrupt = InterruptFlag::install()?;
        let started = Instant::now();
        let time_limit = self.time_limit.or(self.runs.is_none().then_some(DEFAULT_TIME_LIMIT));
        let bar = terminal.progress_bar(self.runs, &format!("{name} {system}"));
        let (mut first_violation, mut checks, mut report_error) = (None, BTreeMap::new(), None);
        let (mut harness_errors, mut progress_reports, mut last_reported) = (0, Vec::new(), 0);
        fuzzer.run(
            &pool,
            |progress| {
                bar.set_position(progress.runs);
                if progress.runs >= last_reported + self.report_interval {
                    last_reported = progress.runs;
                    progress_reports
                        .push(ProgressReport { progress: progress.clone(), wall_s: started.elapsed().as_secs_f64() });
                }
                let should_stop = time_limit.is_some_and(|time_limit| started.elapsed() >= time_limit)
                    || self.runs.is_some_and(|runs| progress.runs >= runs)
                    || interrupt.is_set();
                !should_stop
            },
            |event| {
                let failing_run = match event {
                    FuzzEvent::Failure(failing_run) => failing_run,
                    FuzzEvent::HarnessError(HarnessError { is_external: true, message, .. }) => {
                        report_error = Some(CliError::Harness(message));
                        return false;
                    }
                    FuzzEvent::HarnessError(harness_error) => {
                        harness_errors += 1;
                        report_error =
                            bar.suspend(|| report_harness_error(&harness_error, harness_errors, terminal)).err();
                        return report_error.is_none();
                    }
                };
                first_violation = first_violation.or(Some(failing_run.run));
                let occurrence = failing_run.checks.first().map_or(0, |check| {
                    let occurrence = checks.entry(check.name()).or_insert(0);
                    *occurrence += 1;
                    *occurrence
                });
                report_error = bar.suspend(|| report_failure(&failing_run, occurrence, started, terminal)).err();
                report_error.is_none() && !self.until_failure
            },
        );
        bar.finish_and_clear();
        if let Some(failure) = report_error {
            return Err(failure);
        }
        progress_reports.iter().try_for_each(|point| terminal.print_report(point))?;
        let (scenario, system, progress, checks) = (name.as_str(), system.name(), fuzzer.progress(), &checks);
        let (random, wall_s) = (self.random, started.elapsed().as_secs_f64());
        terminal.print_report(&FuzzSummary {
            scenario,
            system,
            seed,
            random,
            progress,
            first_violation,
            checks,
            wall_s,
            jobs,
        })?;
        Ok(exit_status(progress))
    }

    /// Returns the starting scenarios and the system under test.
    fn scenarios_and_system(&self) -> Result<(Vec<Scenario>, System), CliError> {
        let scenarios = self
            .scenarios
            .iter()
            .map(|name| load_scenario(name).map(Scenario::prefer_fast))
            .collect::<Result<Vec<Scenario>, CliError>>()?;
        if let Some(first) = scenarios.first() {
            let system = self.system.resolve(first)?;
            if let Some(other) = scenarios.iter().find(|other| other.program != first.program) {
                return Err(CliError::Usage(format!(
                    "{} and {} test different programs; fuzz them separately",
                    first.name, other.name
                )));
            }
            return Ok((scenarios, system));
        }
        let system = ensure_program_starts(self.system.selected()?.unwrap_or(System::RAFT))?;
        let scenarios = default_scenarios(system);
        if scenarios.is_empty() {
            return Err(CliError::Usage(format!(
                "{system} is not expected to pass any scenario; specify a scenario to fuzz"
            )));
        }
        Ok((scenarios, system))
    }
}

/// Returns the scenario's name if there is only one, and otherwise the number of scenarios.
fn describe_scenarios(scenarios: &[Scenario]) -> String {
    match scenarios {
        [only] => only.name.clone(),
        all => pluralize(all.len() as u64, "scenario"),
    }
}

fn exit_status(progress: &FuzzProgress) -> CommandStatus {
    match (progress.panics + progress.hangs, progress.violations) {
        (1.., _) => CommandStatus::Harness,
        (_, 1..) => CommandStatus::Violation,
        // No run was conclusive.
        _ if progress.inconclusive == progress.runs => CommandStatus::Inconclusive,
        _ => CommandStatus::Expected,
    }
}

/// Reports a failing run. `occurrence` is the number of runs that have failed the same check so far, including this
/// run.
fn report_failure(
    failure: &FailingRun,
    occurrence: u64,
    started: Instant,
    terminal: &mut Terminal,
) -> Result<(), CliError> {
    let explicit = failure.recorded.explicit.as_ref().expect("the failing run should be recorded");
    terminal.print_report(&FailureReport {
        run: failure.run,
        checks: failure.checks.iter().map(|check| check.name()).collect(),
        sentence: &failure.summary,
        faults: explicit.schedule.len(),
        wall_s: started.elapsed().as_secs_f64(),
        replay: save_scenario(&failure.recorded, occurrence)?
            .map(|path| recording_files::format_replay_command(&path, &explicit.system)),
    })
}

/// Reports a harness error. `occurrence` is the number of harness errors so far, including this one.
fn report_harness_error(
    harness_error: &HarnessError,
    occurrence: u64,
    terminal: &mut Terminal,
) -> Result<(), CliError> {
    let file = save_scenario(&harness_error.scenario, occurrence)?.map(|path| path.display().to_string());
    terminal.print_report(&HarnessErrorReport { run: harness_error.run, message: &harness_error.message, file })
}

/// Saves `scenario` and returns its path, or returns `None` if `occurrence` exceeds [`MAX_FILES_PER_CHECK`].
fn save_scenario(scenario: &Scenario, occurrence: u64) -> Result<Option<PathBuf>, CliError> {
    if occurrence > MAX_FILES_PER_CHECK {
        return Ok(None);
    }
    let path = Path::new(RECORDINGS_DIR).join(recording_file_name(scenario, "-fuzz"));
    write_atomic(&path, scenario.to_toml())?;
    Ok(Some(path))
}

impl Report for FailureReport<'_> {
    const KIND: &'static str = "fuzz_failure";

    fn write_text(&self, text: &mut TextBuilder) {
        let Some(replay) = &self.replay else { return };
        let (checks, faults) = (self.checks.join(", "), pluralize(self.faults as u64, "fault"));
        text.paragraph(None, format!("run {}: {checks} with {faults}: {}", self.run, self.sentence));
        text.line(format!("  replay: {replay}"));
    }
}

impl Report for HarnessErrorReport<'_> {
    const KIND: &'static str = "harness_error";

    fn write_text(&self, text: &mut TextBuilder) {
        let Some(file) = &self.file else { return };
        text.paragraph(None, format!("run {}: {}", self.run, self.message));
        text.line(format!("  schedule: {file}"));
    }
}

impl Report for ProgressReport {
    const KIND: &str = "progress";

    /// Prints nothing, because the progress bar shows the same information.
    fn write_text(&self, _text: &mut TextBuilder) {}
}

impl Report for FuzzSummary<'_> {
    const KIND: &'static str = "fuzz";

    fn write_text(&self, text: &mut TextBuilder) {
        let FuzzSummary { scenario, system, seed, progress, checks, wall_s, jobs, .. } = self;
        let FuzzProgress { runs, inconclusive, simulated_s, features, coverage_pairs, panics, hangs, .. } = **progress;
        let mode = if self.random { "random" } else { "guided" };
        let result = match self.first_violation {
            None if runs == 0 => "no runs".to_owned(),
            None => "no failures".to_owned(),
            Some(first) => {
                let checks: Vec<String> = checks.iter().map(|(check, runs)| format!("{check} {runs}")).collect();
                format!(
                    "{} (first at run {first}); failures by check: {}",
                    pluralize(progress.violations, "failing run"),
                    checks.join(", ")
                )
            }
        };
        text.paragraph(None, format!("{scenario} under {system}, seed {seed}, {mode}: {result}"));
        let time = format!("{simulated_s:.0} simulated s in {wall_s:.1} s ({jobs} in parallel)");
        text.row(13, "  runs", format!("{runs}, {inconclusive} inconclusive, {time}"));
        let corpus = pluralize(progress.corpus, "schedule");
        text.row(
            13,
            "  coverage",
            format!("{features} features ({coverage_pairs} from coverage point pairs); {corpus} in the corpus"),
        );
        if progress.retried > 0 {
            text.row(
                13,
                "  retried",
                format!("{} timed out once and completed on retry", pluralize(progress.retried, "run")),
            );
        }
        if panics + hangs > 0 {
            text.row(13, "  harness", format!("{}, {}", pluralize(panics, "panic"), pluralize(hangs, "hang")));
        }
    }
}
