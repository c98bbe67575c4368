//! `schism shrink`: reproduces a violation with fewer faults, message faults, operations and hosts.

#![allow(clippy::disallowed_methods, reason = "limits and progress are in real time")]

use super::exit_status::{CliError, CommandStatus};
use super::help::with_system_names;
use super::output_file_errors::DeferredWriteErrors;
use super::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use super::recording_files;
use super::stop_signals::InterruptFlag;
use super::terminal::Terminal;
use super::warn::warn;
use super::{JobsArg, MAX_SECONDS, ScenarioArgs, SeedArg, SimArg, SystemArg, recorded_system};
use crate::report::shrink_result::ShrinkReport;
use clap::Args;
use schism_report::atomic_file::write_atomic;
use schism_report::recording_file;
use schism_report::terminal_style::{LINE_WIDTH, wrap_text};
use schism_run::{CompletedRun, System, generate};
use schism_scenario::shrink::{Failure, ShrinkLimits, ShrinkResult, TrialResult, join_check_names};
use schism_scenario::system_names::starts_programs;
use schism_scenario::{RunInput, is_system_file};
use schism_search::runner::InProcessRunner;
use schism_search::shrink::Shrinker;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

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

/// The repetition of the shrunk run, from which its recording is written.
struct Rerun {
    run: CompletedRun,
    duration: Duration,
}

