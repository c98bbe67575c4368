//! Checks of processes that ended without a fault crashing them: panics, exits, and nodes that cannot start.

use super::exit_causes::ExitCauses;
use super::findings::{FailedStart, ProcessPanic, UnexplainedExit};
use super::node_events::{STARTUP_WINDOW, follows_disk_error, start_times};
use crate::metrics::fault_spans::fault_spans;
use schism_checks::{Certificate, CheckName, Finding, Violation};
use schism_sim::executor::process_table::{NodeExit, NodePanic, PanicOrigin};
use schism_sim::sim::SimOutput;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time after an injected disk error within which a panic is the process's reaction to that error.
///
/// Stopping is the only safe reaction to a failed sync, because the kernel may have discarded the data (Rebello et al.,
/// "Can Applications Recover from fsync Failures?", USENIX ATC 2020). PostgreSQL does the same.
const FAIL_STOP_WINDOW: Duration = Duration::from_millis(100);

/// Converts the first of the nodes' `panics` into a violation that also lists the locations of the others. Panics that
/// stop a process on an injected disk error are not violations.
pub(crate) fn check_panics(output: &SimOutput, panics: &[NodePanic]) -> Option<Violation> {
    let is_fail_stop = |panic: &NodePanic| {
        let from = panic.time - FAIL_STOP_WINDOW;
        let is_deliberate = panic.origin != PanicOrigin::CrashedProgram;
        is_deliberate && follows_disk_error(output, panic.host, from, panic.time)
    };
    let panics: Vec<&NodePanic> = panics.iter().filter(|panic| !is_fail_stop(panic)).collect();
    let first = *panics.first()?;

    // The latest start before the panic is that of its process. Any earlier one makes it a restart.
    let mut starts_latest_first = start_times(output, first.host).filter(|start| *start <= first.time);
    let process_start = starts_latest_first.next().unwrap_or(ScenarioTime::ZERO);
    let is_restart = starts_latest_first.next().is_some();

    let finding = ProcessPanic {
        first: first.clone(),
        total: panics.len(),
        other_locations: other_locations(first, &panics),
        prevents_restart: is_restart && process_start == first.time,
        follows_disk_error: follows_disk_error(output, first.host, process_start, first.time),
    };
    Some(node_violation(CheckName::Panic, first.host, first.time, finding))
}

/// Returns the source locations of `panics`, without that of `first`.
fn other_locations(first: &NodePanic, panics: &[&NodePanic]) -> BTreeSet<String> {
    let locations = panics.iter().filter_map(|panic| match (&panic.origin, &first.origin) {
        (PanicOrigin::Source(location), PanicOrigin::Source(shown)) if shown == location => None,
        (PanicOrigin::Source(location), _) => Some(location.clone()),
        _ => None,
    });
    let mut distinct = BTreeSet::new();
    distinct.extend(locations);
    distinct
}

/// Returns a violation of `check` by a single node.
pub(super) fn node_violation(check: CheckName, node: HostId, time: ScenarioTime, finding: impl Finding) -> Violation {
    let certificate = Certificate {
        finding: finding.into(),
        nodes: vec![node],
        at: Some(time),
        ..Certificate::default()
    };
    Violation { check, certificate }
}

/// Returns a violation for the first exit that nothing explains.
pub(crate) fn check_exits(causes: &ExitCauses<'_>) -> Option<Violation> {
    let exits: Vec<&NodeExit> = causes
        .output
        .exits
        .iter()
        .filter(|exit| !causes.is_explained(exit))
        .collect();
    let first = *exits.first()?;

    let finding = UnexplainedExit {
        first: first.clone(),
        total: exits.len(),
    };
    Some(node_violation(CheckName::Panic, first.host, first.time, finding))
}

/// Counts the processes that a panic or an exit ended, at most `tick` later.
pub(super) fn count_own_stops(output: &SimOutput, tick: Duration) -> u64 {
    let exits = output.exits.iter().map(|exit| (exit.host, exit.time));
    let panics = output.panics.iter().map(|panic| (panic.host, panic.time));
    let stops: Vec<(HostId, ScenarioTime)> = exits.chain(panics).collect();
    let follows_stop = |crash: &Event| {
        stops
            .iter()
            .any(|&(host, time)| host == crash.host && (time..=time + tick).contains(&crash.time))
    };

    let events = output.trace.events.iter();
    events
        .filter(|event| event.kind == EventKind::Crash && follows_stop(event))
        .count() as u64
}

