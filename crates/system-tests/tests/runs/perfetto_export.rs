//! Tests of the export of a trace to Perfetto.

use crate::fixtures::failing_run;
use schism_commands::report::perfetto_export::to_perfetto;
use schism_run::CompletedRun;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageId, Role};
use serde_json::Value;

/// Returns a run with only one message, which is delivered twice.
fn run_with_duplicated_message() -> CompletedRun {
    let mut run = failing_run();
    run.trace
        .events
        .retain(|event| !matches!(event.kind, EventKind::Send { .. } | EventKind::Deliver { .. }));

    let sender = HostId(1);
    let receiver = HostId(2);
    let message = MessageId {
        host: sender,
        number: 1,
    };
    let class = schism_trace::MessageKind::Replicate;
    let sent = EventKind::Send {
        to: receiver,
        message,
        class,
        cause: None,
        payload: 0,
    };
    let delivered = EventKind::Deliver {
        from: sender,
        message,
        class,
    };

    for (nanos, host, kind) in [(5, sender, sent), (6, receiver, delivered), (7, receiver, delivered)] {
        run.trace.events.push(Event {
            time: ScenarioTime::from_nanos(nanos),
            host,
            seq: 0,
            kind,
        });
    }
    run.trace.sort();
    run
}

#[test]
fn every_operation_is_a_slice_and_every_flow_has_both_ends() {
    const COMPLETE_SLICE: &str = "X";
    let run = run_with_duplicated_message();

    let read: Value = serde_json::from_str(&to_perfetto(&run)).unwrap();
    let slices = read["traceEvents"].as_array().unwrap();
    let with_phase = |phase: &str| -> Vec<&Value> { slices.iter().filter(|slice| slice["ph"] == phase).collect() };
    let names: Vec<&str> = with_phase(COMPLETE_SLICE)
        .iter()
        .map(|slice| slice["name"].as_str().unwrap())
        .collect();

    // The name of an operation's slice starts with `#` and its ID.
    let operations = names.iter().filter(|name| name.starts_with('#')).count();
    assert_eq!(operations, run.history.operations.len());

    let flow_starts = with_phase("s");
    let flow_ends = with_phase("f");
    assert_eq!(flow_starts.len(), 1);
    assert_eq!(flow_ends.len(), 1, "a duplicated message should be one flow");
    assert_eq!(flow_starts[0]["id"], flow_ends[0]["id"]);

    let leaders = names.iter().filter(|name| name.starts_with("leader")).count();
    let promotions = run
        .trace
        .events
        .iter()
        .filter(|event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. }));
    assert!(leaders >= 2, "{leaders}");
    assert_eq!(leaders, promotions.count());
}
