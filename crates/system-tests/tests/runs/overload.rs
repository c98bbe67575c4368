//! Tests which failures on the wall clock an overloaded machine excuses.

use schism_checks::{Certificate, CheckName, Verdict, Violation};
use schism_kv::RAFT;
use schism_report::compare::unmet_expectations;
use schism_run::{CompletedRun, LivenessResult, RunOptions, run};
use schism_scenario::Scenario;
use schism_trace::time::ScenarioTime;
use schism_wall_clock::{DelaySample, SchedulingDelay, excuse_delayed_results};
use std::ops::Range;
use std::time::Duration;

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

/// Returns the verdict of a run under `delay` whose only violation lasts from `since` until 30 s.
fn verdict(check: CheckName, since: Option<ScenarioTime>, delay: &SchedulingDelay) -> Verdict {
    let certificate = Certificate {
        since,
        at: Some(ScenarioTime::from_secs(30)),
        ..Certificate::default()
    };
    let mut run = passing_run();
    run.outcome.verdict = Verdict::Violation;
    run.outcome.violations = vec![Violation { check, certificate }];

    excuse_delayed_results(&mut run, delay, LEASE);
    run.outcome.verdict
}

#[test]
fn only_concurrent_overload_excuses_a_timing_violation() {
    // Without a start, the period is the recovery time, from 20 s to 30 s.
    let overload = delay(20..30, 30);
    let light_load = delay(20..30, 20);
    let earlier_overload = delay(0..20, 100);
    let short_stall = delay(20..23, 100);
    assert_eq!(verdict(CheckName::Liveness, None, &overload), Verdict::Inconclusive);
    assert_eq!(verdict(CheckName::Liveness, None, &light_load), Verdict::Violation);
    assert_eq!(
        verdict(CheckName::Liveness, None, &earlier_overload),
        Verdict::Violation
    );
    assert_eq!(verdict(CheckName::CatchUp, None, &short_stall), Verdict::Inconclusive);
}

#[test]
fn overload_counts_from_the_start_of_a_violation() {
    let since = Some(ScenarioTime::from_secs(10));
    let stall_at_start = delay(10..15, 100);
    assert_eq!(
        verdict(CheckName::ConnectedMajority, since, &stall_at_start),
        Verdict::Inconclusive
    );
}

#[test]
fn delay_excuses_an_overlap_of_leases_that_is_no_longer() {
    let check = CheckName::LeaseExclusivity;

    // The overlap and the delay both last 100 ms.
    let since = Some(ScenarioTime::from_millis(29_900));
    assert_eq!(verdict(check, since, &delay(26..27, 10)), Verdict::Inconclusive);

    // The overlap lasts 5 s, and the delay only 3 s in the whole run.
    let since = Some(ScenarioTime::from_secs(25));
    assert_eq!(verdict(check, since, &delay(0..30, 10)), Verdict::Violation);
}

#[test]
fn overload_never_excuses_other_safety_violations() {
    let constant_stall = delay(0..30, 100);
    for check in [CheckName::Linearizability, CheckName::LostWrite] {
        assert_eq!(verdict(check, None, &constant_stall), Verdict::Violation, "{check:?}");
    }
}

#[test]
fn overload_excuses_an_unmet_expectation_and_keeps_a_pass() {
    let mut run = passing_run();
    excuse_delayed_results(&mut run, &delay(0..30, 100), LEASE);
    assert_eq!(run.outcome.verdict, Verdict::Pass);

    run.spec.settings.expect.insert("raft".into(), Default::default());
    run.outcome.liveness = LivenessResult::Failed;
    excuse_delayed_results(&mut run, &delay(0..30, 10), LEASE);
    assert_eq!(unmet_expectations(&run.spec.settings, &run.outcome).len(), 1);
    assert_eq!(run.outcome.verdict, Verdict::Pass);

    excuse_delayed_results(&mut run, &delay(0..30, 100), LEASE);
    assert_eq!(unmet_expectations(&run.spec.settings, &run.outcome).len(), 0);
    assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
}
