//! Decides whether a run has failed before it is over. Restarting a broken system, and waiting for it to recover, would
//! otherwise take most of the time of a search.

use crate::clients::{EndCondition, InterimReport};
use crate::plan::{RECOVERY_ELECTION_TIMEOUTS, RunPlan};
use crate::systems::run_target::RunTarget;
use crate::verdict::exit_causes::ExitCauses;
use crate::verdict::process_failures;
use schism_checks::history::History;
use schism_checks::{OperationNames, lost_write};
use schism_sim::sim::{SimOutput, SimProgress, SimulationSpec};
use schism_trace::time::ScenarioTime;

/// The share of the recovery deadline after which the final reads of a failed run are abandoned, as a divisor.
const RECOVERY_DIVISOR: u32 = 4;

/// Returns the condition that a process, an assertion or a response has failed, or that the workload has refuted the
/// history. The checks of the trace run only at the end.
pub(crate) fn has_failed(plan: &RunPlan, target: &RunTarget) -> EndCondition {
    let spec = plan.spec.clone();
    let cluster = target.cluster.clone();
    let quiet_from = spec.quiet_period_start();

    Box::new(move |progress, history, clients| {
        if cluster.invalid_response().is_some() {
            return true;
        }
        // After the faults, an assertion on the final state may still come to hold.
        if progress.now < quiet_from && cluster.failed_assertion().is_some() {
            return true;
        }
        if has_failed_process(progress, &spec, history, &clients) {
            return true;
        }

        let is_history_invalid = cluster.workload().is_refuted(history);
        is_history_invalid && !needs_more_reads(progress, history, &clients, quiet_from)
    })
}

/// Returns whether a failed run should go on, because further reads may show that a write is lost.
fn needs_more_reads(
    progress: &SimProgress<'_>,
    history: &History,
    clients: &InterimReport,
    quiet_from: ScenarioTime,
) -> bool {
    let now = progress.now;
    let abandon_reads_at = quiet_from + clients.recovery / RECOVERY_DIVISOR;
    if now >= abandon_reads_at {
        return false;
    }

    // A read that missed a write within the last election timeout is too recent to be classified.
    let election_timeout = clients.recovery / RECOVERY_ELECTION_TIMEOUTS;
    may_have_lost_write(progress, history, now - election_timeout)
}

/// Returns `true` if an assertion has failed so far, or the checks of panics and exits find a violation.
fn has_failed_process(
    progress: &SimProgress<'_>,
    spec: &SimulationSpec,
    history: &History,
    clients: &InterimReport,
) -> bool {
    let output = progress.process_output();
    if output.assertions.failure.is_some() {
        return true;
    }
    if output.panics.is_empty() && output.exits.is_empty() {
        return false;
    }

    // The checks expect a finished run, so give them the schedule and the trace up to now.
    let spec = SimulationSpec {
        schedule: output.schedule.clone(),
        ..spec.clone()
    };
    let output = SimOutput {
        trace: progress.trace(),
        ..output
    };
    let causes = ExitCauses {
        output: &output,
        spec: &spec,
        history,
        absences: &clients.absences,
        recovery: clients.recovery,
    };

    process_failures::check_panics(&output, &output.panics).is_some()
        || process_failures::check_exits(&causes).is_some()
}

/// Returns `true` if only later reads can tell whether a write is lost. A write that has been missing since `settled_at`
/// counts only if the run has proved its loss so far, or still can.
fn may_have_lost_write(progress: &SimProgress<'_>, history: &History, settled_at: ScenarioTime) -> bool {
    let candidates = lost_write::check(history, OperationNames::PutGet);
    let Some(first_miss) = candidates.iter().filter_map(|missing| missing.certificate.at).min() else {
        return false;
    };
    if first_miss > settled_at {
        return true;
    }

    let evidence = lost_write::LossEvidence::new(history, &progress.trace());
    let has_split_brain = false;
    candidates.iter().any(|missing| {
        let is_settled = missing.certificate.at.is_some_and(|at| at <= settled_at);
        evidence.proves_loss(missing, has_split_brain) || is_settled && !evidence.is_overwritten(missing)
    })
}
