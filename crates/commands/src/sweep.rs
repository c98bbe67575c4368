//! `schism sweep`: runs one system with many seeds in parallel. `schism fuzz` is the same with other defaults.

#![allow(clippy::disallowed_methods, reason = "limits and progress are in real time")]

use super::ci_reports::CiReportArgs;
use super::exit_status::{CliError, CommandStatus};
use super::fault_args::FaultArgs;
use super::output_file_errors::{DeferredWriteErrors, UNWRITABLE_DIR_HINT};
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{self, build_id};
use super::seed_results::{ExpectedVerdict, SeedResults};
use super::seed_runner::{CompletedSeed, DeterminismSample, SeedRunner, WorkerLimits, Workers};
use super::stop_signals::InterruptFlag;
use super::sweep_limits::SweepLimits;
use super::sweep_log_writer::LogWriter;
use super::terminal::Terminal;
use super::{JobsArg, MAX_SECONDS, ScenarioArgs, SimArg, SystemArg};
use crate::sweep_results::log::{AbortedSeed, LogHeader, ParsedLog, SeedEntry};
use clap::Args;
use indicatif::ProgressBar;
use schism_core::compare::find_tolerance;
use schism_core::plan::create_generator;
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::recording_file;
use schism_core::rng::seed_range::SeedRange;
use schism_core::run::{ErrorClass, RunError, RunOptions, System, execute};
use schism_core::runner::watchdog;
use schism_core::scenario::recorded_inputs::hash_file;
use schism_core::scenario::{Generator, RunInput};
use schism_core::sweep::{SweepControl, sweep};
use schism_core::trace::digest;
use schism_viewer::terminal_style::pluralize;
use schism_viewer::{command_name, shell_quote};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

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
    faults: FaultArgs,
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
    /// Number of seeds to check for determinism. The recording of each is replayed in another process [default: 1,
    /// plus 1 for every 50 seeds, up to 5].
    #[arg(long, value_name = "COUNT")]
    determinism_samples: Option<u64>,
    /// Wall-clock time for which a seed may make no progress, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = watchdog::DEFAULT_LIMIT.as_secs())]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    seed_timeout: u64,
    /// Address space limit per worker process, in MiB (Linux only). A worker that exceeds the limit crashes.
    #[arg(long, value_name = "MIB", default_value_t = 4096, value_parser = clap::value_parser!(u64).range(64..))]
    memory: u64,
    /// Whether the simulator is `fast` unless the scenario or `--sim` selects one.
    #[arg(skip)]
    prefers_fast: bool,
}

/// The results of a running sweep and the outputs that they are written to.
struct SweepState<'a> {
    sweep: &'a SweepArgs,
    terminal: &'a mut Terminal,
    bar: ProgressBar,
    log: Option<LogWriter>,
    write_errors: DeferredWriteErrors,
    /// Whether a recording could not be written. Later ones would fail in the same way.
    has_recording_failed: bool,
    results: SeedResults,
}

impl SweepArgs {
    /// Applies the defaults of `schism fuzz`.
    pub(crate) fn with_fuzz_defaults(mut self) -> SweepArgs {
        self.limits.set_fuzz_default();
        SweepArgs {
            prefers_fast: true,
            ..self
        }
    }

    /// Runs every seed and prints the summary.
    pub(crate) fn run(mut self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let (input, system) = self.prepare()?;
        let limits = WorkerLimits {
            timeout: Duration::from_secs(self.seed_timeout),
            memory_mb: self.memory,
        };
        let workers = Workers::new(system, &self.scenario_args.run_options(), limits);
        let generator = create_generator(input.clone(), &*system.instantiate(input.settings()).cluster, &workers)?;

        if let Some(bound) = generator.schedule_bound() {
            self.limits.set_default_count(bound.count());
        }
        let seeds = self.limits.seeds()?;
        let sample = self.determinism_sample(seeds)?;

        let interrupt = InterruptFlag::install()?;
        let header = self.header(&input, &generator, system, seeds);
        let (log, previous) = self.open_log(&header, &generator, system)?.unzip();
        let previous = previous.unwrap_or_default();
        if let Some(profile) = generator.profile() {
            terminal.print_report(profile);
        }

        // Expected violations are not recorded.
        let runner = SeedRunner {
            workers,
            generator,
            sample,
            records_violations: self.expect == ExpectedVerdict::Pass,
        };
        let mut state = SweepState {
            sweep: &self,
            bar: terminal.progress_bar(self.limits.progress_length(seeds), ""),
            terminal,
            log,
            write_errors: DeferredWriteErrors::default(),
            has_recording_failed: false,
            results: SeedResults::new(&header, self.expect, &previous),
        };
        state.mark_resumed();
        // Keep only the seed numbers, because the outcomes of a long sweep use too much memory.
        let finished: BTreeSet<u64> = previous.entries.into_keys().collect();
        let replacements = state.results.summary.tally.pending.clone();
        let remaining = replacements
            .into_iter()
            .chain(seeds.iter().filter(move |seed| !finished.contains(seed)));
        let (started, mut error) = (Instant::now(), None);
        let poll_control = || {
            if interrupt.is_set() {
                SweepControl::Stop
            } else {
                self.limits.sweep_control(started, 0)
            }
        };
        sweep(
            remaining,
            self.jobs.count(),
            move |seed| runner.run(seed),
            &poll_control,
            |seed, result| {
                let result = result.unwrap_or_else(|panic| Err(RunError::new(ErrorClass::Internal, panic)));
                let control = state.add_result(seed, result).map_err(|failure| error = Some(failure));
                match control.unwrap_or(SweepControl::Stop) {
                    SweepControl::Continue => self.limits.sweep_control(started, state.results.failure_count),
                    control => control,
                }
            },
        );
        state.bar.finish_and_clear();
        error.map_or(Ok(()), Err)?;
        let signal = interrupt.is_set().then(|| "a signal".into());
        let stop_reason = signal.or(self.limits.stop_reason(started, state.results.failure_count));
        state.finish(started, seeds, stop_reason)
    }

