//! Relates the violations of a run to the system calls that the simulator has refused or approximated.

use crate::error::{ErrorClass, RunError};
use schism_checks::history::History;
use schism_checks::{CheckName, Violation};
use schism_sim::host::unsupported_calls::{CallRecord, CallTreatment, UnsupportedCall, describe_calls};
use schism_sim::sim::SimOutput;
use schism_trace::EventKind;
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;

/// Returns `true` if an unsupported call can explain `violation`. It can make a node exit or stop serving, but cannot
/// excuse a wrong response.
pub fn may_follow_from_unsupported_call(violation: &Violation) -> bool {
    violation.check == CheckName::Panic || !violation.check.is_safety()
}

fn concerns_host(violation: &Violation, record: &CallRecord) -> bool {
    let nodes = &violation.certificate.nodes;
    nodes.is_empty() || nodes.contains(&record.host)
}

/// Returns `true` if the call of `record` can explain `violation`.
fn may_explain(record: &CallRecord, violation: &Violation) -> bool {
    may_follow_from_unsupported_call(violation) && concerns_host(violation, record)
}

/// Returns the calls that the report of a run with these `violations` lists.
pub(crate) fn reported_calls(output: &SimOutput, violations: &[Violation]) -> BTreeSet<UnsupportedCall> {
    output.limits.distinct_calls(|record| match record.call.treatment {
        CallTreatment::Refused => true,
        CallTreatment::RefusedWithFallback => violations.iter().any(|violation| may_explain(record, violation)),
        CallTreatment::Approximated => violations.iter().any(|violation| concerns_host(violation, record)),
    })
}

/// Returns the refused system calls that a node may depend on: no process acknowledged a request after it had made
/// such a call.
pub(crate) fn suspect_calls(output: &SimOutput, history: &History) -> Vec<CallRecord> {
    let is_refused = |record: &CallRecord| record.call.treatment == CallTreatment::Refused;
    let tolerated = output
        .limits
        .distinct_calls(|record| is_refused(record) && has_served_after(record, output, history));

    let records = output.limits.calls.iter();
    records
        .filter(|record| record.host.index() <= output.trace.nodes)
        .filter(|record| is_refused(record) && !tolerated.contains(&record.call))
        .cloned()
        .collect()
}

/// Returns `true` if the process that made `call` went on to acknowledge a request.
fn has_served_after(call: &CallRecord, output: &SimOutput, history: &History) -> bool {
    let mut crashes = output
        .trace
        .events
        .iter()
        .filter(|event| event.host == call.host && event.kind == EventKind::Crash);
    let until = crashes
        .find(|crash| crash.time >= call.time)
        .map_or(ScenarioTime::NEVER, |crash| crash.time);

    history.operations.iter().any(|operation| {
        operation.acknowledger().is_some_and(|by| by.node == call.host) && (call.time..until).contains(&operation.start)
    })
}

/// Returns an error if the `suspects` may have caused all `violations`.
pub(crate) fn check_blame(violations: &[Violation], suspects: &[CallRecord]) -> Result<(), RunError> {
    let Some(first) = violations.first() else { return Ok(()) };

    let may_be_caused = |violation| suspects.iter().any(|record| may_explain(record, violation));
    if !violations.iter().all(may_be_caused) {
        return Ok(());
    }

    let mut calls = BTreeSet::new();
    calls.extend(suspects.iter().map(|record| &record.call));
    let message = format!(
        "the simulator refused system calls that it does not implement, which may be why {}{}",
        first.certificate,
        describe_calls(calls)
    );
    Err(RunError::new(ErrorClass::SimulatorLimit, message))
}
