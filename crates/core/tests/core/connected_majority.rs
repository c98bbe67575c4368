//! Tests the check that a connected majority serves requests.

use schism_core::run::{RunOptions, run};
use schism_core::scenario::Scenario;
use schism_kv::RAFT;

/// Heartbeats do not use the disk, so no follower starts an election. The leader reaches only two followers, so
/// every write needs its disk.
#[test]
fn slow_leader_is_reported_despite_unrelated_faults() {
    let violations = |more: &str| {
        let text = format!(
            r#"
version = 1
name = "slow"
title = "Slow"
sites = [{{ name = "east", nodes = 3, clients = 5 }}, {{ name = "west", nodes = 2, clients = 5 }}]
workload = {{ operations = 800, start_ms = 1000, get = 0 }}
timing = {{ duration_ms = 22000, heartbeat_ms = 100, election_min_ms = 500, election_max_ms = 1000, attempt_timeout_ms = 400 }}
faults = [
  {{ at_ms = 5000, for_ms = 15000, fault = "partition", groups = [["n1"], ["n4", "n5"]] }},
  {{ at_ms = 5000, for_ms = 15000, fault = "slow_disk", target = "@leader", extra_ms = 500 }}{more}
]"#
        );
        let scenario = Scenario::parse("slow", &text).unwrap();
        let run = run(&scenario, RAFT, 0, &RunOptions::default()).expect("the run should complete");
        let messages = run
            .outcome
            .violations
            .into_iter()
            .map(|violations| violations.certificate.to_string());
        messages.collect::<Vec<_>>().join("; ")
    };
    let during = |fault: &str| format!(", {{ at_ms = 5000, for_ms = 15000, {fault} }}");
    let expected_suffix = "; n1 was the leader throughout, despite a fault: disk of n1 slower by 500 ms";
    let (alone, hidden) = (
        violations(""),
        violations(&during(
            r#"fault = "partition", groups = [["n5"], ["east.clients", "west.clients"]]"#,
        )),
    );
    assert!(
        alone.starts_with("n2, n3, n4 and n5 formed a connected majority") && alone.ends_with(expected_suffix),
        "{alone}"
    );
    assert!(
        hidden.starts_with("n2, n3 and n4 formed a connected majority") && hidden.ends_with(expected_suffix),
        "{hidden}"
    );
    let crashes = ["n4", "n5"].map(|node| during(&format!(r#"fault = "crash", target = "{node}""#)));
    assert_eq!(
        violations(&crashes.concat()),
        "",
        "without the slow node there is no majority"
    );
}
