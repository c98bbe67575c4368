//! `schism sweep`: runs one system with many seeds in parallel.

use super::ci_reports::CiReportArgs;
use super::exit_status::{CliError, CommandStatus};
use super::output_file_errors::{DeferredWriteErrors, UNWRITABLE_DIR_HINT};
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{self, RECORDINGS_DIR, build_id, format_run_command, shell_quote};
use super::seed_classification::{ExpectedVerdict, SeedFailure, SeedResults, classify_log};
use super::seed_runner::{CompletedSeed, DeterminismSample, IsolationMode, MAX_RECORDINGS, SeedRunner};
use super::stop_signals::InterruptFlag;
use super::sweep_limits::SweepLimits;
use super::sweep_log_writer::LogWriter;
use super::terminal::Terminal;
use super::worker_process::SeedError;
use super::{JobsArg, MAX_SECONDS, ScenarioArgs, SimArg, SystemArg};
use crate::sweep_results::SweepSummary;
use crate::sweep_results::log::{AbortReason, AbortedSeed, LogHeader, ParsedLog};
use clap::Args;
use indicatif::ProgressBar;
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::recording_file;
use schism_core::rng::seed_range::SeedRange;
use schism_core::run::RunOutcome;
use schism_core::run::System;
use schism_core::run::compare::find_tolerance;
use schism_core::scenario::Scenario;
use schism_core::sweep::{SeedResult, SweepConfig, SweepControl, sweep_unordered};
use schism_core::trace::digest;
use schism_viewer::command_name;
use schism_viewer::terminal_style::pluralize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The number of seeds per worker process, chosen so that the startup cost is negligible.
const SEEDS_PER_PROCESS: u64 = 50;

/// Arguments of `schism sweep`.
#[derive(Args)]
pub(crate) struct SweepArgs {
    #[command(flatten)]
    scenario_args: ScenarioArgs,
    #[command(flatten)]
    system_arg: SystemArg,
    #[command(flatten)]
    sim: SimArg,
    #[command(flatten)]
    limits: SweepLimits,
    #[command(flatten)]
    jobs: JobsArg,
    /// Verdict expected of every seed; determines the exit code.
    #[arg(long, value_enum, default_value_t = ExpectedVerdict::Pass)]
    expect: ExpectedVerdict,
    /// Log each seed's result to this file as a JSON line as soon as it finishes. The file is sorted by seed at the
    /// end.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Resume the sweep logged in --out, if the file exists, and skip the seeds that it contains.
    #[arg(long, requires = "out")]
    resume: bool,
    #[command(flatten)]
    reports: CiReportArgs,
    /// Run each seed in its own process; slower, but no state can leak between seeds.
    #[arg(long, conflicts_with = "in_process")]
    processes: bool,
    /// Run all seeds in this process; a crash or running out of memory ends the sweep.
    #[arg(long)]
    in_process: bool,
    /// Number of seeds to check for determinism. Each is run twice: once alone and once after other seeds [default: 1,
    /// plus 1 for every 50 seeds, up to 5].
    #[arg(long, value_name = "COUNT")]
    determinism_samples: Option<u64>,
    /// Wall-clock time for which a seed may make no progress, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    seed_timeout: u64,
    /// Address space limit per worker process, in MiB (Linux only). A worker that exceeds the limit crashes.
    #[arg(long, value_name = "MIB", default_value_t = 4096, value_parser = clap::value_parser!(u64).range(64..))]
    memory: u64,
}

/// The results of a running sweep and the outputs that they are written to.
struct SweepState<'a> {
    sweep: &'a SweepArgs,
    system: System,
    runner: Arc<SeedRunner>,
    terminal: &'a mut Terminal,
    bar: ProgressBar,
    summary: SweepSummary,
    log: Option<LogWriter>,
    write_errors: DeferredWriteErrors,
    results: SeedResults,
    failure_count: u64,
}

