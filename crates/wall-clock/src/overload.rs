//! Makes a run inconclusive if an overloaded machine can explain its failure.
//!
//! Scheduling delay can cause a violation only of a check that involves time: liveness, availability and lease
//! exclusivity. The other checks must hold under any delay, so their violations always stand.

use super::scheduling_delay::{SchedulingDelay, TotalDelay, WHOLE_RUN};
use schism::check::{CheckName, Violation, format_seconds};
use schism::run::{CompletedRun, InconclusiveReason, UnmetRequirement};
use schism::trace::time::ScenarioTime;
use schism_core::compare::unmet_expectations;
use std::ops::Range;
use std::time::Duration;

/// The machine was overloaded in a period if the scheduling delay was at least this percentage of it.
const OVERLOAD_PERCENT: u32 = 25;

/// Replaces the violations and unmet expectations that `delay` can explain with reasons why the run is inconclusive.
/// `lease` is the duration of a lease or lock session.
pub(crate) fn excuse_delayed_results(run: &mut CompletedRun, delay: &SchedulingDelay, lease: Duration) {
    let recovery = run.plan.load.recovery;
    let violations = std::mem::take(&mut run.outcome.violations);
    let had_violations = !violations.is_empty();

    let mut reasons = Vec::new();
    for violation in violations {
        let Some(overload) = explain_violation(&violation, delay, recovery, lease) else {
            run.outcome.violations.push(violation);
            continue;
        };

        let Violation { check, certificate } = violation;
        let message = format!("{overload}, which may be why {} failed ({certificate})", check.name());
        reasons.push(InconclusiveReason::new(UnmetRequirement::Evidence(check), message));
    }

    if !had_violations
        && let Some(unmet) = unmet_expectations(&run.spec.settings, &run.outcome).first()
        && let Some(overload) = describe_overload(delay, &WHOLE_RUN, None)
    {
        let requirement = UnmetRequirement::Evidence(CheckName::FaultCoverage);
        let message = format!("{overload}, which may be why {unmet}");
        reasons.push(InconclusiveReason::new(requirement, message));
    }

    for reason in reasons {
        run.add_inconclusive_reason(reason);
        run.outcome.overloaded = true;
    }
}

/// Describes the overload that may have caused `violation`, if any.
fn explain_violation(
    violation: &Violation,
    delay: &SchedulingDelay,
    recovery: Duration,
    lease: Duration,
) -> Option<String> {
    let since = violation.certificate.since;
    let at = violation.certificate.at?;

    match violation.check {
        // Any delay while the lease is valid can extend it by as much.
        CheckName::LeaseExclusivity => {
            let period = (since.unwrap_or(at) - lease)..at;
            let overlap = since.map(|since| at - since);
            describe_overload(delay, &period, overlap)
        }
        check if check.is_safety() => None,
        _ => {
            let from = since.unwrap_or(at - recovery);
            describe_overload(delay, &(from..at), None)
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduling_delay::DelaySample;
    use schism::check::Certificate;
    use schism::run::{LivenessResult, RunOptions, Verdict, run};
    use schism::scenario::Scenario;
    use schism_kv::RAFT;

    const SECOND: Duration = Duration::from_secs(1);
    const LEASE: Duration = Duration::from_secs(4);
    /// The recovery deadline is 10 s.
    const SCENARIO: &str = r#"
version = 1
name = "calm"
title = "No faults"
sites = [{ name = "here", nodes = 1, clients = 1 }]
timing = { duration_ms = 3000, tick_ms = 5, election_max_ms = 1000 }
latency = { local_ms = 5 }
workload = { operations = 20, keys = 1 }
"#;

    fn passing_run() -> CompletedRun {
        let scenario = Scenario::parse("calm.toml", SCENARIO).unwrap();
        let run = run(&scenario, RAFT, 0, &RunOptions::default()).unwrap();
        assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.inconclusive);
        run
    }

    /// Returns 30 samples of one second, with a delay of `percent` in the given seconds and none in the others.
    fn delay(seconds: Range<u64>, percent: u32) -> SchedulingDelay {
        let sample = |s| DelaySample {
            period: ScenarioTime::from_secs(s)..ScenarioTime::from_secs(s + 1),
            delay: if seconds.contains(&s) {
                percent * SECOND / 100
            } else {
                Duration::ZERO
            },
        };
        SchedulingDelay {
            samples: (0..30).map(sample).collect(),
        }
    }

    #[test]
    fn only_concurrent_overload_excuses_only_timing_violations() {
        use CheckName::{CatchUp, ConnectedMajority, LeaseExclusivity, Linearizability, Liveness, LostWrite};

        // Each violation ends after 30 s.
        let passing = passing_run();
        let assert_verdict = |check: CheckName, since_ms: Option<u64>, delay: SchedulingDelay, verdict: Verdict| {
            let certificate = Certificate {
                since: since_ms.map(ScenarioTime::from_millis),
                at: Some(ScenarioTime::from_secs(30)),
                ..Certificate::default()
            };
            let mut run = passing.clone();
            run.outcome.verdict = Verdict::Violation;
            run.outcome.violations = vec![Violation { check, certificate }];

            excuse_delayed_results(&mut run, &delay, LEASE);
            assert_eq!(run.outcome.verdict, verdict, "{check:?} with {delay:?}");
        };

        assert_verdict(Liveness, None, delay(20..30, 30), Verdict::Inconclusive);
        assert_verdict(Liveness, None, delay(20..30, 20), Verdict::Violation);
        assert_verdict(Liveness, None, delay(0..20, 100), Verdict::Violation);
        assert_verdict(CatchUp, None, delay(20..23, 100), Verdict::Inconclusive);
        assert_verdict(
            ConnectedMajority,
            Some(10_000),
            delay(10..15, 100),
            Verdict::Inconclusive,
        );

        assert_verdict(LeaseExclusivity, Some(29_900), delay(26..27, 10), Verdict::Inconclusive);
        assert_verdict(LeaseExclusivity, Some(25_000), delay(0..30, 10), Verdict::Violation);

        assert_verdict(Linearizability, None, delay(0..30, 100), Verdict::Violation);
        assert_verdict(LostWrite, None, delay(0..30, 100), Verdict::Violation);
    }

    #[test]
    fn overload_excuses_an_unmet_expectation_and_keeps_a_pass() {
        let mut run = passing_run();
        excuse_delayed_results(&mut run, &delay(0..30, 100), LEASE);
        assert_eq!(run.outcome.verdict, Verdict::Pass);

        run.outcome.liveness = LivenessResult::Failed;
        excuse_delayed_results(&mut run, &delay(0..30, 10), LEASE);
        assert_eq!(unmet_expectations(&run.spec.settings, &run.outcome).len(), 1);
        assert_eq!(run.outcome.verdict, Verdict::Pass);

        excuse_delayed_results(&mut run, &delay(0..30, 100), LEASE);
        assert_eq!(unmet_expectations(&run.spec.settings, &run.outcome).len(), 0);
        assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
    }
}
