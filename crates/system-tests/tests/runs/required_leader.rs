//! Tests that a run is inconclusive if the wrong node leads when its faults start.

use schism_checks::Verdict;
use schism_designs::QUORUM;
use schism_kv::RAFT;
use schism_run::{RunOptions, System, run};
use schism_scenario::Scenario;

fn verdict_and_reasons(required: &str, at_ms: u64, system: System) -> (Verdict, String) {
    let text = format!(
        r#"version = 1
        name = "crash"
        title = "n1 crashes"
        sim = "fast"
        sites = [{{ name = "a", nodes = 1, clients = 2 }}, {{ name = "b", nodes = 2 }}]
        timing = {{ duration_ms = 5000 }}
        workload = {{ operations = 100, start_ms = 500, cas = 0 }}
        required_leader = "{required}"
        faults = [{{ fault = "crash", target = "n1", at_ms = {at_ms}, for_ms = 1000 }}]"#
    );

    let scenario = Scenario::parse("crash", &text).unwrap();
    let outcome = run(&scenario, system, 0, &RunOptions::default()).unwrap().outcome;
    (outcome.verdict, outcome.inconclusive.join("; "))
}

#[test]
fn run_is_inconclusive_unless_the_required_node_leads() {
    for (required, system) in [("n1", RAFT), ("a", RAFT), ("b", QUORUM)] {
        assert_eq!(
            verdict_and_reasons(required, 2000, system),
            (Verdict::Pass, String::new()),
            "{required}"
        );
    }

    for (required, at_ms, expected) in [
        ("b", 2000, "to be b, but n1 was"),
        ("n1", 1, "to be n1, but no node was"),
    ] {
        let (verdict, reasons) = verdict_and_reasons(required, at_ms, RAFT);
        assert_eq!(verdict, Verdict::Inconclusive, "{reasons}");
        assert!(reasons.contains(expected), "{reasons}");
    }
}
