//! Makes a run inconclusive if an overloaded machine can explain its failure.
//!
//! Scheduling delay can cause a violation only of a check that involves time: liveness, availability and lease
//! exclusivity. The other checks must hold under any delay, so their violations always stand.

use super::scheduling_delay::{SchedulingDelay, TotalDelay, WHOLE_RUN};
use schism_checks::{CheckName, Violation, format_seconds};
use schism_report::compare::unmet_expectations;
use schism_run::{CompletedRun, InconclusiveReason, UnmetRequirement};
use schism_trace::time::ScenarioTime;
use std::ops::Range;
use std::time::Duration;

/// The machine was overloaded in a period if the scheduling delay was at least this percentage of it.
const OVERLOAD_PERCENT: u32 = 25;

/// Replaces the violations and unmet expectations that `delay` can explain with reasons why the run is inconclusive.
/// `lease` is the duration of a lease or lock session.
pub fn excuse_delayed_results(run: &mut CompletedRun, delay: &SchedulingDelay, lease: Duration) {
    let reasons = if run.outcome.violations.is_empty() {
        excuse_unmet_expectation(run, delay).into_iter().collect()
    } else {
        take_excused_violations(run, delay, lease)
    };

    for reason in reasons {
        run.add_inconclusive_reason(reason);
        run.outcome.overloaded = true;
    }
}

/// Removes the violations that `delay` can explain, and returns the explanation of each.
fn take_excused_violations(
    run: &mut CompletedRun,
    delay: &SchedulingDelay,
    lease: Duration,
) -> Vec<InconclusiveReason> {
    let recovery = run.plan.load.recovery;
    let violations = std::mem::take(&mut run.outcome.violations);

    let mut reasons = Vec::new();
    for violation in violations {
        let Some(overload) = explain_violation(&violation, delay, recovery, lease) else {
            // The violation stands.
            run.outcome.violations.push(violation);
            continue;
        };

        let Violation { check, certificate } = violation;
        let message = format!("{overload}, which may be why {} failed ({certificate})", check.name());
        reasons.push(InconclusiveReason::new(UnmetRequirement::Evidence(check), message));
    }
    reasons
}

/// Explains the first unmet expectation, if there is one and the machine was overloaded.
fn excuse_unmet_expectation(run: &CompletedRun, delay: &SchedulingDelay) -> Option<InconclusiveReason> {
    let unmet = unmet_expectations(&run.spec.settings, &run.outcome)
        .into_iter()
        .next()?;
    let overload = describe_overload(delay, &WHOLE_RUN, None)?;

    let requirement = UnmetRequirement::Evidence(CheckName::FaultCoverage);
    let message = format!("{overload}, which may be why {unmet}");
    Some(InconclusiveReason::new(requirement, message))
}

/// Describes the overload that may have caused `violation`, if any. A violation lasts from `since`, if that is known,
/// until `at`. `recovery` is the time that the cluster has to recover, and `lease` the duration of a lease.
fn explain_violation(
    violation: &Violation,
    delay: &SchedulingDelay,
    recovery: Duration,
    lease: Duration,
) -> Option<String> {
    let since = violation.certificate.since;
    let at = violation.certificate.at?;

    let period = match (violation.check, since) {
        (CheckName::LeaseExclusivity, Some(since)) => {
            // Any delay while the lease is valid can extend it by as much, so one as long as the overlap is enough.
            let lease_start = since - lease;
            let overlap = at - since;
            return describe_overload(delay, &(lease_start..at), Some(overlap));
        }
        (CheckName::LeaseExclusivity, None) => (at - lease)..at,
        // The other safety checks must hold under any delay.
        (check, _) if check.is_safety() => return None,
        (_, Some(since)) => since..at,
        (_, None) => (at - recovery)..at,
    };
    describe_overload(delay, &period, None)
}

/// Describes the delay in a period if it reaches either [`OVERLOAD_PERCENT`] or `limit`.
fn describe_overload(
    measured: &SchedulingDelay,
    period: &Range<ScenarioTime>,
    limit: Option<Duration>,
) -> Option<String> {
    let TotalDelay { delay, length } = measured.during(period);
    let reaches_percentage = delay >= length / 100 * OVERLOAD_PERCENT;
    let reaches_limit = limit.is_some_and(|limit| delay >= limit);
    let is_overloaded = !delay.is_zero() && (reaches_percentage || reaches_limit);
    if !is_overloaded {
        return None;
    }

    Some(format!(
        "the machine was overloaded: processes waited for a CPU for {} of {}",
        format_seconds(delay),
        format_seconds(length)
    ))
}