impl ShrinkArgs {
    /// Shrinks the run, writes the recording and prints the result.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if self.save {
            // Fail before doing the work.
            recording_files::reject_in_ci("--save", "; use --out FILE")?;
        }
        let started = Instant::now();
        let interrupt = InterruptFlag::install()?;

        let input = self.scenario_args.load()?;
        let options = self.scenario_args.run_options();
        let (system, seed) = self.system_and_seed(&input)?;
        self.ensure_inputs_are_kept(&input, system)?;

        let is_recorded_violation = input
            .recording()
            .is_some_and(|recording| recording.verdict.is_violation());
        let input = self.sim.apply(input, &[system])?;
        let spec = generate(input, system, seed)?;
        let runner = InProcessRunner { system, options };
        let is_cancelled = || interrupt.is_set();
        let mut shrinker = Shrinker::new(&runner, system.name(), &spec)?;
        shrinker.is_cancelled = &is_cancelled;

        let Some(check) = self.check_to_preserve(&shrinker.first_trial)? else {
            let help = if is_recorded_violation {
                "; `replay` names what has changed, and tries other schedules"
            } else {
                ""
            };
            let note = format!("nothing to shrink: the run {}{help}", shrinker.first_trial.verdict);
            terminal.print_note(&wrap_text(&note, LINE_WIDTH, 2));
            return Ok(CommandStatus::Inconclusive);
        };

        let limits = ShrinkLimits {
            jobs: self.jobs.count(),
            simulated_ms: match self.budget {
                Some(budget_s) => budget_s * 1000,
                None => shrinker.default_budget_ms(DEFAULT_BUDGET_S * 1000),
            },
        };
        let shrunk = shrinker.minimize(check, &limits).map_err(|error| {
            CliError::Harness(format!(
                "the run aborts before the faults of its patterns are recorded; without them, {error}"
            ))
        })?;
        let is_interrupted = interrupt.is_set();

        let mut write_errors = DeferredWriteErrors::default();
        let (path, rerun) = self.write_result(&shrunk, check, &runner, &mut write_errors, terminal)?;
        let elapsed_s = started.elapsed().as_secs_f64();
        terminal.print_report(&ShrinkReport {
            check,
            shrunk: &shrunk,
            is_interrupted,
            elapsed_s,
            replay_s: rerun.as_ref().map(|rerun| rerun.duration.as_secs_f64()),
            history: rerun.as_ref().map(|rerun| &rerun.run.history),
            file: &path,
        });
        Ok(write_errors.final_status(CommandStatus::Expected))
    }

    /// Returns an error if `--out`, or the trace that is written beside it, would overwrite an input of the run.
    fn ensure_inputs_are_kept(&self, input: &RunInput, system: System) -> Result<(), CliError> {
        let trace = self.out.as_deref().map(recording_file::trace_path);
        let inputs = scenario_inputs(&self.scenario_args.scenario, input, &[system]);
        ensure_no_overwrite(inputs, &[("--out", &self.out), ("the trace of --out", &trace)])?;
        Ok(())
    }

    /// Reruns the shrunk scenario and writes its recording and trace. Returns the path and the rerun. A run that panics
    /// has no trace or verdict, so only its scenario is written.
    fn write_result(
        &self,
        shrunk: &ShrinkResult,
        check: Failure,
        runner: &InProcessRunner,
        write_errors: &mut DeferredWriteErrors,
        terminal: &mut Terminal,
    ) -> Result<(PathBuf, Option<Rerun>), CliError> {
        let preferred_path = self.out.clone().unwrap_or_else(|| {
            recording_files::default_path(&recording_file::recording_file_name(&shrunk.recording, SHRUNK_SUFFIX))
        });

        if check == Failure::Aborted {
            if self.save {
                warn("warning: not saved as a regression, because a run that aborts has no verdict to compare");
            }
            let write = |path: &Path| Ok(write_atomic(path, shrunk.recording.to_toml())?);
            let path = write_with_fallback(preferred_path, write, write_errors)?;
            return Ok((path, None));
        }

        let started = Instant::now();
        let run = runner.execute(&shrunk.recording.spec)?;
        let duration = started.elapsed();
        if run.to_recording() != shrunk.recording {
            return Err(CliError::Harness(
                "the shrunk run is not deterministic: repeating it gave a different result".into(),
            ));
        }

        let write = |path: &Path| recording_files::save_with_trace(&run, path);
        let path = write_with_fallback(preferred_path, write, write_errors)?;
        if self.save {
            let saved = recording_files::save_regression(&run, SHRUNK_SUFFIX);
            if let Some(regression_path) = write_errors.warn_on_error(saved, "use the file below instead")? {
                let command = recording_files::format_replay_command(&regression_path, &run.outcome.system);
                terminal.print_note(&format!("saved: {command}"));
            }
        }
        Ok((path, Some(Rerun { run, duration })))
    }

    /// Returns the system and seed, preferring those of a recording.
    fn system_and_seed(&self, input: &RunInput) -> Result<(System, u64), CliError> {
        let Some(recording) = input.recording() else {
            return match self.system_arg.selected()? {
                Some(system) => Ok((system, self.seed.seed)),
                None => Err(CliError::Usage(format!(
                    "{} is not a recording; select a run with --system and --seed",
                    self.scenario_args.scenario
                ))),
            };
        };

        let recorded = recording.system.as_str();
        let seed = recording.spec.seed;
        let Some(selected) = self.system_arg.selected()? else {
            return Ok((recorded_system(recorded)?, seed));
        };

        // A system file may have moved, so any path is accepted for it.
        let are_system_files = is_system_file(selected.name()) && is_system_file(recorded);
        if selected.name() == recorded || are_system_files {
            return Ok((selected, seed));
        }
        let remedy = if starts_programs(recorded) {
            format!("pass{}", recording_files::system_option(recorded))
        } else {
            "omit --system".to_owned()
        };
        Err(CliError::Usage(format!(
            "{} is a recording of {recorded}; {remedy}, or shrink the original scenario",
            self.scenario_args.scenario
        )))
    }

    /// Returns the failure to preserve, or `None` if no check fails.
    fn check_to_preserve(&self, first: &TrialResult) -> Result<Option<Failure>, CliError> {
        let Some(most_specific) = first.failed.first() else {
            return Ok(None);
        };
        let Some(requested) = &self.check else {
            return Ok(Some(most_specific.check));
        };

        match first.failed.iter().find(|failed| failed.check.name() == requested) {
            Some(failed) => Ok(Some(failed.check)),
            None => {
                let failing_checks = join_check_names(&first.failed);
                Err(CliError::Usage(format!(
                    "`{requested}` does not fail in this run; failing checks: {failing_checks}"
                )))
            }
        }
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
