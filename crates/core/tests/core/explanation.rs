//! Tests of the explanation of a failure.

use crate::fixtures;
use schism_core::check::CheckName;
use schism_core::report::explanation::Explanation;
use schism_core::run::{CompletedRun, RunOptions, run};
use schism_kv::RAFT_LOCAL_READS;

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
