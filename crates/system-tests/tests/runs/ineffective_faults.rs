//! Tests that a run is inconclusive if its faults had no effect.

use schism_checks::Verdict;
use schism_kv::RAFT;
use schism_run::{CompletedRun, RunOptions, RunOutcome, execute, run};
use schism_scenario::Scenario;

fn outcome(faults: &str) -> RunOutcome {
    run_with(faults).outcome
}

fn run_with(faults: &str) -> CompletedRun {
    let text = format!(
        "version = 1\nname = \"struck\"\ntitle = \"Struck\"\nsites = [{{ name = \"a\", nodes = 3, clients = 3 }}]\n\
         timing = {{ duration_ms = 9000 }}\nworkload = {{ operations = 200 }}\nfaults = [{faults}]"
    );
    let scenario = Scenario::parse("struck", &text).unwrap();
    run(&scenario, RAFT, 1, &RunOptions::default()).expect("the run should complete")
}

/// Returns `true` if the run reports that `fault` never took effect.
fn did_not_fire(fault: &str) -> bool {
    let outcome = outcome(&format!("{{ at_ms = 3000, for_ms = 3000, {fault} }}"));
    outcome
        .inconclusive
        .iter()
        .any(|reason| reason.starts_with("never took effect"))
}

/// Returns the inconclusive reasons when `fault` occurs during `first`, which lasts from 3 s to 6 s.
fn reasons_when_nested(first: &str, fault: &str) -> String {
    let outcome = outcome(&format!(
        "{{ at_ms = 3000, for_ms = 3000, {first} }}, {{ at_ms = 3500, for_ms = 2000, {fault} }}"
    ));
    outcome.inconclusive.join("; ")
}

#[test]
fn deferred_or_probabilistic_fault_may_never_fire() {
    for (fault, unlikely, likely) in [
        (r#"fault = "power_loss", target = "n1", at_operation"#, 100_000, 2),
        (r#"fault = "disk_errors", target = "n1", at_operation"#, 100_000, 2),
        (
            r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm"#,
            1,
            500_000,
        ),
    ] {
        assert!(did_not_fire(&format!("{fault} = {unlikely}")), "{fault} = {unlikely}");
        assert!(!did_not_fire(&format!("{fault} = {likely}")), "{fault} = {likely}");
    }

    assert!(!did_not_fire(r#"fault = "disk_errors", target = "n1""#));
    assert!(!did_not_fire(r#"fault = "messages", jitter_ms = 3"#));
}

#[test]
fn fault_on_a_role_waits_for_a_holder_and_replays_identically() {
    let first = run_with(
        r#"{ at_ms = 3000, for_ms = 900, fault = "crash", target = "@leader" },
           { at_ms = 3100, for_ms = 700, fault = "power_loss", target = "@leader" },
           { at_ms = 3200, for_ms = 100, fault = "clock", target = "@follower", offset_ms = 50 }"#,
    );
    assert_eq!(first.outcome.verdict, Verdict::Pass, "{:?}", first.outcome.inconclusive);

    let power_loss = first.spec.faults.last().unwrap();
    assert_eq!(power_loss.kind.name(), "power_loss");
    assert_eq!(power_loss.for_ms, Some(700));
    assert_eq!(first.outcome.counters.power_losses, 1);

    let replayed = execute(&first.to_recording().spec, RAFT, &RunOptions::default()).unwrap();
    assert_eq!(replayed.outcome.digest, first.outcome.digest);
}

#[test]
fn no_other_fault_stands_in_for_one_on_a_role() {
    let crash = r#"{ at_ms = 8800, for_ms = 100, fault = "crash", target = "@leader" }"#;
    let pause = r#"{ at_ms = 8850, for_ms = 100, fault = "pause", target = "@leader" }"#;
    let reasons = outcome(&format!("{crash}, {pause}")).inconclusive.join("; ");
    assert!(
        reasons.contains("never started, because no node held the role"),
        "{reasons}"
    );

    let isolation = r#"fault = "isolate", target = "@follower""#;
    let reasons = reasons_when_nested(isolation, isolation);
    assert!(reasons.starts_with("had no effect: "), "{reasons}");
}

#[test]
fn redundant_fault_is_reported_as_having_no_effect() {
    // Each fault starts and ends while n3 is crashed.
    let crash = r#"fault = "crash", target = "n3""#;
    let on_crashed_node = [
        crash,
        r#"fault = "pause", target = "n3""#,
        r#"fault = "clock", target = "n3", offset_ms = 500"#,
        r#"fault = "slow_disk", target = "n3", extra_ms = 500"#,
    ];
    for fault in on_crashed_node {
        assert!(
            reasons_when_nested(crash, fault).starts_with("had no effect: "),
            "{fault}"
        );
    }

    // These cut only links of the crashed node, delay no link, and request the existing voters.
    let changing_nothing = [
        r#"fault = "isolate", target = "n3""#,
        r#"fault = "latency", a = ["n1"], b = ["n1"], extra_ms = 900"#,
        r#"fault = "membership", voters = ["n1", "n2", "n3"]"#,
    ];
    for fault in changing_nothing {
        assert!(
            reasons_when_nested(crash, fault).starts_with("had no effect: "),
            "{fault}"
        );
    }
}

/// The second fault of each pair starts and ends during the first.
#[test]
fn nested_fault_with_an_additional_effect_is_not_redundant() {
    let crash = r#"fault = "crash", target = "n3""#;
    let both_effective = [
        (crash, r#"fault = "power_loss", target = "n3""#),
        (crash, r#"fault = "clock", target = "n3", drift_ppm = 100000"#),
        (r#"fault = "pause", target = "n3""#, crash),
        (
            r#"fault = "partition", groups = [["n1"], ["n2"]]"#,
            r#"fault = "isolate", target = "n2""#,
        ),
    ];
    for (first, second) in both_effective {
        assert_eq!(reasons_when_nested(first, second), "", "{second}");
    }
}

#[test]
fn triggered_fault_must_be_exercised_like_a_timed_one() {
    let crash = "{ fault = 'crash', target = 'n3', at_ms = 3000, for_ms = 500 }";
    for trigger in ["", ", when = { event = 'entry_appended' }"] {
        let isolation = format!("{{ fault = 'isolate', target = 'n1', at_ms = 5000, for_ms = 5{trigger} }}");
        let outcome = outcome(&format!("{crash}, {isolation}"));

        assert_eq!(outcome.verdict, Verdict::Inconclusive, "{isolation}");
        assert!(
            outcome.inconclusive[0].starts_with("too short to be detected"),
            "{:?}",
            outcome.inconclusive
        );
    }
}

#[test]
fn of_many_nested_faults_only_the_first_and_the_stronger_one_have_an_effect() {
    let mut faults = Vec::new();
    for index in 0..200 {
        let kind = if index == 100 { "crash" } else { "pause" };
        let at_ms = 3000 + index;
        let for_ms = 3000 - 2 * index;
        faults.push(format!(
            "{{ fault = '{kind}', target = 'n3', at_ms = {at_ms}, for_ms = {for_ms} }}"
        ));
    }
    let reasons = outcome(&faults.join(", ")).inconclusive.join("; ");

    assert!(
        reasons.contains("had no effect: pause of n3, from 3.001 s"),
        "{reasons}"
    );
    assert!(!reasons.contains("from 3.000 s"), "{reasons}");
    assert!(!reasons.contains("crash"), "{reasons}");
}
