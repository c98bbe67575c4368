//! `schism replay`: reruns recordings and reports whether they diverge.

use super::breakpoint::BreakpointArgs;
use super::determinism_check::DeterminismCheck;
use super::exit_status::{CliError, CommandStatus};
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{format_replay_command, load_trace_for, reject_in_ci};
use super::replay_batch;
use super::replay_comparison::{Replay, is_recorded_system};
use super::run_output::{Reproduction, RunOutputArgs};
use super::terminal::Terminal;
use super::{SimArg, SystemArg, load_recording, recorded_system, run_options};
use crate::report::replay_result::{ReplayEntry, ReplayVerdict, summarize_verdict};
use clap::Args;
use schism_checks::Verdict;
use schism_report::compare::{find_missed_bound, required_availability};
use schism_report::shell_quote;
use schism_run::{RunOptions, RunOutcome, System, execute, generate};
use schism_scenario::system_names::starts_programs;
use schism_scenario::{Recording, RunSpec};
use schism_trace::rng::seed_range::parse_seed;
use schism_trace::time::ScenarioTime;
use std::path::{Path, PathBuf};

/// Arguments of `schism replay`.
#[derive(Args)]
pub(crate) struct ReplayArgs {
    /// Recordings to replay. If several files or a directory are given, one line is printed per recording, and a
    /// violation fails unless the recording's scenario expects it.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    overrides: ReplayOverrides,
    /// Step limit for the search checker; reaching it makes the verdict inconclusive.
    #[arg(long, value_name = "STEPS")]
    check_steps: Option<u64>,
    #[command(flatten)]
    show: RunOutputArgs,
    #[command(flatten)]
    breakpoint: BreakpointArgs,
    /// Overwrite each recording that has diverged but still has the same verdict.
    #[arg(long)]
    update: bool,
}

/// Overrides for the parameters of a recorded run.
#[derive(Args)]
pub(crate) struct ReplayOverrides {
    /// Replay the schedule and script with a different system.
    #[command(flatten)]
    pub system_arg: SystemArg,
    /// Replay with a different seed.
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    /// Replay on a different simulator.
    #[command(flatten)]
    pub sim: SimArg,
}

impl ReplayOverrides {
    /// Returns the run and the system with which `recording` is replayed.
    fn apply(&self, recording: &Recording) -> Result<(RunSpec, System), CliError> {
        let system = match self.system_arg.selected()? {
            Some(system) => system,
            None => recorded_system(&recording.system)?,
        };

        let input = self.sim.apply(recording.clone().into(), &[system])?;
        let seed = self.seed.unwrap_or(recording.spec.seed);
        let spec = generate(input, system, seed)?;
        Ok((spec, system))
    }
}

impl ReplayArgs {
    /// Replays the recordings and compares the results.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if self.update {
            reject_in_ci("--update", "")?;
        }
        let options = run_options(self.check_steps);

        let is_single_file = self.files.len() == 1 && !self.files[0].is_dir();
        if is_single_file && !self.update {
            let file = self.files[0].display().to_string();
            return match self.breakpoint.at {
                Some(at) => self.stop_at_breakpoint(&file, at, terminal),
                None => replay(&file, &self.overrides, &options, &self.show, terminal),
            };
        }

        let has_single_replay_options = self.show != RunOutputArgs::default()
            || self.overrides.seed.is_some()
            || self.overrides.sim.sim.is_some()
            || self.breakpoint.at.is_some();
        if has_single_replay_options {
            return Err(CliError::Usage(
                "options for a single replay cannot be used with multiple recordings or with --update".into(),
            ));
        }

        let system = self.overrides.system_arg.selected()?;
        replay_batch::replay_all(&self.files, system, &options, self.update, terminal)
    }

    fn stop_at_breakpoint(
        &self,
        file: &str,
        at: ScenarioTime,
        terminal: &mut Terminal,
    ) -> Result<CommandStatus, CliError> {
        let recording = load_recording(file)?;
        let (spec, system) = self.overrides.apply(&recording)?;
        let node = self.show.selected_node(spec.settings.topology().node_count)?;
        self.breakpoint.run(at, &spec, system, node, terminal)
    }
}

