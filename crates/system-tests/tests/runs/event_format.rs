//! Tests of the text format of trace events.

use schism_report::event_format::*;
use schism_trace::kv::{Key, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::*;
use schism_trace::{EventKind, KeyScope, LogPosition, MessageId, MessageKind, Role};
use std::time::Duration;

/// Returns a trace of 200 events with five nodes and two client hosts.
fn trace() -> Trace {
    let names = ["world", "n1", "n2", "n3", "n4", "n5", "west.clients", "east.clients"]
        .map(String::from)
        .to_vec();
    let events = (0..200)
        .map(|seq| Event {
            time: ScenarioTime::from_nanos(seq.into()),
            host: HostId(1),
            seq,
            kind: EventKind::Start,
        })
        .collect();

    Trace {
        names,
        nodes: 5,
        events,
        ..Trace::default()
    }
}

#[test]
fn divergence_names_first_differing_event() {
    let original = trace();
    assert_eq!(describe_divergence(&original, &original.clone()), None);

    let mut changed = original.clone();
    changed.events[5].kind = EventKind::Truncate { from: 9 };
    let description = describe_divergence(&original, &changed).unwrap();
    assert!(description.starts_with("event 5 differs: expected "), "{description}");
    assert!(description.contains("truncates its log from entry 9"), "{description}");

    changed = original.clone();
    changed.events.truncate(100);
    assert_eq!(first_difference(&original, &changed), Some(100));
    assert!(
        describe_divergence(&original, &changed)
            .unwrap()
            .ends_with("found `end of trace`")
    );
}

#[test]
fn divergence_in_a_payload_is_not_shown_as_two_equal_texts() {
    let trace_with = |payload| {
        let mut trace = trace();
        let message = MessageId {
            host: HostId(1),
            number: 0,
        };
        trace.events[5].kind = EventKind::Send {
            to: HostId(2),
            message,
            class: MessageKind::Request,
            cause: None,
            payload,
        };
        trace
    };

    let description = describe_divergence(&trace_with(1), &trace_with(2)).unwrap();
    assert!(
        description.starts_with("event 5 differs in a detail, such as the contents of a message"),
        "{description}"
    );
}

/// Asserts the description of an event of this kind on n2.
#[track_caller]
fn assert_description(kind: EventKind, expected: &str) {
    let event = Event {
        time: ScenarioTime::from_nanos(4_210_123_456),
        host: HostId(2),
        seq: 0,
        kind,
    };
    assert_eq!(format_event(&trace(), &event), format!("4.210123 s n2 {expected}"));
}

#[test]
fn message_descriptions_use_names_from_trace() {
    // The trace names its hosts n1 to n5, `west.clients` and `east.clients`.
    let n3 = HostId(3);
    let east_clients = HostId(7);
    let message = MessageId {
        host: HostId(2),
        number: 17,
    };

    let send = EventKind::Send {
        to: n3,
        message,
        class: MessageKind::AppendEntries,
        cause: None,
        payload: 1,
    };
    assert_description(send, "sends append_entries m2.17 to n3");

    let delay = EventKind::Delay {
        to: east_clients,
        message,
        by: Duration::from_micros(1500),
    };
    assert_description(delay, "delays m2.17 to east.clients by 0.001 s");
}

#[test]
fn log_descriptions_name_the_entry() {
    let at = LogPosition {
        term: 3,
        leader: HostId(1),
        index: 118,
    };
    let request_id = RequestId {
        session: 3,
        sequence: 7,
    };

    let append = EventKind::Append {
        at,
        payload: 1,
        command: Some(request_id),
    };
    assert_description(append, "appends entry 118 of term 3 by n1: p3#7");

    let apply_entry = EventKind::ApplyEntry {
        at,
        payload: 1,
        command: None,
    };
    assert_description(apply_entry, "applies entry 118 of term 3 by n1");

    let apply = EventKind::Apply {
        request_id,
        key: Key(0),
        entry: Some(at),
    };
    assert_description(apply, "applies p3#7 on k0 from entry 118");

    let nodes = |nodes: &[u16]| nodes.iter().copied().map(HostId).collect();
    let members = EventKind::Members {
        at,
        voters: nodes(&[1, 2, 3]),
        joint: nodes(&[1, 4]),
        learners: HostSet::EMPTY,
    };
    assert_description(
        members,
        "has voters n1, n2, n3, in joint consensus with n1, n4 as of entry 118 of term 3 by n1",
    );
}

#[test]
fn faults_roles_states_and_results_are_described() {
    let fault = EventKind::FaultStart {
        fault: 0,
        resolved: Some(HostId(4)),
    };
    assert_description(fault, "starts fault 0 on n4");

    let role = EventKind::Role {
        role: Role::Leader,
        scope: KeyScope::Shard(1),
        term: 2,
    };
    assert_description(role, "becomes leader of shard 1 in term 2");

    let state = EventKind::Final { state: 255 };
    assert_description(state, "holds state 00000000000000ff at the end of the run");

    let result = EventKind::Ok {
        operation: 341,
        outcome: 1,
    };
    assert_description(result, "#341 is acknowledged");
}

/// Every placeholder in an event's description must refer to a field of that event.
#[test]
fn event_descriptions_have_no_unresolved_fields() {
    let options = schism_run::RunOptions::default();
    let mut kinds = std::collections::BTreeSet::new();

    for (scenario, system) in [("every-fault", schism_kv::RAFT), ("chaos", schism_kv::DUAL_PRIMARY)] {
        let scenario = schism_scenario::load(scenario).unwrap();
        let trace = schism_run::run(&scenario, system, 3, &options).unwrap().trace;
        for event in &trace.events {
            let line = format_event(&trace, event);
            assert!(!line.contains('?'), "{line}");
            kinds.insert(event.kind.name());
        }
    }

    assert!(
        kinds.len() > 30,
        "only {} event kinds were formatted: {kinds:?}",
        kinds.len()
    );
}

#[test]
fn violation_without_a_time_is_logged_exactly_at_the_end_of_the_run() {
    let mut run = crate::fixtures::failing_run();
    run.outcome.violations[0].certificate.at = None;
    // The nearest `f64` is slightly smaller.
    run.outcome.simulated_s = 64.1;

    let log = schism_report::event_log::event_log(&run);
    assert_eq!(log.last().unwrap().time, ScenarioTime::from_millis(64_100));
}
