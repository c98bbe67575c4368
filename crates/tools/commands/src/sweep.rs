//! `schism sweep`: runs one system with many seeds in parallel. `schism fuzz` is the same with other defaults.

#![allow(clippy::disallowed_methods, reason = "limits and progress are in real time")]

use super::ci_reports::CiReportArgs;
use super::exit_status::{CliError, CommandStatus};
use super::fault_args::FaultArgs;
use super::output_file_errors::{DeferredWriteErrors, UNWRITABLE_DIR_HINT};
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{self, build_id};
use super::seed_results::SeedResults;
use super::seed_runner::{CompletedSeed, DeterminismSample, RunComparison, SeedRunner};
use super::stop_signals::InterruptFlag;
use super::sweep_limits::SweepLimits;
use super::sweep_log_writer::LogWriter;
use super::terminal::Terminal;
use super::workers::{WorkerLimits, Workers};
use super::{JobsArg, ScenarioArgs, SimArg, SystemArg};
use crate::sweep_results::ExpectedVerdict;
use crate::sweep_results::log::{AbortedSeed, LogHeader, ParsedLog, SeedEntry};
use clap::Args;
use indicatif::ProgressBar;
use schism_report::atomic_file::write_atomic;
use schism_report::compare::{find_tolerance, required_availability};
use schism_report::terminal_style::pluralize;
use schism_report::{command_name, recording_file, shell_quote};
use schism_run::{RunError, RunOptions, System, execute};
use schism_scenario::recorded_inputs::hash_file;
use schism_scenario::{Generator, RunInput};
use schism_search::tally::{SeedReport, SeedTally};
use schism_search::{CompletedCase, ResultOrder, Search, SearchControl};
use schism_trace::digest;
use schism_trace::rng::seed_range::SeedRange;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Instant;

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
    #[command(flatten)]
    worker_limits: WorkerLimits,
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
        let result = self.sweep(&input, system, terminal);
        result.inspect_err(|error| self.reports.write_error(error))
    }

    fn sweep(&mut self, input: &RunInput, system: System, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        self.worker_limits.ensure_applicable(system)?;
        let workers = Workers::new(system, &self.scenario_args.run_options(), self.worker_limits);
        let generator = workers.create_generator(input)?;

        // An enumeration has one seed for each schedule.
        if let Some(bound) = generator.schedule_bound() {
            self.limits.set_default_count(bound.count());
        }
        let seeds = self.limits.seeds()?;
        let sample = self.determinism_sample(seeds)?;

        let interrupt = InterruptFlag::install()?;
        let header = self.header(input, &generator, system, seeds);
        let (log, resumed_log) = self.open_log(&header, &generator, system)?;
        if let Some(profile) = generator.profile() {
            terminal.print_report(profile);
        }

        let runner = SeedRunner {
            workers,
            generator,
            sample,
            // Expected violations are not recorded.
            records_violations: self.expect == ExpectedVerdict::Pass,
        };
        let mut state = SweepState {
            sweep: self,
            bar: terminal.progress_bar(self.limits.progress_length(seeds), ""),
            terminal,
            log,
            write_errors: DeferredWriteErrors::default(),
            has_recording_failed: false,
            results: SeedResults::new(&header, self.expect, &resumed_log),
        };
        state.mark_resumed();
        let remaining = state.remaining_seeds(seeds, resumed_log);

        let started = Instant::now();
        state.run_seeds(remaining, &runner, &interrupt, started)?;

        let stop_reason = if interrupt.is_set() {
            Some("a signal".into())
        } else {
            self.limits.stop_reason(started, state.results.failure_count)
        };
        state.finish(started, seeds, stop_reason)
    }

    /// Loads the scenario, and selects the system and the simulator.
    fn prepare(&self) -> Result<(RunInput, System), CliError> {
        let mut input = self.faults.apply(self.scenario_args.load()?)?;
        let system = self.system_arg.resolve(&input)?;
        let inputs = scenario_inputs(&self.scenario_args.scenario, &input, &[system]);
        self.reports.ensure_no_overwrite(&inputs, &self.out)?;

        if self.prefers_fast {
            input.settings_mut().prefer_fast();
        }
        let input = self.sim.apply(input, &[system])?;
        Ok((input, system))
    }

    /// Opens the log, if one was requested, and returns it with the entries of an earlier sweep.
    fn open_log(
        &self,
        header: &LogHeader,
        generator: &Generator,
        system: System,
    ) -> Result<(Option<LogWriter>, ParsedLog), CliError> {
        let Some(path) = &self.out else {
            return Ok((None, ParsedLog::default()));
        };
        if !self.resume {
            let log = LogWriter::create(path, header)?;
            return Ok((Some(log), ParsedLog::default()));
        }

        let options = self.scenario_args.run_options();
        let (log, previous) = LogWriter::resume(path, header, |log| find_change(log, generator, system, &options))?;
        Ok((Some(log), previous))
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
            named_kinds: generator.named_kinds().to_vec(),
            bounds: required_availability(input.settings(), system.name()),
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

impl AsMut<SeedTally> for SweepState<'_> {
    fn as_mut(&mut self) -> &mut SeedTally {
        &mut self.results.summary.tally
    }
}

