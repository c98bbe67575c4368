//! Compares a replay with its recording, and investigates a difference.

use super::exit_status::CliError;
use super::recording_files::build_id;
use crate::report::replay_result::{Divergence, ReplayEntry, ReplayStatus};
use schism_checks::Verdict;
use schism_report::event_format::describe_digest_mismatch;
use schism_report::recording_file::RecordedTrace;
use schism_run::{CompletedRun, RunOptions, System, execute};
use schism_scenario::system_names::split_parameters;
use schism_scenario::{Recording, is_system_file};
use schism_search::runner::InProcessRunner;
use schism_search::runner::vanished_failure::{Investigation, investigate};
use std::path::Path;

/// A recording, and the way in which it is replayed.
pub(crate) struct Replay<'a> {
    pub file: &'a str,
    pub recording: &'a Recording,
    /// The recorded trace, if there is one.
    pub trace: Option<RecordedTrace>,
    pub system: System,
    pub options: &'a RunOptions,
}

/// Returns `true` if `system` is the recorded one. A system file may be in another directory.
pub(crate) fn is_recorded_system(system: System, recording: &Recording) -> bool {
    if !is_system_file(system.name()) || !is_system_file(&recording.system) {
        return system.name() == recording.system;
    }

    let (file, parameters) = split_parameters(system.name());
    let (recorded_file, recorded_parameters) = split_parameters(&recording.system);
    Path::new(file).file_name() == Path::new(recorded_file).file_name() && parameters == recorded_parameters
}

impl Replay<'_> {
    /// Replays the recording. If its violation does not recur, this tries other schedules, and returns the first run
    /// that fails instead of the replay.
    pub(crate) fn run(self) -> Result<(ReplayEntry, CompletedRun), CliError> {
        let Replay {
            file,
            recording,
            system,
            options,
            ..
        } = self;
        let mut replayed = execute(&recording.spec, system, options)?;
        let mut entry = ReplayEntry::new(file, recording, &replayed.outcome);
        entry.same_build = self.trace.as_ref().map(|trace| trace.build == build_id());
        if entry.result == ReplayStatus::Identical {
            return Ok((entry, replayed));
        }

        let has_system_changed = if is_recorded_system(system, recording) {
            self.explain_divergence(&replayed, &mut entry)?
        } else {
            true
        };

        // The search for a failing schedule needs no message descriptions.
        let search_runner = InProcessRunner {
            system,
            options: options.with_message_descriptions(false),
        };
        let investigation = investigate(&search_runner, recording, replayed.outcome.verdict, has_system_changed)?;
        let Some(Investigation { schedules, doubt }) = investigation else {
            return Ok((entry, replayed));
        };

        // Repeat the failing schedule with the caller's options.
        if let Some(seed) = schedules.failing_seed {
            let runner = InProcessRunner {
                system,
                options: *options,
            };
            replayed = runner.execute(&recording.spec.with_seed(seed))?;
        }
        if let Some(reason) = doubt
            && replayed.outcome.verdict == Verdict::Pass
        {
            replayed.add_inconclusive_reason(reason);
        }

        entry.result = ReplayStatus::new(&recording.verdict, &replayed.outcome);
        entry.other_schedules = Some(schedules);
        Ok((entry, replayed))
    }

    /// Adds to `entry` the changed inputs, the first differing event, and whether the replay is deterministic. Returns
    /// `true` if the system has changed since it was recorded.
    fn explain_divergence(self, replayed: &CompletedRun, entry: &mut ReplayEntry) -> Result<bool, CliError> {
        let recording = self.recording;
        let changes = recording.inputs.compare(&(&replayed.inputs).into());
        entry.changed_inputs = changes.descriptions;

        if let Some(RecordedTrace { trace, .. }) = self.trace
            && (entry.divergence == Divergence::Events || trace.events != replayed.trace.events)
        {
            entry.first_diverging_event = Some(describe_digest_mismatch(&trace, &replayed.trace));
        }

        let second_replay = execute(&recording.spec, self.system, self.options)?;
        entry.is_deterministic = Some(second_replay.outcome.digest == replayed.outcome.digest);

        if self.system.program().is_none() {
            // The system is part of this executable. An unknown build counts as a different one.
            return Ok(entry.same_build != Some(true));
        }
        if recording.inputs.programs.is_empty() {
            // A node program whose command names no file can be identified only by its behaviour, which has diverged.
            let is_node_program = !replayed.inputs.has_processes();
            return Ok(is_node_program);
        }
        Ok(changes.has_system_changed)
    }
}
