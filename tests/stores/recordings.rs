//! Tests that the recordings of the Raft store in `sims/regressions` still reach what they were saved for. After a change
//! to the store, one could otherwise be updated to a run that passes without testing anything.

use schism_checks::Verdict;
use schism_checks::history::OperationStatus;
use schism_kv::RAFT;
use schism_run::{CompletedRun, RunOptions, execute};
use schism_scenario::Recording;
use schism_trace::kv::{Op, Response};
use schism_trace::{EventKind, MessageKind};

fn replay(text: &str) -> CompletedRun {
    let recording = Recording::parse("recording", text).unwrap();
    let run = execute(&recording.spec, RAFT, &RunOptions::default()).unwrap();
    assert_eq!(run.outcome.verdict, Verdict::Pass);
    run
}

#[test]
fn duplicate_of_a_refused_write_takes_effect() {
    let run = replay(include_str!("../../sims/regressions/refused-write-duplicated.toml"));
    let operations = &run.history.operations;

    let write = operations
        .iter()
        .find(|operation| matches!(operation.op, Op::Put { value: 54, .. }));
    assert_eq!(write.unwrap().status, OperationStatus::Info);
    assert!(
        operations
            .iter()
            .any(|operation| operation.outcome() == Some(Response::Value(Some(54))))
    );
}

#[test]
fn late_removal_arrives_after_the_last_change_of_members() {
    let run = replay(include_str!("../../sims/regressions/swarm-raft-late-removal.toml"));

    let mut requests = Vec::new();
    let mut requests_before_last_change = 0;
    for event in &run.trace.events {
        match event.kind {
            EventKind::Deliver {
                message,
                class: MessageKind::Members,
                ..
            } => requests.push(message),
            EventKind::Members { .. } => requests_before_last_change = requests.len(),
            _ => {}
        }
    }

    assert_eq!(requests.last(), requests.iter().min(), "the first request arrives last");
    assert!((1..requests.len()).contains(&requests_before_last_change));
}
