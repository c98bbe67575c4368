//! `schism replay`: reruns recordings and reports whether they diverge.

use super::breakpoint::BreakpointArgs;
use super::determinism_check::DeterminismCheck;
use super::exit_status::{CliError, CommandStatus};
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{format_replay_command, load_trace_for, reject_in_ci};
use super::replay_batch;
use super::replay_comparison::{Replay, is_recorded_system};
use super::run_output::RunOutputArgs;
use super::terminal::Terminal;
use super::{SimArg, SystemArg, load_recording, recorded_system, run_options};
use crate::report::replay_result::{ReplayEntry, ReplayVerdict, summarize_verdict};
use clap::Args;
use schism_core::rng::seed_range::parse_seed;
use schism_core::run::{RunOptions, System, Verdict, execute, generate};
use schism_core::scenario::{Recording, RunSpec, is_system_file};
use std::path::{Path, PathBuf};

/// Arguments of `schism replay`.
#[derive(Args)]
pub(crate) struct ReplayArgs {
    /// Recordings to replay. If several files or a directory are given, one line is printed per recording, and the exit
    /// code indicates whether any verdict has changed.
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
        let system = self
            .system_arg
            .selected()?
            .map_or_else(|| recorded_system(&recording.system), Ok)?;
        let input = self.sim.apply(recording.clone().into(), &[system])?;
        Ok((
            generate(input, system, self.seed.unwrap_or(recording.spec.seed))?,
            system,
        ))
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
        let ReplayOverrides { system_arg, seed, sim } = &self.overrides;
        let has_default_options = self.show == RunOutputArgs::default() && seed.is_none() && sim.sim.is_none();
        match (is_single_file, has_default_options && self.breakpoint.at.is_none()) {
            (true, _) if !self.update && self.breakpoint.at.is_some() => self.stop_at_breakpoint(terminal),
            (true, _) if !self.update => replay(
                &self.files[0].display().to_string(),
                &self.overrides,
                &options,
                &self.show,
                terminal,
            ),
            (_, true) => replay_batch::replay_all(&self.files, system_arg.selected()?, &options, self.update, terminal),
            _ => Err(CliError::Usage(
                "options for a single replay cannot be used with multiple recordings or with --update".into(),
            )),
        }
    }

    fn stop_at_breakpoint(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let recording = load_recording(&self.files[0].display().to_string())?;
        let (spec, system) = self.overrides.apply(&recording)?;
        let node = self.show.selected_node(spec.settings.topology().node_count)?;
        self.breakpoint
            .run(self.breakpoint.at.unwrap_or_default(), &spec, system, node, terminal)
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
    let described = &options.with_message_descriptions(output.writes_html());
    let (entry, replayed) = if is_same_schedule {
        Replay {
            file,
            recording: &recording,
            trace,
            system,
            options: described,
        }
        .run()?
    } else {
        let replayed = execute(&spec, system, described)?;
        (ReplayEntry::new(file, &recording, &replayed.outcome), replayed)
    };
    let mut command = format_replay_command(Path::new(file), system.name());
    let mut recorded = summarize_verdict(&recording.verdict);
    if is_overridden {
        recorded += &format!(
            " with {}, seed {}, on {}",
            recording.system,
            recording.spec.seed,
            recording.spec.settings.simulator()
        );
    }
    // The run may be one of another schedule.
    let seed = replayed.outcome.seed;
    let is_recorded = !is_overridden && seed == recording.spec.seed;
    if !is_recorded {
        let system = if is_system_file(system.name()) {
            String::new()
        } else {
            format!(" --system {system}")
        };
        command += &format!("{system} --seed {seed} --sim {}", spec.settings.simulator());
    }
    let determinism = DeterminismCheck {
        spec: &spec.with_seed(seed),
        system,
        options,
    };
    let output_status = output.write_output(&replayed, &determinism, (&command, is_recorded), terminal)?;
    let status = match replayed.outcome.verdict {
        Verdict::Pass | Verdict::Inconclusive if entry.is_deterministic == Some(false) => CommandStatus::Harness,
        verdict => verdict.into(),
    };
    terminal.print_report(&ReplayVerdict {
        entry,
        recorded,
        is_overridden,
    });
    Ok(output_status.status(status))
}