    /// Loads the scenario, and selects the system and the simulator.
    fn prepare(&self) -> Result<(RunInput, System), CliError> {
        let mut input = self.faults.apply(self.scenario_args.load()?)?;
        let system = self.system_arg.resolve(&input)?;
        self.reports.ensure_no_overwrite(
            &scenario_inputs(&self.scenario_args.scenario, &input, &[system]),
            &self.out,
        )?;

        if self.prefers_fast {
            input.settings_mut().prefer_fast();
        }
        Ok((self.sim.apply(input, &[system])?, system))
    }

    /// Opens the log, if one was requested, and returns it with the entries of an earlier sweep.
    fn open_log(
        &self,
        header: &LogHeader,
        generator: &Generator,
        system: System,
    ) -> Result<Option<(LogWriter, ParsedLog)>, CliError> {
        let Some(path) = &self.out else { return Ok(None) };
        if self.resume {
            let options = self.scenario_args.run_options();
            return LogWriter::resume(path, header, |log| find_change(log, generator, system, &options)).map(Some);
        }
        Ok(Some((LogWriter::create(path, header)?, ParsedLog::default())))
    }

    fn determinism_sample(&self, seeds: SeedRange) -> Result<DeterminismSample, CliError> {
        match (self.limits.is_unbounded(), self.determinism_samples) {
            (false, count) => Ok(DeterminismSample::new(seeds, count)),
            (true, None) => Ok(DeterminismSample::EveryFiftieth),
            (true, Some(_)) => Err(CliError::Usage("--determinism-samples requires --seeds".into())),
        }
    }

    fn header(&self, input: &RunInput, generator: &Generator, system: System, seeds: SeedRange) -> LogHeader {
        LogHeader {
            scenario: input.settings().name.clone(),
            scenario_digest: digest::compute(&input.to_toml()),
            argument: self.scenario_args.scenario.clone(),
            system: system.name().into(),
            sim: input.settings().simulator(),
            tolerate: find_tolerance(input.settings(), system).cloned(),
            known_failures: system.instantiate(input.settings()).cluster.known_failures(),
            profile: generator.profile().cloned(),
            is_generated: generator.is_random(),
            random_sequences: self.faults.random_sequences,
            enumerate: generator.schedule_bound().cloned(),
            first_seed: seeds.iter().start,
            seeds: seeds.count(),
            check_steps: self.scenario_args.run_options().budget.steps,
            build: build_id().into(),
            shard_info: self.limits.shard_info(),
            is_unbounded: self.limits.is_unbounded(),
        }
    }
}

