//! Makes a run inconclusive if an overloaded machine can explain its failure.
//!
//! Scheduling delay can cause a violation only of a check that involves time: liveness, availability and lease
//! exclusivity. The other checks must hold under any delay, so their violations always stand.

use super::scheduling_delay::SchedulingDelay;
use schism::check::{CheckName, Violation, format_seconds};
use schism::run::{CompletedRun, InconclusiveReason, UnmetRequirement};
use schism_core::compare::unmet_expectations;
use std::ops::Range;

/// The machine was overloaded in a period if the scheduling delay was at least this percentage of it.
const OVERLOAD_PERCENT: u64 = 25;

/// Replaces the violations and unmet expectations that `delay` can explain with reasons why the run is inconclusive.
/// `lease_ms` is the duration of a lease or lock session.
pub(crate) fn excuse_delayed_results(run: &mut CompletedRun, delay: &SchedulingDelay, lease_ms: u64) {
    let (recovery_ns, lease_ns) = (run.plan.load.recovery_ms * 1_000_000, lease_ms * 1_000_000);
    let mut messages = Vec::new();
    run.outcome.violations.retain(|violation| {
        let overload = explain_violation(violation, delay, recovery_ns, lease_ns);
        let result = format!("{} failed ({})", violation.check.name(), violation.certificate);
        messages.extend(
            overload
                .as_ref()
                .map(|overload| (violation.check, format!("{overload}, which may be why {result}"))),
        );
        overload.is_none()
    });
    if run.outcome.violations.is_empty()
        && messages.is_empty()
        && let Some(unmet) = unmet_expectations(&run.spec.settings, &run.outcome).first()
        && let Some(overload) = describe_overload(delay, &(0..u64::MAX), u64::MAX)
    {
        messages.push((
            CheckName::FaultCoverage,
            format!("{overload}, which may be why {unmet}"),
        ));
    }
    for (check, message) in messages {
        run.add_inconclusive_reason(InconclusiveReason::new(UnmetRequirement::Evidence(check), message));
        run.outcome.overloaded = true;
    }
}

/// Describes the overload that may have caused `violation`, if any.
fn explain_violation(
    violation: &Violation,
    delay: &SchedulingDelay,
    recovery_ns: u64,
    lease_ns: u64,
) -> Option<String> {
    let (since_ns, at_ns) = (violation.certificate.since_ns, violation.certificate.at_ns?);
    match violation.check {
        // Any delay while the lease is valid can extend it by as much.
        CheckName::LeaseExclusivity => {
            let period_ns = since_ns.unwrap_or(at_ns).saturating_sub(lease_ns)..at_ns;
            describe_overload(
                delay,
                &period_ns,
                since_ns.map_or(u64::MAX, |since_ns| at_ns - since_ns),
            )
        }
        check if check.is_safety() => None,
        _ => describe_overload(
            delay,
            &(since_ns.unwrap_or(at_ns.saturating_sub(recovery_ns))..at_ns),
            u64::MAX,
        ),
    }
}

/// Describes the delay in a period if it reaches either [`OVERLOAD_PERCENT`] or `limit_ns`.
fn describe_overload(delay: &SchedulingDelay, period_ns: &Range<u64>, limit_ns: u64) -> Option<String> {
    let (delay_ns, length_ns) = delay.during(period_ns);
    (delay_ns > 0 && delay_ns >= limit_ns.min(length_ns / 100 * OVERLOAD_PERCENT)).then(|| {
        let [delay, length] = [delay_ns, length_ns].map(format_seconds);
        format!("the machine was overloaded: processes waited for a CPU for {delay} of {length}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::check::Certificate;
    use schism::run::{LivenessResult, RunOptions, Verdict, run};
    use schism::scenario::Scenario;
    use schism_kv::RAFT;

    const SECOND: u64 = 1_000_000_000;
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
    fn delay(seconds: Range<u64>, percent: u64) -> SchedulingDelay {
        let sample = |s| {
            (
                s * SECOND..(s + 1) * SECOND,
                u64::from(seconds.contains(&s)) * percent * SECOND / 100,
            )
        };
        SchedulingDelay {
            samples: (0..30).map(sample).collect(),
        }
    }

    #[test]
    fn only_concurrent_overload_excuses_only_timing_violations() {
        let passing = passing_run();
        let cases = [
            (CheckName::Liveness, None, delay(20..30, 30), Verdict::Inconclusive),
            (CheckName::Liveness, None, delay(20..30, 20), Verdict::Violation),
            (CheckName::Liveness, None, delay(0..20, 100), Verdict::Violation),
            (CheckName::CatchUp, None, delay(20..23, 100), Verdict::Inconclusive),
            (
                CheckName::ConnectedMajority,
                Some(10_000),
                delay(10..15, 100),
                Verdict::Inconclusive,
            ),
            (
                CheckName::LeaseExclusivity,
                Some(29_900),
                delay(26..27, 10),
                Verdict::Inconclusive,
            ),
            (
                CheckName::LeaseExclusivity,
                Some(25_000),
                delay(0..30, 10),
                Verdict::Violation,
            ),
            (CheckName::Linearizability, None, delay(0..30, 100), Verdict::Violation),
            (CheckName::LostWrite, None, delay(0..30, 100), Verdict::Violation),
        ];
        for (check, since_ms, delay, verdict) in cases {
            let mut run = passing.clone();
            let (since_ns, at_ns) = (since_ms.map(|ms: u64| ms * 1_000_000), Some(30 * SECOND));
            let certificate = Certificate {
                since_ns,
                at_ns,
                ..Certificate::default()
            };
            (run.outcome.verdict, run.outcome.violations) =
                (Verdict::Violation, vec![Violation { check, certificate }]);
            excuse_delayed_results(&mut run, &delay, 4000);
            assert_eq!(run.outcome.verdict, verdict, "{check:?} with {delay:?}");
        }
    }

    #[test]
    fn overload_excuses_an_unmet_expectation_and_keeps_a_pass() {
        let mut run = passing_run();
        excuse_delayed_results(&mut run, &delay(0..30, 100), 4000);
        assert_eq!(run.outcome.verdict, Verdict::Pass);
        run.outcome.liveness = LivenessResult::Failed;
        for (percent, unmet, verdict) in [(10, 1, Verdict::Pass), (100, 0, Verdict::Inconclusive)] {
            excuse_delayed_results(&mut run, &delay(0..30, percent), 4000);
            assert_eq!(
                (
                    unmet_expectations(&run.spec.settings, &run.outcome).len(),
                    run.outcome.verdict
                ),
                (unmet, verdict)
            );
        }
    }
}