/// Replays one recording, prints the run, and reports whether it diverged.
pub(crate) fn replay(
    file: &str,
    overrides: &ReplayOverrides,
    options: &RunOptions,
    output: &RunOutputArgs,
    terminal: &mut Terminal,
) -> Result<CommandStatus, CliError> {
    let recording = load_recording(file)?;
    let (spec, system) = overrides.apply(&recording)?;
    output.ensure_no_overwrite(scenario_inputs(file, &recording.clone().into(), &[system]))?;

    let is_same_schedule =
        spec.seed == recording.spec.seed && spec.settings.simulator() == recording.spec.settings.simulator();
    let is_overridden = !is_same_schedule || !is_recorded_system(system, &recording);
    // With overrides, the recorded trace is not comparable.
    let trace = if is_overridden {
        None
    } else {
        load_trace_for(Path::new(file))?
    };

    let run_options = &options.with_message_descriptions(output.writes_html());
    let (entry, replayed) = if is_same_schedule {
        let replay = Replay {
            file,
            recording: &recording,
            trace,
            system,
            options: run_options,
        };
        replay.run()?
    } else {
        let replayed = execute(&spec, system, run_options)?;
        (ReplayEntry::new(file, &recording, &replayed.outcome), replayed)
    };

    // If the recorded violation did not recur, `replayed` may be a run with another seed.
    let replayed_spec = spec.with_seed(replayed.outcome.seed);
    let replay_command = format_replay_command(Path::new(file), system.name());
    let reproduction = if is_overridden || replayed_spec.seed != recording.spec.seed {
        Reproduction {
            command: replay_command + &format_overrides(&replayed_spec, system),
            is_recorded: false,
        }
    } else {
        Reproduction {
            command: replay_command,
            is_recorded: true,
        }
    };

    let determinism = DeterminismCheck {
        spec: &replayed_spec,
        system,
        options,
    };
    let output_status = output.write_output(&replayed, &determinism, &reproduction, terminal)?;

    let mut status = replay_status(replayed.outcome.verdict, &entry);
    if let Some(problem) = find_bound_missed_by_replay(&recording, &replayed.outcome) {
        terminal.print_note(&format!("not as expected: {problem}"));
        status = CommandStatus::Violation;
    }
    let mut recorded_verdict = summarize_verdict(&recording.verdict);
    if is_overridden {
        recorded_verdict += &describe_recorded_run(&recording);
    }
    terminal.print_report(&ReplayVerdict {
        entry,
        recorded: recorded_verdict,
        is_overridden,
    });
    Ok(output_status.status(status))
}

/// Describes a bound on availability that the replay of `recording` misses. That of a violation only has to show whether
/// the violation recurs, and may have lost the operations and faults to which the bounds refer.
pub(crate) fn find_bound_missed_by_replay(recording: &Recording, outcome: &RunOutcome) -> Option<String> {
    if recording.verdict.verdict == Verdict::Violation {
        return None;
    }
    find_missed_bound(
        &required_availability(&recording.spec.settings, &outcome.system),
        outcome,
    )
}

/// Returns the status for the verdict of a replay. Nondeterminism takes precedence over everything but a violation.
pub(crate) fn replay_status(verdict: Verdict, entry: &ReplayEntry) -> CommandStatus {
    match verdict {
        Verdict::Pass | Verdict::Inconclusive if entry.is_deterministic == Some(false) => CommandStatus::Harness,
        verdict => verdict.into(),
    }
}

/// Returns the options, each with a leading space, that make a replay run `spec` on `system`.
fn format_overrides(spec: &RunSpec, system: System) -> String {
    // The command already names a system that starts programs.
    let system = if starts_programs(system.name()) {
        String::new()
    } else {
        format!(" --system {}", shell_quote(system.name()))
    };
    format!("{system} --seed {} --sim {}", spec.seed, spec.settings.simulator())
}

fn describe_recorded_run(recording: &Recording) -> String {
    format!(
        " with {}, seed {}, on {}",
        recording.system,
        recording.spec.seed,
        recording.spec.settings.simulator()
    )
}