impl SweepArgs {
    /// Runs every seed and prints the summary.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let scenario = self.scenario_args.load()?;
        let system = self.system_arg.resolve(&scenario)?;
        let inputs = scenario_inputs(&self.scenario_args.scenario, &scenario, &[system]);
        self.reports.ensure_no_overwrite(&inputs, &self.out)?;
        let scenario = &self.sim.apply(scenario, &[system])?;
        let seeds = self.limits.seeds()?;
        // Use the same job count for threads and workers. More threads than cores would only slow down each seed.
        let jobs = self.jobs.count();
        let runner = Arc::new(self.seed_runner(scenario, system, seeds)?);
        let seed_timeout = Duration::from_secs(self.seed_timeout);
        // With worker processes, the thread that waits for a worker enforces the timeout.
        let config = SweepConfig { jobs, seed_timeout: if self.in_process { seed_timeout } else { Duration::MAX } };
        let interrupt = InterruptFlag::install()?;
        let header = self.header(scenario, system, seeds);
        let (log, previous) = self.open_log(&header)?.unzip();
        let previous = previous.unwrap_or_default();
        let mut state = SweepState {
            sweep: self,
            system,
            runner: runner.clone(),
            log,
            bar: terminal.progress_bar(self.limits.progress_length(seeds), &progress_message(scenario, system, 0)),
            terminal,
            summary: SweepSummary::from_header(&header, jobs),
            write_errors: DeferredWriteErrors::default(),
            results: SeedResults::default(),
            failure_count: 0,
        };
        state.restore(&previous, scenario);
        // Keep only the seed numbers, because the outcomes of a long sweep use too much memory.
        let finished_seeds: BTreeSet<u64> = previous.entries.into_keys().collect();
        let started = Instant::now();
        let mut error = None;
        sweep_unordered(
            seeds.iter().filter(move |seed| !finished_seeds.contains(seed)),
            &config,
            move |seed| runner.run(seed),
            &|| if interrupt.is_set() { SweepControl::Stop } else { self.limits.sweep_control(started, 0) },
            |seed, result| {
                error = state.add_result(seed, result, scenario).err();
                state.bar.inc(1);
                // Stop if stdout cannot be written and there is no log file, because further results would be lost.
                let is_unobserved = state.terminal.has_write_error() && state.log.is_none();
                if error.is_some() || is_unobserved {
                    SweepControl::Stop
                } else {
                    self.limits.sweep_control(started, state.failure_count)
                }
            },
        );
        state.bar.finish_and_clear();
        if let Some(failure) = error {
            return Err(failure);
        }
        let stop_reason = if interrupt.is_set() {
            Some("a signal".into())
        } else {
            self.limits.stop_reason(started, state.failure_count)
        };
        state.finish(started, seeds, stop_reason)
    }

    /// Opens the log, if one was requested, and returns it with the entries of an earlier sweep.
    fn open_log(&self, header: &LogHeader) -> Result<Option<(LogWriter, ParsedLog)>, CliError> {
        let Some(path) = &self.out else { return Ok(None) };
        if self.resume {
            return LogWriter::resume(path, header).map(Some);
        }
        Ok(Some((LogWriter::create(path, header)?, ParsedLog::default())))
    }

    fn seed_runner(&self, scenario: &Scenario, system: System, seeds: SeedRange) -> Result<SeedRunner, CliError> {
        let sample = match (self.limits.is_unbounded(), self.determinism_samples) {
            (false, count) => DeterminismSample::new(seeds, count),
            (true, None) => DeterminismSample::EveryFiftieth,
            (true, Some(_)) => return Err(CliError::Usage("--determinism-samples requires --seeds".into())),
        };
        let mode = match (self.processes, self.in_process) {
            (true, _) => IsolationMode::Workers(1),
            (_, true) => IsolationMode::InProcess,
            _ => IsolationMode::Workers(SEEDS_PER_PROCESS),
        };
        Ok(SeedRunner::new(
            scenario,
            (system, self.scenario_args.run_options()),
            (mode, sample),
            // Expected violations are not recorded.
            self.expect == ExpectedVerdict::Pass,
            (Duration::from_secs(self.seed_timeout), self.memory),
        ))
    }

    fn header(&self, scenario: &Scenario, system: System, seeds: SeedRange) -> LogHeader {
        LogHeader {
            scenario: scenario.name.clone(),
            scenario_digest: digest::compute(&scenario.to_toml()),
            argument: self.scenario_args.scenario.clone(),
            system: system.name().into(),
            sim: scenario.simulator(),
            tolerate: find_tolerance(scenario, system.name()).cloned(),
            first_seed: seeds.iter().start,
            seeds: seeds.count(),
            check_steps: self.scenario_args.run_options().budget.steps,
            build: build_id().into(),
            shard_info: self.limits.shard_info(),
            is_unbounded: self.limits.is_unbounded(),
        }
    }

    fn reproduce_command(&self, scenario: &Scenario, system: System, seed: u64) -> String {
        format_run_command(&shell_quote(&self.scenario_args.scenario), system.name(), seed, scenario.simulator())
    }
}