impl SweepState<'_> {
    /// Excludes the seeds that came from the log from the speed and the estimated time.
    fn mark_resumed(&mut self) {
        self.results.summary.mark_resumed();
        self.results.summary.jobs = self.sweep.jobs.count();
        self.show_progress();
        self.bar.reset_eta();
    }

    fn show_progress(&self) {
        let SeedResults {
            summary, failure_count, ..
        } = &self.results;
        let counts = [
            (*failure_count, "failure"),
            (summary.tally.known, "known failure"),
            (summary.symptoms.len() as u64, "symptom"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let failures = String::from_iter(counts.map(|(count, noun)| format!(", {}", pluralize(count, noun))));
        self.bar.set_position(summary.tally.requested_seeds());
        self.bar
            .set_message(format!("{} {}{failures}", summary.scenario, summary.system));
    }

    /// Prints the summary and, if the sweep stopped early, the command that resumes it.
    fn finish(
        self,
        started: Instant,
        seeds: SeedRange,
        stop_reason: Option<String>,
    ) -> Result<CommandStatus, CliError> {
        let SweepState {
            sweep,
            terminal,
            log,
            mut write_errors,
            mut results,
            ..
        } = self;
        let (summary, is_unbounded) = (&mut results.summary, sweep.limits.is_unbounded());
        let missing = if is_unbounded {
            0
        } else {
            seeds.count().saturating_sub(summary.tally.requested_seeds())
        };
        summary.finish(started.elapsed(), missing);
        // If every seed ran, do not report the sweep as stopped early, even if the last seed reached a limit.
        summary.stopped = stop_reason.filter(|_| is_unbounded || summary.not_run > 0);
        let is_log_complete = log.is_none_or(LogWriter::finish);
        summary.resume = (summary.stopped.is_some() && sweep.out.is_some()).then(resume_command);
        terminal.print_report(summary);
        sweep.reports.write(&results, &mut write_errors, terminal)?;
        let status = write_errors.final_status(results.status());
        Ok(if is_log_complete || status == CommandStatus::Violation {
            status
        } else {
            CommandStatus::Harness
        })
    }

    /// Logs and counts a finished seed, and reports any failure immediately.
    fn add_result(&mut self, seed: u64, result: Result<CompletedSeed, RunError>) -> Result<SweepControl, CliError> {
        if let Err(error) = &result
            && self.results.summary.tally.should_give_up(error)
        {
            let command = self.results.reproduce_command(seed);
            let summary = match self.results.summary.tally.seeds {
                0 => String::new(),
                earlier => format!("giving up after {} seeds without a verdict; ", earlier + 1),
            };
            return Err(RunError::new(
                error.class,
                format!("{summary}seed {seed}: {error}\nreproduce: {command}"),
            )
            .into());
        }

        let result = result.map_err(|error| AbortedSeed {
            seed,
            cause: error.class,
            reason: error.message,
        });
        if let Some(log) = &mut self.log {
            log.append(seed, &result);
        }
        let (entry, recording, determinism) = match result {
            Ok(CompletedSeed {
                summary,
                violation_file,
                determinism,
            }) => (
                SeedEntry::Outcome(Box::new(summary.outcome)),
                violation_file,
                determinism,
            ),
            Err(aborted) => (SeedEntry::NoOutcome(aborted), None, None),
        };
        if let Some(failure) = determinism.and_then(|result| self.results.add_determinism_check(seed, result)) {
            self.bar.suspend(|| self.terminal.print_report(failure));
        }
        let (system, mut control, mut error) = (self.results.summary.system.clone(), SweepControl::Continue, None);
        let scenario = self.results.summary.scenario.clone();
        let record = || {
            let text = recording.filter(|_| !self.has_recording_failed)?;
            let name = recording_file::file_name_from_parts((&scenario, &system, seed), "", &text);
            let path = recording_files::default_path(&name);
            error = write_atomic(&path, text).err();
            error
                .is_none()
                .then(|| recording_files::format_replay_command(&path, &system))
        };
        if let Some(failure) = self.results.add(&entry, record) {
            if let Some(error) = error {
                self.bar.suspend(|| {
                    self.write_errors
                        .warn_on_error::<()>(Err(error.into()), UNWRITABLE_DIR_HINT)
                })?;
                self.has_recording_failed = true;
            }
            self.bar.suspend(|| self.terminal.print_report(failure));
            control = failure.report.replaced_by.map_or(control, SweepControl::Replace);
        }
        self.show_progress();
        // Stop if stdout cannot be written and there is no log file, because further results would be lost.
        Ok(if self.terminal.has_write_error() && self.log.is_none() {
            SweepControl::Stop
        } else {
            control
        })
    }
}

/// Describes a change of the system's programs since `log` was written, if there is one.
fn find_change(log: &ParsedLog, generator: &Generator, system: System, options: &RunOptions) -> Option<String> {
    system.program()?;
    if let Some((path, _)) = log
        .inputs
        .all_files()
        .find(|(path, hash)| hash_file(Path::new(path)) != Some(**hash))
    {
        return Some(format!("{path} has changed"));
    }
    // The command may now start another file, or the program may have read files that are not known.
    let logged = log.entries.values().find_map(|entry| match entry {
        SeedEntry::Outcome(outcome) => Some(outcome),
        SeedEntry::NoOutcome(_) => None,
    })?;
    let spec = generator.generate(logged.seed).ok();
    let rerun = spec
        .and_then(|spec| execute(&spec, system, options).ok())
        .filter(|run| run.outcome.digest == logged.digest);
    let Some(rerun) = rerun else {
        return Some(format!("seed {} no longer gives the same run", logged.seed));
    };
    let changes = log.inputs.compare(&(&rerun.inputs).into());
    changes
        .descriptions
        .into_iter()
        .next()
        .filter(|_| changes.has_system_changed)
}

/// Returns this process's command line with `--resume` added.
fn resume_command() -> String {
    let mut args: Vec<String> = std::env::args().skip(1).map(|arg| shell_quote(&arg)).collect();
    if !args.iter().any(|arg| arg == "--resume") {
        args.push("--resume".into());
    }
    format!("{} {}", command_name(), args.join(" "))
}