impl SweepState<'_> {
    /// Returns the seeds that have yet to run: the pending replacements, then those of `seeds` that `log` lacks.
    fn remaining_seeds(&self, seeds: SeedRange, log: ParsedLog) -> impl Iterator<Item = u64> + use<> {
        // Keep only the seed numbers, because the outcomes of a long sweep use too much memory.
        let finished: BTreeSet<u64> = log.entries.into_keys().collect();
        let unfinished = seeds.iter().filter(move |seed| !finished.contains(seed));

        let replacements = self.results.summary.tally.pending_seeds();
        replacements.into_iter().chain(unfinished)
    }

    /// Excludes the seeds that came from the log from the speed and the estimated time.
    fn mark_resumed(&mut self) {
        self.results.summary.mark_resumed();
        self.results.summary.jobs = self.sweep.jobs.count();
        self.show_progress();
        self.bar.reset_eta();
    }

    /// Runs `seeds` in parallel and adds their results, until they end or a limit, a signal or an error stops the sweep.
    fn run_seeds(
        &mut self,
        seeds: impl Iterator<Item = u64>,
        runner: &SeedRunner,
        interrupt: &InterruptFlag,
        started: Instant,
    ) -> Result<(), CliError> {
        let args = self.sweep;
        let poll_control = || {
            if interrupt.is_set() {
                SearchControl::Stop
            } else {
                // Only the time limit can be reached between two results.
                let failures = 0;
                args.limits.sweep_control(started, failures)
            }
        };

        let search = Search {
            cases: runner,
            jobs: args.jobs.count(),
            order: ResultOrder::Completion,
            poll_control: &poll_control,
        };

        // The callback cannot return an error, so it stores the error here and stops the sweep.
        let mut sweep_result = Ok(());
        search.run(seeds, self, |state, case| {
            state.add_result(case, started).unwrap_or_else(|error| {
                sweep_result = Err(error);
                SearchControl::Stop
            })
        });

        self.bar.finish_and_clear();
        sweep_result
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

        let mut message = format!("{} {}", summary.scenario, summary.system);
        for (count, noun) in counts {
            if count > 0 {
                message += &format!(", {}", pluralize(count, noun));
            }
        }

        self.bar.set_position(summary.tally.requested_seeds());
        self.bar.set_message(message);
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

        let summary = &mut results.summary;
        let is_unbounded = sweep.limits.is_unbounded();
        let missing = if is_unbounded {
            0
        } else {
            seeds.count().saturating_sub(summary.tally.requested_seeds())
        };
        summary.finish(started.elapsed(), missing);

        // If every seed ran, do not report the sweep as stopped early, even if the last seed reached a limit.
        if is_unbounded || summary.tally.not_run > 0 {
            summary.stopped = stop_reason;
        }
        if summary.stopped.is_some() && sweep.out.is_some() {
            summary.resume = Some(resume_command());
        }

        let is_log_complete = match log {
            Some(log) => log.finish(),
            None => true,
        };
        terminal.print_report(summary);
        sweep.reports.write(&results, &mut write_errors, terminal)?;

        let status = write_errors.final_status(results.summary.status());
        // An incomplete log is a harness error, but that must not hide a violation.
        if !is_log_complete && status != CommandStatus::Violation {
            return Ok(CommandStatus::Harness);
        }
        Ok(status)
    }

    /// Logs a finished seed, and reports any failure immediately.
    fn add_result(&mut self, case: CompletedCase<CompletedSeed>, started: Instant) -> Result<SearchControl, CliError> {
        let CompletedCase {
            report,
            result,
            gives_up,
        } = case;
        let seed = report.seed;
        if gives_up && let Err(error) = &result {
            return Err(self.give_up_error(seed, error).into());
        }

        let result = result.map_err(|error| AbortedSeed {
            seed,
            cause: error.class,
            reason: error.message,
        });
        if let Some(log) = &mut self.log {
            log.append(seed, &result);
        }

        match result {
            Ok(completed) => {
                if let Some(comparison) = completed.determinism {
                    self.add_determinism_check(seed, comparison);
                }
                let entry = SeedEntry::Outcome(Box::new(completed.summary.outcome));
                self.add_entry(report, &entry, completed.violation_file)?;
            }
            Err(aborted) => self.add_entry(report, &SeedEntry::NoOutcome(aborted), None)?,
        }
        self.show_progress();

        // Stop if stdout cannot be written and there is no log file, because further results would be lost.
        if self.terminal.has_write_error() && self.log.is_none() {
            return Ok(SearchControl::Stop);
        }
        Ok(self.sweep.limits.sweep_control(started, self.results.failure_count))
    }

    /// Returns the error with which the sweep ends, because `seed` has failed with `error`.
    fn give_up_error(&self, seed: u64, error: &RunError) -> RunError {
        let command = self.results.reproduce_command(seed);
        let summary = match self.results.summary.tally.seeds {
            1 => String::new(),
            seeds => format!("giving up after {seeds} seeds without a verdict; "),
        };
        RunError::new(
            error.class,
            format!("{summary}seed {seed}: {error}\nreproduce: {command}"),
        )
    }

    fn add_determinism_check(&mut self, seed: u64, comparison: RunComparison) {
        let failure = self.results.add_determinism_check(seed, comparison);
        if let Some(failure) = failure {
            self.bar.suspend(|| self.terminal.print_report(failure));
        }
    }

    /// Adds a seed, and prints it if it has failed. Saves its `recording` if the results ask for that, which they do
    /// for the smallest run with a symptom.
    fn add_entry(&mut self, report: SeedReport, entry: &SeedEntry, recording: Option<String>) -> Result<(), CliError> {
        let seed = report.seed;
        let system = self.results.summary.system.clone();
        let scenario = self.results.summary.scenario.clone();

        // The callback of `results.add` cannot return an error, so it is reported afterwards.
        let mut write_error = None;
        let save_recording = || {
            if self.has_recording_failed {
                return None;
            }

            let text = recording?;
            match write_recording(&scenario, &system, seed, text) {
                Ok(replay_command) => Some(replay_command),
                Err(error) => {
                    write_error = Some(error);
                    None
                }
            }
        };
        let failure = self.results.add(report, entry, save_recording);
        let Some(failure) = failure else {
            return Ok(());
        };

        if let Some(error) = write_error {
            self.bar.suspend(|| {
                self.write_errors
                    .warn_on_error::<()>(Err(error.into()), UNWRITABLE_DIR_HINT)
            })?;
            self.has_recording_failed = true;
        }
        self.bar.suspend(|| self.terminal.print_report(failure));
        Ok(())
    }
}