/// Returns the message of the progress bar.
fn progress_message(scenario: &Scenario, system: System, failures: u64) -> String {
    let title = format!("{} {system}", scenario.name);
    if failures == 0 { title } else { format!("{title}, {}", pluralize(failures, "failure")) }
}

impl SweepState<'_> {
    /// Adds the results logged before the sweep was interrupted. Their failures have already been reported.
    fn restore(&mut self, previous: &ParsedLog, scenario: &Scenario) {
        let (sweep, system) = (self.sweep, self.system);
        self.results = classify_log(previous, sweep.expect, &mut self.summary, &|seed| {
            sweep.reproduce_command(scenario, system, seed)
        });
        self.failure_count =
            self.results.failures.iter().filter(|failure| failure.counts_towards_limit()).count() as u64;
        self.summary.mark_resumed();
        self.bar.set_position(previous.entries.len() as u64);
        self.bar.reset_eta();
        self.bar.set_message(progress_message(scenario, system, self.failure_count));
        self.bar.tick();
    }

    /// Prints the summary and, if the sweep stopped early, the command that resumes it.
    fn finish(
        self,
        started: Instant,
        seeds: SeedRange,
        stop_reason: Option<String>,
    ) -> Result<CommandStatus, CliError> {
        let SweepState { sweep, terminal, mut summary, log, mut write_errors, mut results, .. } = self;
        let requested = if sweep.limits.is_unbounded() { summary.seeds } else { seeds.count() };
        summary.finish(started.elapsed(), requested);
        // If every seed ran, do not report the sweep as stopped early, even if the last seed reached a limit.
        let ran_all_seeds = !sweep.limits.is_unbounded() && summary.not_run == 0;
        summary.stopped = stop_reason.filter(|_| !ran_all_seeds);
        results.extract_tolerated(&summary);
        let is_log_complete = log.is_none_or(LogWriter::finish);
        summary.resume = (summary.stopped.is_some() && sweep.out.is_some()).then(resume_command);
        terminal.print_report(&summary)?;
        sweep.reports.write(&summary, &results, &mut write_errors, terminal)?;
        let status = write_errors.final_status(sweep.expect.status(&summary));
        Ok(if is_log_complete || status == CommandStatus::Violation { status } else { CommandStatus::Harness })
    }

    /// Adds the result of a finished seed, and reports any failure immediately.
    fn add_result(
        &mut self,
        seed: u64,
        result: SeedResult<Result<CompletedSeed, SeedError>>,
        scenario: &Scenario,
    ) -> Result<(), CliError> {
        let (cause, reason) = match result {
            SeedResult::Completed(Ok(completed)) => return self.add_outcome(seed, &completed, scenario),
            SeedResult::Completed(Err(SeedError::External(reason))) => {
                let command = self.sweep.reproduce_command(scenario, self.system, seed);
                return Err(CliError::Harness(format!("seed {seed}: {reason}\nreproduce: {command}")));
            }
            SeedResult::Completed(Err(SeedError::Harness(reason))) | SeedResult::Panicked(reason) => {
                (AbortReason::HarnessError, format!("harness: {reason}"))
            }
            SeedResult::Completed(Err(SeedError::Crashed(reason))) => {
                let memory_hint = format!(" (--memory allows {} MiB)", self.sweep.memory);
                let hint = if reason.contains("memory allocation of") { memory_hint.as_str() } else { "" };
                (AbortReason::Crashed, format!("harness: {reason}{hint}"))
            }
            SeedResult::Hung | SeedResult::Completed(Err(SeedError::TimedOut)) => {
                (AbortReason::TimedOut, format!("timed out after {} s without progress", self.sweep.seed_timeout))
            }
        };
        self.summary.add_aborted(cause);
        let aborted = AbortedSeed { seed, cause, reason };
        if let Some(log) = &mut self.log {
            log.append(seed, Err(&aborted));
        }
        let replay = self.sweep.reproduce_command(scenario, self.system, seed);
        self.report_failure(SeedFailure::harness_error(seed, aborted.reason, replay), scenario)
    }

    /// Adds a seed that has an outcome.
    fn add_outcome(&mut self, seed: u64, completed: &CompletedSeed, scenario: &Scenario) -> Result<(), CliError> {
        self.summary.add(&completed.outcome);
        if let Some(log) = &mut self.log {
            log.append(seed, Ok(&completed.line));
        }
        if let Some(compared) = &completed.determinism {
            self.summary.add_determinism_check(seed, compared.is_ok());
            if let Err(reason) = compared {
                let replay =
                    format!("{} --check-determinism", self.sweep.reproduce_command(scenario, self.system, seed));
                self.report_failure(SeedFailure::harness_error(seed, reason.clone(), replay), scenario)?;
            }
        }
        let Some(failure) = self.sweep.expect.classify(&completed.outcome, &self.summary) else {
            self.results.expected.push(seed);
            return Ok(());
        };
        let replay = match &completed.recording {
            Some(text) if self.runner.recordings_written.load(Ordering::Relaxed) < MAX_RECORDINGS => {
                self.save_recording(&completed.outcome, text)?
            }
            _ => None,
        };
        let replay = replay.unwrap_or_else(|| self.sweep.reproduce_command(scenario, self.system, seed));
        self.report_failure(SeedFailure { replay, ..failure }, scenario)
    }

    /// Writes the recording of a violation and returns the command that replays it, or `None` if the file cannot be
    /// written.
    fn save_recording(&mut self, outcome: &RunOutcome, text: &str) -> Result<Option<String>, CliError> {
        let name = recording_file::file_name_from_parts((&outcome.scenario, &outcome.system, outcome.seed), "", text);
        let path = Path::new(RECORDINGS_DIR).join(name);
        if let Err(error) = write_atomic(&path, text) {
            // Warn only once, because later recordings would fail in the same way.
            self.runner.recordings_written.store(MAX_RECORDINGS, Ordering::Relaxed);
            return self
                .bar
                .suspend(|| self.write_errors.warn_on_error::<String>(Err(error.into()), UNWRITABLE_DIR_HINT));
        }
        self.runner.recordings_written.fetch_add(1, Ordering::Relaxed);
        Ok(Some(recording_files::format_replay_command(&path, &outcome.system)))
    }

    /// Prints a seed's failure and counts it in the progress bar.
    fn report_failure(&mut self, failure: SeedFailure, scenario: &Scenario) -> Result<(), CliError> {
        let terminal = &mut *self.terminal;
        self.bar.suspend(|| terminal.print_report(&failure))?;
        self.failure_count += u64::from(failure.counts_towards_limit());
        self.results.failures.push(failure);
        self.bar.set_message(progress_message(scenario, self.system, self.failure_count));
        Ok(())
    }
}

/// Returns this process's command line with `--resume` added.
fn resume_command() -> String {
    let mut args: Vec<String> = std::env::args().skip(1).map(|arg| shell_quote(&arg)).collect();
    if !args.iter().any(|arg| arg == "--resume") {
        args.push("--resume".into());
    }
    format!("{} {}", command_name(), args.join(" "))
}
