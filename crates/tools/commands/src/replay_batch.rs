//! `schism replay` for several recordings, with one line of output for each.

use super::exit_status::{CliError, CommandStatus};
use super::overwrite_guard::ensure_no_overwrite;
use super::recording_files::{self, load_trace_for};
use super::replay::{find_bound_missed_by_replay, replay_status};
use super::replay_comparison::Replay;
use super::terminal::Terminal;
use super::{hand_over, load_recording, recorded_system};
use crate::report::replay_result::{ReplayEntry, ReplayStatus, ReplayTotals, summarize_verdict};
use schism_checks::Verdict;
use schism_report::compare::unmet_expectations;
use schism_report::recording_file::trace_path;
use schism_run::{CompletedRun, RunOptions, System};
use schism_scenario::{ExpectedSafety, Recording, is_system_file};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

/// The statuses that a recording can have, in the order in which they determine the exit code.
const PRECEDENCE: [CommandStatus; 5] = [
    CommandStatus::Violation,
    CommandStatus::Harness,
    CommandStatus::Usage,
    CommandStatus::Input,
    CommandStatus::Inconclusive,
];

/// Replays the given files and directories, with `system` or else the recorded ones. If `update` is set, overwrites
/// each recording whose replay has different events but the same verdict.
///
/// The exit code follows from the verdicts of the replays, and not from whether they are the recorded ones.
pub(crate) fn replay_all(
    paths: &[PathBuf],
    system: Option<System>,
    options: &RunOptions,
    update: bool,
    terminal: &mut Terminal,
) -> Result<CommandStatus, CliError> {
    if system.is_none() {
        hand_over::require_systems(recorded_system_names(paths));
    }

    let mut totals = ReplayTotals::default();
    let mut statuses = Vec::new();
    for path in paths {
        for file in list_recordings(path)? {
            let entry = match replay_catching_panic(&file, system, options, update) {
                Ok((mut entry, run, status)) => {
                    if update && entry.result == ReplayStatus::Diverged {
                        ensure_no_overwrite([&file], &[("the trace of --update", &Some(trace_path(&file)))])?;
                        recording_files::save_with_trace(&run, &file)?;
                        entry.updated = true;
                    }
                    statuses.push(status);
                    entry
                }
                Err(failure) => {
                    statuses.push(failure.status());
                    ReplayEntry {
                        file: file.display().to_string(),
                        reason: Some(failure.into_message()),
                        result: ReplayStatus::Unreadable,
                        ..ReplayEntry::default()
                    }
                }
            };

            totals.add(&entry);
            terminal.print_report(&entry);
        }
    }
    terminal.print_report(&totals);

    let worst = PRECEDENCE.into_iter().find(|status| statuses.contains(status));
    Ok(worst.unwrap_or(CommandStatus::Expected))
}

/// Returns the verdict as which the replay `run` counts, and the reason unless that is a pass.
fn judge(recording: &Recording, run: &CompletedRun) -> (Verdict, Option<String>) {
    let outcome = &run.outcome;
    let (verdict, failure) = match outcome.verdict {
        Verdict::Pass => match find_bound_missed_by_replay(recording, outcome) {
            Some(problem) => (Verdict::Violation, format!("not as expected: {problem}")),
            None => return (Verdict::Pass, None),
        },
        Verdict::Violation if is_expected_violation(run) => return (Verdict::Pass, None),
        Verdict::Violation => {
            let checks = summarize_verdict(&outcome.to_recorded_verdict());
            (Verdict::Violation, format!("violation: {checks}"))
        }
        Verdict::Inconclusive => {
            let reasons = outcome.inconclusive.join("; ");
            (Verdict::Inconclusive, format!("inconclusive: {reasons}"))
        }
    };
    (verdict, Some(failure))
}

