//! `schism shrink`: reproduces a violation with fewer faults, message faults, operations and hosts.

#![allow(clippy::disallowed_methods, reason = "limits and progress are in real time")]

use super::exit_status::{CliError, CommandStatus};
use super::help::with_system_names;
use super::output_file_errors::DeferredWriteErrors;
use super::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use super::recording_files;
use super::stop_signals::InterruptFlag;
use super::terminal::Terminal;
use super::{JobsArg, MAX_SECONDS, ScenarioArgs, SeedArg, SimArg, SystemArg, recorded_system};
use crate::report::shrink_result::{ShrinkReport, explicit_run};
use clap::Args;
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::recording_file;
use schism_core::run::{CompletedRun, RunError, System, run};
use schism_core::scenario::{Scenario, is_system_file};
use schism_core::shrink::{
    FailedCheck, InProcessOracle, PANIC_CHECK, SLOW_BUDGET_RUNS, ShrinkLimits, ShrinkOracle, ShrinkResult, TrialResult,
    join_check_names, shrink,
};
use schism_core::sim::SimulationError;
use schism_viewer::terminal_style::{LINE_WIDTH, wrap_text};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Instant;

/// The suffix in the file name of a shrunk recording.
const SHRUNK_SUFFIX: &str = "-shrunk";
/// The default budget for systems other than unmodified programs, in simulated seconds.
const DEFAULT_BUDGET_S: u64 = 14_000;

/// Arguments of `schism shrink`.
#[derive(Args)]
#[command(mut_arg("system", |arg| arg.help(with_system_names("System to run; a recording has its own"))))]
pub(crate) struct ShrinkArgs {
    #[command(flatten)]
    scenario_args: ScenarioArgs,
    #[command(flatten)]
    system_arg: SystemArg,
    #[command(flatten)]
    seed: SeedArg,
    #[command(flatten)]
    sim: SimArg,
    /// Check that must keep failing [default: the most specific one that fails].
    #[arg(long, value_name = "NAME")]
    check: Option<String>,
    #[command(flatten)]
    jobs: JobsArg,
    /// Total budget for all candidates, in simulated seconds [default: 14000, or the length of 90 full runs for
    /// unmodified programs].
    #[arg(long, value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    budget: Option<u64>,
    /// Write the shrunk recording to this file [default: a new file in target/schism/].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Also write the shrunk recording to sims/regressions/.
    #[arg(long)]
    save: bool,
}

