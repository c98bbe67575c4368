//! `schism replay`: reruns recordings and reports whether they diverge.

use super::breakpoint::BreakpointArgs;
use super::determinism_check::DeterminismCheck;
use super::exit_status::{CliError, CommandStatus};
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{format_replay_command, load_trace_for, recorded_run, reject_in_ci};
use super::replay_batch;
use super::run_output::RunOutputArgs;
use super::terminal::Terminal;
use super::{SimArg, SystemArg, load_scenario, recorded_system, run_options};
use crate::report::replay_result::{ReplayEntry, ReplayStatus, ReplayVerdict, summarize_verdict};
use clap::Args;
use schism_core::rng::seed_range::parse_seed;
use schism_core::run::{RunOptions, Verdict, run};
use schism_core::scenario::is_system_file;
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
            (true, _) if !self.update => {
                replay(&self.files[0].display().to_string(), &self.overrides, &options, &self.show, terminal)
            }
            (_, true) => replay_batch::replay_all(&self.files, system_arg.selected()?, &options, self.update, terminal),
            _ => Err(CliError::Usage(
                "options for a single replay cannot be used with multiple recordings or with --update".into(),
            )),
        }
    }

    fn stop_at_breakpoint(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let (file, overrides) = (self.files[0].display().to_string(), &self.overrides);
        let recording = load_scenario(&file)?;
        let explicit = recorded_run(&recording, &file)?;
        let system = overrides.system_arg.selected()?.map_or_else(|| recorded_system(&explicit.system), Ok)?;
        let run =
            (&overrides.sim.apply(recording.clone(), &[system])?, system, overrides.seed.unwrap_or(explicit.seed));
        let node = self.show.selected_node(recording.topology().node_count)?;
        self.breakpoint.run(self.breakpoint.at.unwrap_or_default(), run, node, terminal)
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
    let recording = load_scenario(file)?;
    let explicit = recorded_run(&recording, file)?;
    let system = overrides.system_arg.selected()?.map_or_else(|| recorded_system(&explicit.system), Ok)?;
    let (original_system, seed) = (explicit.system.as_str(), overrides.seed.unwrap_or(explicit.seed));
    output.ensure_no_overwrite(scenario_inputs(file, &recording, &[system]))?;
    let scenario = overrides.sim.apply(recording.clone(), &[system])?;
    let is_overridden =
        (system.name(), seed, scenario.simulator()) != (original_system, explicit.seed, recording.simulator());
    // With overrides, the recorded trace is not comparable.
    let trace = if is_overridden { None } else { load_trace_for(Path::new(file))? };
    let replayed = run(&scenario, system, seed, &options.with_message_descriptions(output.writes_html()))?;
    let determinism = DeterminismCheck { scenario: &scenario, system, seed, options };
    let mut command = format_replay_command(Path::new(file), system.name());
    if is_overridden {
        let system = if is_system_file(system.name()) { String::new() } else { format!(" --system {system}") };
        command += &format!("{system} --seed {seed} --sim {}", scenario.simulator());
    }
    let output_status = output.write_output(&replayed, &determinism, (&command, !is_overridden), terminal)?;
    let mut entry = ReplayEntry::new(file, explicit, &replayed, trace);
    // The hashes cover only executables and scripts, so a second replay must show which kind of difference this is.
    let is_suspect = entry.result != ReplayStatus::Identical && entry.same_build == Some(true);
    if is_suspect
        && system.program().is_some()
        && run(&scenario, system, seed, options)?.outcome.digest == replayed.outcome.digest
    {
        entry.same_build = Some(false);
        entry
            .changed_programs
            .push("two replays agree: a module, library or variable that the programs use has changed".into());
    }
    let status = replay_status(entry.result, entry.same_build, replayed.outcome.verdict);
    let mut recorded = summarize_verdict(&explicit.verdict);
    if is_overridden {
        recorded += &format!(" with {original_system}, seed {}, on {}", explicit.seed, recording.simulator());
    }
    terminal.print_report(&ReplayVerdict { entry, recorded, is_overridden })?;
    Ok(output_status.status(status))
}

/// Returns the exit status of a replay, which normally follows from the new verdict. If the recording was made by this
/// same build and the verdict has changed, the run is nondeterministic, and the exit code is 70.
fn replay_status(result: ReplayStatus, same_build: Option<bool>, new_verdict: Verdict) -> CommandStatus {
    if !result.is_as_recorded() && same_build == Some(true) { CommandStatus::Harness } else { new_verdict.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_reports_whether_violation_is_reproduced() {
        assert_eq!(replay_status(ReplayStatus::Identical, Some(true), Verdict::Violation), CommandStatus::Violation);
        assert_eq!(replay_status(ReplayStatus::Diverged, None, Verdict::Violation), CommandStatus::Violation);
        assert_eq!(replay_status(ReplayStatus::Passes, None, Verdict::Pass), CommandStatus::Expected);
        assert_eq!(replay_status(ReplayStatus::Passes, Some(false), Verdict::Pass), CommandStatus::Expected);
        assert_eq!(
            replay_status(ReplayStatus::Inconclusive, Some(false), Verdict::Inconclusive),
            CommandStatus::Inconclusive
        );
        assert_eq!(replay_status(ReplayStatus::Passes, Some(true), Verdict::Pass), CommandStatus::Harness);
        assert_eq!(
            replay_status(ReplayStatus::DifferentViolation, Some(true), Verdict::Violation),
            CommandStatus::Harness
        );
        assert_eq!(replay_status(ReplayStatus::DifferentViolation, None, Verdict::Violation), CommandStatus::Violation);
        assert_eq!(replay_status(ReplayStatus::Identical, None, Verdict::Pass), CommandStatus::Expected);
    }
}
