//! Checks of processes that ended without a fault crashing them: panics, exits, and nodes that cannot start.

use super::exit_causes::ExitCauses;
use super::findings::{FailedStart, ProcessPanic, UnexplainedExit};
use crate::check::{Certificate, CheckName, Finding, Violation};
use crate::error::{ErrorClass, RunError};
use crate::executor::process_table::{NodeExit, NodePanic, PanicOrigin, RefusedCall};
use crate::fault::effect::TargetResolver;
use crate::fault::kinds::FaultKind;
use crate::history::History;
use crate::metrics::fault_spans::fault_spans;
use crate::sim::{SimOutput, SimulationSpec};
use crate::trace::{Event, EventKind, HostId, HostSet};
use std::collections::BTreeSet;

/// The time after an injected disk error within which a panic is the process's reaction to that error.
///
/// Stopping is the only safe reaction to a failed sync, because the kernel may have discarded the data (Rebello et al.,
/// "Can Applications Recover from fsync Failures?", USENIX ATC 2020). PostgreSQL does the same.
const FAIL_STOP_WINDOW_NS: u64 = 100_000_000;
/// The time after its start within which a process that ends has failed to start.
pub(super) const STARTUP_WINDOW_NS: u64 = 1_000_000_000;

/// Returns the times at which the processes of `node` started, latest first.
pub(super) fn start_times(output: &SimOutput, node: HostId) -> impl Iterator<Item = u64> {
    let events = output.trace.events.iter().rev();
    events
        .filter(move |event| event.host == node && event.kind == EventKind::Start)
        .map(|event| event.t_ns)
}

/// Returns whether the disk of `node` returned an injected error between `from_ns` and the end of its process at `end_ns`.
pub(super) fn follows_disk_error(output: &SimOutput, node: HostId, from_ns: u64, end_ns: u64) -> bool {
    // The errors of a data directory are recorded after the step in which they occur, which precedes any restart.
    let restart_ns = start_times(output, node)
        .take_while(|start_ns| *start_ns > end_ns)
        .last();
    let until_ns = restart_ns.unwrap_or(u64::MAX);
    output
        .disk_failures
        .iter()
        .any(|(t_ns, host)| *host == node && (from_ns..until_ns).contains(t_ns))
}

/// Converts the first of the nodes' `panics` into a violation that also lists the locations of the others. Panics that
/// stop a process on an injected disk error are not violations.
pub(crate) fn check_panics(output: &SimOutput, panics: &[NodePanic]) -> Option<Violation> {
    let is_fail_stop = |panic: &NodePanic| {
        let from_ns = panic.t_ns.saturating_sub(FAIL_STOP_WINDOW_NS);
        follows_disk_error(output, panic.host, from_ns, panic.t_ns)
    };
    let panics: Vec<&NodePanic> = panics.iter().filter(|panic| !is_fail_stop(panic)).collect();
    let first = *panics.first()?;

    let mut starts_latest_first = start_times(output, first.host).filter(|start_ns| *start_ns <= first.t_ns);
    let start_ns = starts_latest_first.next().unwrap_or(0);
    let is_restart = starts_latest_first.next().is_some();

    let finding = ProcessPanic {
        first: first.clone(),
        total: panics.len(),
        other_locations: other_locations(first, &panics),
        prevents_restart: is_restart && start_ns == first.t_ns,
        follows_disk_error: follows_disk_error(output, first.host, start_ns, first.t_ns),
    };
    Some(node_violation(CheckName::Panic, first.host, first.t_ns, finding))
}

/// Returns the source locations of `panics`, without that of `first`.
fn other_locations(first: &NodePanic, panics: &[&NodePanic]) -> BTreeSet<String> {
    let locations = panics.iter().filter_map(|panic| match (&panic.origin, &first.origin) {
        (PanicOrigin::Source(location), PanicOrigin::Source(shown)) if shown == location => None,
        (PanicOrigin::Source(location), _) => Some(location.clone()),
        _ => None,
    });
    locations.collect()
}