impl ShrinkArgs {
    /// Shrinks the run, writes the recording and prints the result.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if self.save {
            // Fail before doing the work.
            recording_files::reject_in_ci("--save", "; use --out FILE")?;
        }
        let (started, interrupt) = (Instant::now(), InterruptFlag::install()?);
        let scenario = self.scenario_args.load()?;
        let options = self.scenario_args.run_options();
        let (system, seed) = self.system_and_seed(&scenario)?;
        let trace = self.out.as_deref().map(recording_file::trace_path);
        let inputs = scenario_inputs(&self.scenario_args.scenario, &scenario, &[system]);
        ensure_no_overwrite(inputs, &[("--out", &self.out), ("the trace of --out", &trace)])?;
        let scenario = self.sim.apply(scenario, &[system])?;
        let oracle = InProcessOracle { system, options };
        let has_patterns = scenario.nemesis.as_ref().is_some_and(|nemesis| !nemesis.patterns.is_empty());
        let recorded = match scenario.explicit {
            Some(_) => scenario,
            // Only a run shows which faults the patterns inject.
            None if has_patterns => run(&scenario, system, seed, &options)?.to_recording(),
            None => scenario.to_explicit(system.name(), seed),
        };
        // The first trial determines which check to preserve, and is reused as the starting point.
        let first = match oracle.try_run(&recorded) {
            Err(error) if error.is_external() => return Err(error.into()),
            result => result.unwrap_or_else(TrialResult::from),
        };
        let Some(check) = self.check_to_preserve(&first)? else {
            let was_violation = explicit_run(&recorded).verdict.is_violation();
            let help = if was_violation { "; `replay` names what has changed, and tries other schedules" } else { "" };
            let note = format!("nothing to shrink: the run {}{help}", first.verdict);
            terminal.print_note(&wrap_text(&note, LINE_WIDTH, 2));
            return Ok(CommandStatus::Inconclusive);
        };
        let first =
            CachedOracle { oracle, recorded: &recorded, trial: first, interrupt: &interrupt, limit: OnceLock::new() };
        let default_ms =
            if first.is_slow() { SLOW_BUDGET_RUNS * first.trial.simulated_ms } else { DEFAULT_BUDGET_S * 1000 };
        let limits =
            ShrinkLimits { jobs: self.jobs.count(), simulated_ms: self.budget.map_or(default_ms, |s| s * 1000) };
        let shrunk =
            shrink(&recorded, &check, &first, &limits).map_err(|error| CliError::Harness(error.to_string()))?;
        if let Some(message) = first.limit.get() {
            return Err(CliError::Harness(message.clone()));
        }
        let is_interrupted = interrupt.is_set();

        let mut write_errors = DeferredWriteErrors::default();
        let path = self.out.clone().unwrap_or_else(|| {
            recording_files::default_path(&recording_file::recording_file_name(&shrunk.scenario, SHRUNK_SUFFIX))
        });
        let (path, rerun) = self.write_result(&shrunk, &check, &oracle, path, &mut write_errors, terminal)?;
        let elapsed_s = started.elapsed().as_secs_f64();
        terminal.print_report(&ShrinkReport {
            check: &check,
            shrunk: &shrunk,
            is_interrupted,
            elapsed_s,
            replay_s: rerun.as_ref().map(|(_, seconds)| *seconds),
            history: rerun.as_ref().map(|(run, _)| &run.history),
            file: &path,
        });
        Ok(write_errors.final_status(CommandStatus::Expected))
    }

    /// Reruns the shrunk scenario and writes its recording and trace. Returns the path, and the rerun with its duration
    /// in seconds. A run that panics has no trace or verdict, so only its scenario is written.
    fn write_result(
        &self,
        shrunk: &ShrinkResult,
        check: &str,
        oracle: &InProcessOracle,
        path: PathBuf,
        write_errors: &mut DeferredWriteErrors,
        terminal: &mut Terminal,
    ) -> Result<(PathBuf, Option<(CompletedRun, f64)>), CliError> {
        if check == PANIC_CHECK {
            let write = |path: &Path| Ok(write_atomic(path, shrunk.scenario.to_toml())?);
            return Ok((write_with_fallback(path, write, write_errors)?, None));
        }
        let started = Instant::now();
        let rerun = run(&shrunk.scenario, oracle.system, explicit_run(&shrunk.scenario).seed, &oracle.options)?;
        let replay_s = started.elapsed().as_secs_f64();
        if rerun.to_recording() != shrunk.scenario {
            return Err(CliError::Harness(
                "the shrunk run is not deterministic: repeating it gave a different result".into(),
            ));
        }
        let path = write_with_fallback(path, |path| recording_files::save_with_trace(&rerun, path), write_errors)?;
        if self.save {
            let saved = recording_files::save_regression(&rerun, SHRUNK_SUFFIX);
            if let Some(saved) = write_errors.warn_on_error(saved, "use the file below instead")? {
                terminal.print_note(&format!(
                    "saved: {}",
                    recording_files::format_replay_command(&saved, &rerun.outcome.system)
                ));
            }
        }
        Ok((path, Some((rerun, replay_s))))
    }

    /// Returns the system and seed, preferring those of a recording.
    fn system_and_seed(&self, scenario: &Scenario) -> Result<(System, u64), CliError> {
        let Some(explicit) = &scenario.explicit else {
            return match self.system_arg.selected()? {
                Some(system) => Ok((system, self.seed.seed)),
                None => Err(CliError::Usage(format!(
                    "{} is not a recording; select a run with --system and --seed",
                    self.scenario_args.scenario
                ))),
            };
        };
        let recorded = explicit.system.as_str();
        match self.system_arg.selected()? {
            Some(system) if system.name() == recorded => Ok((system, explicit.seed)),
            // A system file may have moved.
            Some(system) if is_system_file(system.name()) && is_system_file(recorded) => Ok((system, explicit.seed)),
            Some(_) => Err(CliError::Usage(format!(
                "{} is a recording of {recorded}; omit --system, or shrink the original scenario",
                self.scenario_args.scenario
            ))),
            None => Ok((recorded_system(recorded)?, explicit.seed)),
        }
    }

    /// Returns the name of the check to preserve, or `None` if no check fails.
    fn check_to_preserve(&self, first: &TrialResult) -> Result<Option<String>, CliError> {
        let is_selected =
            |failed: &&FailedCheck| self.check.as_ref().is_none_or(|requested| failed.check == *requested);
        let selected = first.failed.iter().find(is_selected).map(|failed| failed.check.clone());
        match &self.check {
            Some(requested) if selected.is_none() && !first.failed.is_empty() => {
                let failing_checks = join_check_names(&first.failed);
                Err(CliError::Usage(format!(
                    "`{requested}` does not fail in this run; failing checks: {failing_checks}"
                )))
            }
            _ => Ok(selected),
        }
    }
}

/// An oracle that caches the result of the recorded run, and cancels the search on a stop signal or at a limit of
/// the simulator.
struct CachedOracle<'a> {
    oracle: InProcessOracle,
    recorded: &'a Scenario,
    trial: TrialResult,
    interrupt: &'a InterruptFlag,
    /// The message of the first candidate that could not be simulated.
    limit: OnceLock<String>,
}

impl ShrinkOracle for CachedOracle<'_> {
    fn run(&self, candidate: &Scenario) -> TrialResult {
        if candidate == self.recorded {
            return self.trial.clone();
        }
        self.oracle.try_run(candidate).unwrap_or_else(|error| {
            if let RunError::Simulation(SimulationError::Aborted(message)) = &error {
                self.limit.get_or_init(|| message.clone());
            }
            error.into()
        })
    }

    fn is_cancelled(&self) -> bool {
        self.interrupt.is_set() || self.limit.get().is_some()
    }

    fn is_slow(&self) -> bool {
        self.trial.explicit.as_ref().is_some_and(|recording| explicit_run(recording).inputs.has_processes())
    }
}

/// Writes the result to `path` or, if that fails, to a temporary directory, so that a long search is not lost. Returns
/// the path that was written.
fn write_with_fallback(
    path: PathBuf,
    write: impl Fn(&Path) -> Result<(), CliError>,
    write_errors: &mut DeferredWriteErrors,
) -> Result<PathBuf, CliError> {
    // Use a per-process directory, because other users can create files in the temporary directory.
    let dir = std::env::temp_dir().join(format!("schism-{}", std::process::id()));
    let fallback = dir.join(path.file_name().unwrap_or_default());
    let hint = format!("writing to {} instead", fallback.display());
    match write_errors.warn_on_error(write(&path), &hint)? {
        Some(()) => Ok(path),
        None => write(&fallback).map(|()| fallback),
    }
}