/// Writes the recording `text` to the default directory, and returns the command that replays it.
fn write_recording(scenario: &str, system: &str, seed: u64, text: String) -> std::io::Result<String> {
    let name = recording_file::file_name_from_parts(scenario, system, seed, "", &text);
    let path = recording_files::default_path(&name);
    write_atomic(&path, text)?;
    Ok(recording_files::format_replay_command(&path, system))
}

/// Describes a change of the system's programs since `log` was written, if there is one.
fn find_change(log: &ParsedLog, generator: &Generator, system: System, options: &RunOptions) -> Option<String> {
    // A system without a program is part of the build, which the header of the log identifies.
    system.program()?;

    for (path, hash) in log.inputs.all_files() {
        if hash_file(Path::new(path)) != Some(*hash) {
            return Some(format!("{path} has changed"));
        }
    }

    // The command may now start another file, or the program may have read files that are not known. Repeating one
    // logged seed reveals both.
    let logged = log.entries.values().find_map(SeedEntry::outcome)?;
    let spec = generator.generate(logged.seed).ok();
    let rerun = spec.and_then(|spec| execute(&spec, system, options).ok());
    let Some(identical_run) = rerun.filter(|run| run.outcome.digest == logged.digest) else {
        return Some(format!("seed {} no longer gives the same run", logged.seed));
    };

    let changes = log.inputs.compare(&(&identical_run.inputs).into());
    if !changes.has_system_changed {
        return None;
    }
    changes.descriptions.into_iter().next()
}

/// Returns this process's command line with `--resume` added.
fn resume_command() -> String {
    let mut args: Vec<String> = std::env::args().skip(1).map(|arg| shell_quote(&arg)).collect();
    if !args.iter().any(|arg| arg == "--resume") {
        args.push("--resume".into());
    }
    format!("{} {}", command_name(), args.join(" "))
}
