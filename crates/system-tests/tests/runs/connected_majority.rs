//! Tests the check that a connected majority serves requests.

use schism_kv::RAFT;
use schism_run::{LivenessResult, RunOptions, run};
use schism_scenario::Scenario;

/// Runs five nodes whose leader, n1, has a slow disk and cannot reach n4 and n5 from 5 s to 20 s, with `other_faults`
/// in the same period. Returns the certificates of the violations.
fn violations(other_faults: &[&str]) -> String {
    let more: String = other_faults
        .iter()
        .map(|fault| format!(", {{ at_ms = 5000, for_ms = 15000, {fault} }}"))
        .collect();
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
    let seed = 0;
    let run = run(&scenario, RAFT, seed, &RunOptions::default()).expect("the run should complete");

    let violations = run.outcome.violations.iter();
    let certificates: Vec<String> = violations.map(|violation| violation.certificate.to_string()).collect();
    certificates.join("; ")
}

/// Heartbeats do not use the disk, so no follower starts an election. The leader reaches only two followers, so
/// every write needs its disk.
#[test]
fn slow_leader_is_reported_despite_unrelated_faults() {
    let expected_suffix = "; n1 was the leader throughout, despite a fault: disk of n1 slower by 500 ms";

    let alone = violations(&[]);
    assert!(
        alone.starts_with("n2, n3, n4 and n5 formed a connected majority"),
        "{alone}"
    );
    assert!(alone.ends_with(expected_suffix), "{alone}");

    let hidden = violations(&[r#"fault = "partition", groups = [["n5"], ["east.clients", "west.clients"]]"#]);
    assert!(
        hidden.starts_with("n2, n3 and n4 formed a connected majority"),
        "{hidden}"
    );
    assert!(hidden.ends_with(expected_suffix), "{hidden}");

    let crashes = [r#"fault = "crash", target = "n4""#, r#"fault = "crash", target = "n5""#];
    assert_eq!(violations(&crashes), "", "without the slow node there is no majority");
}

#[test]
fn node_that_never_restarts_need_not_converge_although_the_scenario_requires_liveness() {
    let text = "version = 1
        name = 'lost-node'
        title = 'A follower crashes for good'
        sites = [{ name = 'here', nodes = 3, clients = 2 }]
        timing = { duration_ms = 6000 }
        workload = { operations = 80 }
        faults = [{ fault = 'crash', target = 'n3', at_ms = 3000 }]
        expect.raft = { safety = 'holds', live = true, because = 'Two of three nodes remain.' }";
    let scenario = Scenario::parse("lost-node", text).unwrap().prefer_fast();

    let outcome = run(&scenario, RAFT, 0, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.violations, []);
    assert_eq!(outcome.liveness, LivenessResult::Ok);
}