/// Returns a violation of `check` by a single node.
pub(super) fn node_violation(check: CheckName, node: HostId, t_ns: u64, finding: impl Finding) -> Violation {
    let certificate = Certificate {
        finding: finding.into(),
        nodes: vec![node],
        at_ns: Some(t_ns),
        ..Certificate::default()
    };
    Violation { check, certificate }
}

/// Returns the nodes of the fault that `event` starts, if `is_selected` holds for it.
pub(super) fn targets(spec: &SimulationSpec, event: &Event, is_selected: impl Fn(&FaultKind) -> bool) -> HostSet {
    let EventKind::FaultStart { fault, resolved } = event.kind else {
        return HostSet::EMPTY;
    };
    let kind = &spec.schedule.faults[fault as usize].kind;
    if !is_selected(kind) {
        return HostSet::EMPTY;
    }

    let resolver = TargetResolver {
        topology: &spec.topology,
        role_holders: resolved.into(),
    };
    kind.effect(&resolver).nodes()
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
    Some(node_violation(CheckName::Panic, first.host, first.t_ns, finding))
}

/// Counts the processes that a panic or an exit ended, at most `tick_ns` later.
pub(super) fn count_own_stops(output: &SimOutput, tick_ns: u64) -> u64 {
    let exits = output.exits.iter().map(|exit| (exit.host, exit.t_ns));
    let panics = output.panics.iter().map(|panic| (panic.host, panic.t_ns));
    let stops: Vec<(HostId, u64)> = exits.chain(panics).collect();
    let follows_stop = |crash: &Event| {
        stops
            .iter()
            .any(|(host, t_ns)| *host == crash.host && (*t_ns..=t_ns + tick_ns).contains(&crash.t_ns))
    };

    let events = output.trace.events.iter();
    events
        .filter(|event| event.kind == EventKind::Crash && follows_stop(event))
        .count() as u64
}

/// Returns the refused system calls that a node may depend on: no process acknowledged a request after it had made
/// such a call.
pub(crate) fn suspect_calls(output: &SimOutput, history: &History) -> Vec<RefusedCall> {
    let calls = &output.limits.refused_calls;
    let tolerated: BTreeSet<&str> = calls
        .iter()
        .filter(|call| call.has_fallback || has_served_after(call, output, history))
        .map(|call| call.name.as_str())
        .collect();

    calls
        .iter()
        .filter(|call| call.host.index() <= output.trace.nodes && !tolerated.contains(call.name.as_str()))
        .cloned()
        .collect()
}

/// Returns `true` if the process that made `call` went on to acknowledge a request.
fn has_served_after(call: &RefusedCall, output: &SimOutput, history: &History) -> bool {
    let mut crashes = output
        .trace
        .events
        .iter()
        .filter(|event| event.host == call.host && event.kind == EventKind::Crash);
    let until_ns = crashes
        .find(|crash| crash.t_ns >= call.t_ns)
        .map_or(u64::MAX, |crash| crash.t_ns);

    history.operations.iter().any(|operation| {
        operation.acknowledger().is_some_and(|by| by.node == call.host)
            && (call.t_ns..until_ns).contains(&operation.start_ns)
    })
}

/// Returns an error if `suspect_calls` may have caused all `violations`. They cannot excuse a wrong response.
pub(crate) fn check_blame(violations: &[Violation], suspect_calls: &[RefusedCall]) -> Result<(), RunError> {
    let Some(first) = violations.first() else { return Ok(()) };

    let may_be_caused = |Violation { check, certificate }: &Violation| {
        let is_concerned = |call: &RefusedCall| certificate.nodes.is_empty() || certificate.nodes.contains(&call.host);
        (*check == CheckName::Panic || !check.is_safety()) && suspect_calls.iter().any(is_concerned)
    };
    if !violations.iter().all(may_be_caused) {
        return Ok(());
    }

    let names: BTreeSet<&str> = suspect_calls.iter().map(|call| call.name.as_str()).collect();
    let names: Vec<&str> = names.into_iter().collect();
    let message = format!(
        "the simulator refused system calls that it does not implement ({}), which may be why {}",
        names.join(", "),
        first.certificate
    );
    Err(RunError::new(ErrorClass::SimulatorLimit, message))
}

