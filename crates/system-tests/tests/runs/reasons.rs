//! Tests that the reasons and hints in a report are true of its run.

use schism_checks::CheckName;
use schism_kv::RAFT;
use schism_report::event_log::event_log;
use schism_run::{CompletedRun, RunOptions, run};
use schism_scenario::Scenario;

fn run_raft(settings: &str) -> CompletedRun {
    let text = format!(
        "version = 1
        name = 'reasons'
        title = 'Three nodes'
        sites = [{{ name = 'east', nodes = 2, clients = 1 }}, {{ name = 'west', nodes = 1, clients = 1 }}]
        timing = {{ duration_ms = 8000, heartbeat_ms = 50, election_min_ms = 200, election_max_ms = 400, attempt_timeout_ms = 500 }}
        {settings}"
    );
    let scenario = Scenario::parse("reasons", &text).unwrap().prefer_fast();
    run(&scenario, RAFT, 0, &RunOptions::default()).unwrap()
}

#[track_caller]
fn assert_reason(faults: &str, check: CheckName, expected: &str) {
    let run = run_raft(&format!("workload = {{ operations = 20 }}\nfaults = [{faults}]"));
    let status = format!("{:?}", run.outcome.properties.0[&check]);
    assert!(status.contains(expected), "{status}");
}

#[test]
fn unexamined_majority_has_the_reason_of_its_run() {
    let slow_disk =
        |node| format!("{{ fault = 'slow_disk', target = '{node}', extra_ms = 60, at_ms = 1000, for_ms = 6000 }}");
    let slow_disks = ["n1", "n2"].map(slow_disk).join(", ");
    let short_crash = "{ fault = 'crash', target = 'n1', at_ms = 1000, for_ms = 500 }";

    assert_reason("", CheckName::ConnectedMajority, "the run has no faults");
    assert_reason(short_crash, CheckName::ConnectedMajority, "use a longer fault");
    assert_reason(&slow_disks, CheckName::ConnectedMajority, "slow or faulty disk");
}

#[test]
fn catch_up_does_not_apply_under_a_fault_that_never_ends() {
    let crash = "{ fault = 'crash', target = 'n1', at_ms = 1000 }";
    assert_reason(crash, CheckName::CatchUp, "a fault never ends");
}

#[test]
fn failed_recovery_names_the_loss_that_continues() {
    let run = run_raft("workload = { operations = 20 }\nmessages = { loss_ppm = 900000 }");

    let violation = run.outcome.violations.first().unwrap();
    let text = violation.certificate.to_string();
    assert!(text.contains("no fault was scheduled"), "{text}");
    assert!(text.contains("message faults continued"), "{text}");
}

#[test]
fn node_behind_a_partition_refuses_nothing() {
    let run = run_raft(
        "workload.script = [{ at_ms = 3000, client = 1, op = 'put k0=1', node = 'n1' }]
        faults = [{ fault = 'partition', groups = [['east'], ['west']], at_ms = 1000, for_ms = 6000 }]",
    );

    let log = event_log(&run);
    let has_entry = |text: &str| log.iter().any(|entry| entry.text.contains(text));
    assert!(has_entry("put k0=1 <- n1: failed without a response"), "{log:?}");
    assert!(has_entry("put k0=1 <- n3: refused"), "{log:?}");
}