/// Returns a liveness violation for the first node that, at the end of the run, repeatedly exits while it starts.
///
/// A fault may justify an exit. If the system `is_live` otherwise, the last attempt must have been free of faults.
pub(super) fn check_starts(output: &SimOutput, is_live: bool, excused: HostSet) -> Option<Violation> {
    let nodes: HostSet = output
        .exits
        .iter()
        .map(|exit| exit.host)
        .filter(|node| !excused.contains(*node))
        .collect();

    for node in nodes.iter() {
        let failures_latest_first = final_failed_starts(output, node);
        let [last, _previous, ..] = failures_latest_first.as_slice() else {
            continue;
        };

        let may_have_recovered = last.is_outlasted(output);
        let is_excused_by_fault = is_live && last.overlaps_fault(output);
        if may_have_recovered || is_excused_by_fault {
            continue;
        }

        let finding = FailedStart {
            last: last.exit.clone(),
            attempts: failures_latest_first.len(),
        };
        return Some(node_violation(CheckName::Liveness, node, last.exit.time, finding));
    }
    None
}

/// A process that exited within [`STARTUP_WINDOW`].
struct StartFailure<'a> {
    start: ScenarioTime,
    exit: &'a NodeExit,
    /// The start of the next process of the node, if there is one.
    next_start: Option<ScenarioTime>,
}

impl StartFailure<'_> {
    /// Returns `true` if the run went on for longer after the next start than this process had lasted.
    fn is_outlasted(&self, output: &SimOutput) -> bool {
        let lifetime = self.exit.time - self.start;
        self.next_start.is_some_and(|since| output.ended - since > lifetime)
    }

    fn overlaps_fault(&self, output: &SimOutput) -> bool {
        let spans = fault_spans(&output.trace);
        spans
            .values()
            .any(|span| span.from <= self.exit.time && self.start < span.until)
    }
}

/// Returns the last starts of `node` that have failed in a row, latest first.
fn final_failed_starts(output: &SimOutput, node: HostId) -> Vec<StartFailure<'_>> {
    let failure_of = |start: ScenarioTime, next_start: Option<ScenarioTime>| {
        let startup = start..start + STARTUP_WINDOW;
        let mut exits = output.exits.iter();
        let exit = exits.find(|exit| exit.host == node && startup.contains(&exit.time))?;
        Some(StartFailure {
            start,
            exit,
            next_start,
        })
    };
    let starts_latest_first: Vec<ScenarioTime> = start_times(output, node).collect();

    // The last start need not have failed, because the run may have ended first.
    let last_failure = starts_latest_first.first().and_then(|start| failure_of(*start, None));
    let earlier_failures = starts_latest_first.windows(2).map_while(|pair| {
        let next_start = pair[0];
        let start = pair[1];
        failure_of(start, Some(next_start))
    });
    last_failure.into_iter().chain(earlier_failures).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_sim::executor::process_table::ExitReason;

    #[test]
    fn expected_exits_are_suggested_only_for_an_exit_code() {
        for exit_code in [None, Some(3)] {
            let reason = ExitReason {
                summary: "it ended".to_owned(),
                output: None,
                exit_code,
            };
            let first = NodeExit {
                host: HostId(1),
                time: ScenarioTime::ZERO,
                reason,
                is_intended: false,
                storage_failure: None,
            };

            let text = UnexplainedExit { first, total: 1 }.to_string();
            assert_eq!(text.contains("`expected_exits`"), exit_code.is_some(), "{text}");
        }
    }

    #[test]
    fn symptom_of_an_exit_is_its_last_line_of_output_without_numbers() {
        let symptom = |line: &str| {
            let reason = ExitReason {
                summary: "it ended".to_owned(),
                output: Some(format!("starting\n{line}")),
                exit_code: Some(1),
            };
            let first = NodeExit {
                host: HostId(1),
                time: ScenarioTime::ZERO,
                reason,
                is_intended: false,
                storage_failure: None,
            };
            let finding = UnexplainedExit { first, total: 1 };
            node_violation(CheckName::Panic, HostId(1), ScenarioTime::ZERO, finding).symptom()
        };

        assert_eq!(symptom("12:01 record 7 is invalid"), "panic: record is invalid");
        assert_eq!(symptom("12:09 record 31 is invalid"), "panic: record is invalid");
        assert_eq!(symptom("12:01 file 7 is missing"), "panic: file is missing");
    }
}
