//! Compares a replay with its recording, and investigates a difference.

use super::exit_status::CliError;
use super::recording_files::build_id;
use crate::report::replay_result::{Divergence, ReplayEntry, ReplayStatus};
use schism_core::report::recording_file::RecordedTrace;
use schism_core::run::{CompletedRun, RunOptions, System, Verdict, execute};
use schism_core::runner::InProcessRunner;
use schism_core::runner::vanished_failure::{Investigation, investigate};
use schism_core::scenario::system_names::split_parameters;
use schism_core::scenario::{Recording, is_system_file};
use schism_viewer::event_format::describe_digest_mismatch;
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
    let identify = |name| {
        let (file, parameters) = split_parameters(name);
        is_system_file(name).then(|| (Path::new(file).file_name(), Vec::from_iter(parameters)))
    };
    system.name() == recording.system
        || identify(system.name()).is_some_and(|id| Some(id) == identify(&recording.system))
}

impl Replay<'_> {
    /// Replays the recording. If its violation does not recur, this tries other schedules, and returns the first run
    /// that fails instead of the replay.
    pub(crate) fn run(self) -> Result<(ReplayEntry, CompletedRun), CliError> {
        let Replay {
            file,
            recording,
            trace,
            system,
            options,
        } = self;
        let mut replayed = execute(&recording.spec, system, options)?;
        let mut entry = ReplayEntry::new(file, recording, &replayed.outcome);
        entry.same_build = trace.as_ref().map(|trace| trace.build == build_id());
        if entry.result == ReplayStatus::Identical {
            return Ok((entry, replayed));
        }
        let mut has_system_changed = true;
        if is_recorded_system(system, recording) {
            let changes = recording.inputs.compare(&(&replayed.inputs).into());
            entry.changed_inputs = changes.descriptions;
            if let Some(RecordedTrace { trace, .. }) = trace
                && (entry.divergence == Divergence::Events || trace.events != replayed.trace.events)
            {
                entry.first_diverging_event = Some(describe_digest_mismatch(&trace, &replayed.trace));
            }

            let digest = execute(&recording.spec, system, options)?.outcome.digest;
            entry.is_deterministic = Some(digest == replayed.outcome.digest);
            has_system_changed = match system.program() {
                // A node program whose command names no file can be identified only by its behaviour.
                Some(_) if recording.inputs.programs.is_empty() => !replayed.inputs.has_processes(),
                Some(_) => changes.has_system_changed,
                None => entry.same_build != Some(true),
            };
        }

        let runner = InProcessRunner {
            system,
            options: options.with_message_descriptions(false),
        };
        let investigation = investigate(&runner, recording, replayed.outcome.verdict, has_system_changed)?;
        let Some(Investigation { schedules, doubt }) = investigation else {
            return Ok((entry, replayed));
        };
        if let Some(seed) = schedules.failing_seed {
            replayed = InProcessRunner {
                system,
                options: *options,
            }
            .execute(&recording.spec.with_seed(seed))?;
        }
        if let Some(reason) = doubt
            && replayed.outcome.verdict == Verdict::Pass
        {
            replayed.add_inconclusive_reason(reason);
        }

        let result = ReplayStatus::new(&recording.verdict, &replayed.outcome);
        Ok((
            ReplayEntry {
                result,
                other_schedules: Some(schedules),
                ..entry
            },
            replayed,
        ))
    }
}
