//! Compares a replay with its recording, and investigates a difference.

use super::exit_status::CliError;
use super::recording_files::build_id;
use crate::report::replay_result::{ReplayEntry, ReplayStatus};
use schism_core::report::recording_file::RecordedTrace;
use schism_core::run::{
    CompletedRun, InconclusiveReason, OtherSchedules, RunOptions, System, UnmetRequirement, Verdict, run,
};
use schism_core::scenario::system_names::split_parameters;
use schism_core::scenario::{ExplicitRun, Scenario, is_system_file};
use schism_viewer::event_format::describe_digest_mismatch;
use std::path::Path;

/// The reason why a replay that passes is inconclusive.
const NOT_A_FIX: &str = "the recorded violation did not recur, but no recorded file of the system has changed; to test \
    a fix elsewhere, such as in a library, run a sweep";

/// A recording, and the way in which it is replayed.
pub(crate) struct Replay<'a> {
    pub file: &'a str,
    pub scenario: &'a Scenario,
    pub recorded: &'a ExplicitRun,
    /// The recorded trace, if there is one.
    pub trace: Option<RecordedTrace>,
    pub system: System,
    pub options: &'a RunOptions,
}

/// Returns `true` if `system` is the recorded one. A system file may be in another directory.
pub(crate) fn is_recorded_system(system: System, recorded: &ExplicitRun) -> bool {
    let identify = |name| {
        let (file, parameters) = split_parameters(name);
        is_system_file(name).then(|| (Path::new(file).file_name(), Vec::from_iter(parameters)))
    };
    system.name() == recorded.system || identify(system.name()).is_some_and(|id| Some(id) == identify(&recorded.system))
}

impl Replay<'_> {
    /// Replays the recording. If its violation does not recur, this tries other schedules, and returns the first run
    /// that fails instead of the replay.
    pub(crate) fn run(self) -> Result<(ReplayEntry, CompletedRun), CliError> {
        let Replay { file, scenario, recorded, trace, system, options } = self;
        let replayed = run(scenario, system, recorded.seed, options)?;
        let mut entry = ReplayEntry::new(file, recorded, &replayed.outcome);
        entry.same_build = trace.as_ref().map(|trace| trace.build == build_id());
        if entry.result == ReplayStatus::Identical {
            return Ok((entry, replayed));
        }
        let mut has_system_changed = true;
        if is_recorded_system(system, recorded) {
            let changes = recorded.inputs.compare(&(&replayed.inputs).into());
            entry.changed_inputs = changes.descriptions;
            entry.first_diverging_event = trace.map(|trace| describe_digest_mismatch(&trace.trace, &replayed.trace));
            let digest = run(scenario, system, recorded.seed, options)?.outcome.digest;
            entry.is_deterministic = Some(digest == replayed.outcome.digest);
            has_system_changed = match system.program() {
                // A node program whose command names no file can be identified only by its behaviour.
                Some(_) if recorded.inputs.programs.is_empty() => !replayed.inputs.has_processes(),
                Some(_) => changes.has_system_changed,
                None => entry.same_build != Some(true),
            };
        }
        if !recorded.verdict.is_violation() || replayed.outcome.verdict == Verdict::Violation {
            return Ok((entry, replayed));
        }
        let run_other = |candidate: &Scenario, seed| run(candidate, system, seed, options);
        let (schedules, failing) = OtherSchedules::search(scenario, run_other, |other| other.outcome.verdict)?;
        let mut replayed = failing.unwrap_or(replayed);
        if replayed.outcome.verdict == Verdict::Pass && !has_system_changed {
            replayed.add_inconclusive_reason(InconclusiveReason::new(UnmetRequirement::Reproduction, NOT_A_FIX.into()));
        }
        let result = ReplayStatus::new(&recorded.verdict, &replayed.outcome);
        Ok((ReplayEntry { result, other_schedules: Some(schedules), ..entry }, replayed))
    }
}