/// Returns `true` if the run has a violation, and its scenario says that the system fails in this way.
fn is_expected_violation(run: &CompletedRun) -> bool {
    let settings = &run.spec.settings;
    let Some(expectation) = settings.expect.get(&run.outcome.system) else {
        return false;
    };

    let expects_violation =
        expectation.safety != ExpectedSafety::Holds || expectation.strands_majority || expectation.live == Some(false);
    let is_as_expected = unmet_expectations(settings, &run.outcome).is_empty();
    run.outcome.verdict == Verdict::Violation && expects_violation && is_as_expected
}

/// Returns the system of each readable recording in `paths`. The files are read lazily.
fn recorded_system_names(paths: &[PathBuf]) -> impl Iterator<Item = String> {
    paths
        .iter()
        .flat_map(|path| list_recordings(path).unwrap_or_default())
        .filter_map(|file| load_recording(file.to_str()?).ok())
        .map(|recording| recording.system)
}

/// Returns `path` if it is a file, or else the recordings in that directory, sorted by name. An empty directory is an
/// error.
fn list_recordings(path: &Path) -> Result<Vec<PathBuf>, CliError> {
    if path.is_file() {
        return Ok(vec![path.to_path_buf()]);
    }

    let invalid = |cause: &dyn std::fmt::Display| {
        let path = path.display();
        CliError::input(format!(
            "{path}: {cause}; expected a directory of recordings, as written by `run --save`"
        ))
    };
    let entries = std::fs::read_dir(path).map_err(|error| invalid(&error))?;
    let mut files: Vec<PathBuf> = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_, std::io::Error>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    files.sort();

    if files.is_empty() {
        Err(invalid(&"no recordings found"))
    } else {
        Ok(files)
    }
}

/// Like [`replay_file`], but turns a panic into an error, so that it does not hide the results of other replays.
fn replay_catching_panic(
    file: &Path,
    system: Option<System>,
    options: &RunOptions,
    update: bool,
) -> Result<(ReplayEntry, CompletedRun, CommandStatus), CliError> {
    catch_unwind(AssertUnwindSafe(|| replay_file(file, system, options, update)))
        .unwrap_or_else(|_| Err(CliError::Harness("the replay panicked; see the message above".into())))
}

/// Replays one recording with `system`, or else the recorded one. Unless the replay is identical, the entry says why.
fn replay_file(
    file: &Path,
    system: Option<System>,
    options: &RunOptions,
    update: bool,
) -> Result<(ReplayEntry, CompletedRun, CommandStatus), CliError> {
    let name = file.display().to_string();
    let recording = load_recording(&name)?;
    let system = match system {
        Some(system) => system,
        None => recorded_system(&recording.system)?,
    };

    // `--update` would otherwise replace the recording with one of another system.
    let are_system_files = is_system_file(&recording.system) && is_system_file(system.name());
    if update && system.name() != recording.system && !are_system_files {
        return Err(CliError::input(format!(
            "the recording is of {}, so --update cannot replace it with one of {system}",
            recording.system
        )));
    }

    // The trace only helps to explain a divergence, so an invalid trace must not prevent the verdict from being
    // reported.
    let (trace, trace_error) = match load_trace_for(file) {
        Ok(trace) => (trace, None),
        Err(failure) => (None, Some(failure.into_message())),
    };
    let replay = Replay {
        file: &name,
        recording: &recording,
        trace,
        system,
        options,
    };
    let (mut entry, replayed) = replay.run()?;
    let (verdict, failure) = judge(&recording, &replayed);
    entry.failure = failure;
    let status = replay_status(verdict, &entry);
    if entry.result == ReplayStatus::Identical {
        return Ok((entry, replayed, status));
    }

    let expected = summarize_verdict(&recording.verdict);
    let actual = summarize_verdict(&replayed.outcome.to_recorded_verdict());
    entry.reason = match entry.result {
        ReplayStatus::Diverged => Some(format!(
            "the verdict is as recorded ({expected}), but {}",
            entry.divergence
        )),
        _ => Some(format!("recorded: {expected}; now: {actual}")),
    };
    if entry.first_diverging_event.is_none() {
        // In place of the event, report why the trace could not be read.
        entry.first_diverging_event = trace_error;
    }
    Ok((entry, replayed, status))
}