/// Returns a liveness violation for the first node that, at the end of the run, repeatedly exits while it starts.
///
/// A fault may justify an exit. If the system `is_live` otherwise, the last attempt must have been free of faults.
pub(super) fn check_starts(output: &SimOutput, is_live: bool, excused: HostSet) -> Option<Violation> {
    let nodes: BTreeSet<HostId> = output
        .exits
        .iter()
        .map(|exit| exit.host)
        .filter(|node| !excused.contains(*node))
        .collect();

    for node in nodes {
        let failures = final_failed_starts(output, node);
        if failures.len() < 2 {
            continue;
        }

        let last = &failures[0];
        if last.is_outlasted(output) || (is_live && last.overlaps_fault(output)) {
            continue;
        }

        let finding = FailedStart {
            last: last.exit.clone(),
            attempts: failures.len(),
        };
        return Some(node_violation(CheckName::Liveness, node, last.exit.t_ns, finding));
    }
    None
}

/// A process that exited within [`STARTUP_WINDOW_NS`].
struct StartFailure<'a> {
    start_ns: u64,
    exit: &'a NodeExit,
    /// The start of the next process of the node, if there is one.
    next_start_ns: Option<u64>,
}

impl StartFailure<'_> {
    /// Returns `true` if the run went on for longer after the next start than this process had lasted.
    fn is_outlasted(&self, output: &SimOutput) -> bool {
        let lifetime_ns = self.exit.t_ns - self.start_ns;
        self.next_start_ns
            .is_some_and(|since_ns| output.ended_ns - since_ns > lifetime_ns)
    }

    fn overlaps_fault(&self, output: &SimOutput) -> bool {
        let spans = fault_spans(&output.trace);
        spans
            .values()
            .any(|span| span.from_ns <= self.exit.t_ns && self.start_ns < span.until_ns)
    }
}

/// Returns the last starts of `node` that have failed in a row, latest first.
fn final_failed_starts(output: &SimOutput, node: HostId) -> Vec<StartFailure<'_>> {
    let mut failures = Vec::new();
    let mut next_start_ns = None;

    for start_ns in start_times(output, node) {
        let startup = start_ns..start_ns + STARTUP_WINDOW_NS;
        let mut exits = output.exits.iter();
        match exits.find(|exit| exit.host == node && startup.contains(&exit.t_ns)) {
            Some(exit) => failures.push(StartFailure {
                start_ns,
                exit,
                next_start_ns,
            }),
            // The run may have ended before the very last process could fail.
            None if next_start_ns.is_none() => {}
            None => break,
        }
        next_start_ns = Some(start_ns);
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::process_table::ExitReason;

    #[test]
    fn symptom_of_an_exit_is_its_last_line_of_output_without_numbers() {
        let symptom = |line: &str| {
            let reason = ExitReason {
                summary: "it ended".to_owned(),
                output: Some(format!("starting\n{line}")),
            };
            let first = NodeExit {
                host: HostId(1),
                t_ns: 0,
                reason,
                is_intended: false,
            };
            node_violation(CheckName::Panic, HostId(1), 0, UnexplainedExit { first, total: 1 }).symptom()
        };

        assert_eq!(symptom("12:01 record 7 is invalid"), "panic: record is invalid");
        assert_eq!(symptom("12:09 record 31 is invalid"), "panic: record is invalid");
        assert_eq!(symptom("12:01 file 7 is missing"), "panic: file is missing");
    }
}
