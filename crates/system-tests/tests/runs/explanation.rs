//! Tests of the explanation of a failure.

use crate::fixtures;
use schism_checks::{Certificate, CheckName, Violation};
use schism_kv::{DUAL_PRIMARY, RAFT, RAFT_LOCAL_READS};
use schism_report::event_log::event_log;
use schism_report::explanation::Explanation;
use schism_run::{CompletedRun, RunOptions, run};
use schism_scenario::{Scenario, load};

#[test]
fn passing_run_has_no_explanation() {
    assert_eq!(Explanation::from_run(&fixtures::passing_run()), None);
}

/// Returns a run that partitions the first leader, n1, into the minority, where it keeps serving reads.
fn stale_read_run() -> CompletedRun {
    let seed = 7;
    run(&fixtures::scenario(), RAFT_LOCAL_READS, seed, &RunOptions::default()).unwrap()
}

#[test]
fn stale_read_is_explained_by_the_partition_and_the_election() {
    let run = stale_read_run();
    let Explanation {
        violation, rule, steps, ..
    } = Explanation::from_run(&run).unwrap();
    assert_eq!(violation.check, CheckName::ReadIndex);
    assert!(rule.contains("section 8"), "{rule}");

    let position = |text| steps.iter().position(|step| step.text.starts_with(text)).unwrap();
    let positions = [
        "becomes leader in term 1",
        "partition",
        "becomes leader in term 2",
        "acknowledges",
    ]
    .map(position);
    assert!(positions.is_sorted(), "{steps:#?}");
    assert!(steps[position("acknowledges")].is_evidence);
}

#[test]
fn stale_read_is_explained_by_the_logs() {
    let run = stale_read_run();

    // The table has a column of headings, and then one for each node, which the first row names.
    let rows = Explanation::from_run(&run).unwrap().logs.unwrap().rows;
    let node_names = &rows[0];
    let old_leader_column = 1;
    let new_leader_column = node_names.iter().rposition(|name| name.ends_with("leader")).unwrap();
    assert_eq!(node_names[old_leader_column], "n1 leader");

    // Only the new leader has entries of term 2.
    let mut log_rows = rows.iter().filter(|row| row[0].starts_with("log"));
    assert!(
        log_rows.any(|row| row[new_leader_column].starts_with("T2")),
        "{rows:#?}"
    );
    assert!(
        rows.iter().all(|row| !row[old_leader_column].starts_with("T2")),
        "{rows:#?}"
    );
}

#[test]
fn cited_operations_that_do_not_fit_are_counted() {
    let mut run = fixtures::failing_run();
    assert_eq!(Explanation::from_run(&run).unwrap().omitted, None);

    run.outcome.violations[0].certificate.operations = run.history.operations[..11].iter().map(|op| op.id).collect();
    let Explanation { steps, omitted, .. } = Explanation::from_run(&run).unwrap();
    assert_eq!(steps.iter().filter(|step| step.is_evidence).count(), 8);
    assert_eq!(omitted.unwrap(), "3 earlier cited operations");
}

/// Returns the table of logs that explains a violation with this `headline`, after n6 has been replaced.
fn log_table_for(headline: &str) -> Vec<Vec<String>> {
    let text = "version = 1
        name = 'replacement'
        title = 'One of seven machines is replaced'
        sites = [{ name = 'here', nodes = 7, clients = 2 }]
        timing = { duration_ms = 6000 }
        workload = { operations = 40 }
        faults = [{ fault = 'wipe', target = 'n6', at_ms = 3000, for_ms = 500 }]";
    let scenario = Scenario::parse("replacement", text).unwrap().prefer_fast();
    let mut run = run(&scenario, RAFT, 0, &RunOptions::default()).unwrap();

    let certificate = Certificate {
        finding: headline.to_owned().into(),
        ..Certificate::default()
    };
    let check = CheckName::LogMatching;
    run.outcome.violations.push(Violation { check, certificate });
    Explanation::from_run(&run).unwrap().logs.unwrap().rows
}

#[test]
fn log_table_has_every_node_of_the_headline() {
    let rows = log_table_for("n2 and n3 have an entry that n4, n5 and n7 lack");
    let nodes: Vec<&str> = rows[0][1..].iter().map(|cell| &cell[..2]).collect();
    assert_eq!(nodes, ["n2", "n3", "n4", "n5", "n7"]);
}

#[test]
fn log_table_tells_a_replacement_from_its_predecessor() {
    let rows = log_table_for("n6 has lost an entry");
    let [nodes, disks, ..] = &rows[..] else {
        panic!("{rows:#?}");
    };

    assert_eq!(nodes[nodes.len() - 2..], ["n6 replaced", "n6 follower"]);
    assert!(disks[disks.len() - 2].starts_with("until 3."), "{disks:?}");
    assert!(disks[disks.len() - 1].starts_with("new at 3."), "{disks:?}");
}

#[test]
fn clients_and_keys_keep_their_names_in_a_run_and_its_replay() {
    let original = run(&load("seat-14c").unwrap(), DUAL_PRIMARY, 3, &RunOptions::default()).unwrap();
    let replayed = fixtures::replay(&original, DUAL_PRIMARY);

    for run in [original, replayed] {
        let Explanation { violation, steps, .. } = Explanation::from_run(&run).unwrap();
        let headline = violation.certificate.to_string();
        assert!(headline.contains("Ana's cas 14C"), "{headline}");
        assert!(steps.iter().any(|step| step.actor == "Ana"), "{steps:#?}");
        assert!(event_log(&run).iter().any(|entry| entry.source == "Ana"));
    }
}
