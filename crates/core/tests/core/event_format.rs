//! Tests of the text format of trace events.

use schism_core::kv::{Key, RequestId};
use schism_core::trace::*;
use schism_core::trace::{EventKind, KeyScope, LogPosition, MessageId, MessageKind, Role};
use schism_viewer::columnar_encoding::split_variant;
use schism_viewer::event_format::*;

/// Returns a trace of 200 events with five nodes and two client hosts.
fn trace() -> Trace {
    let names = ["world", "n1", "n2", "n3", "n4", "n5", "west.clients", "east.clients"]
        .map(String::from)
        .to_vec();
    let events = (0..200)
        .map(|seq| Event {
            t_ns: seq.into(),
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
    assert!(
        description.starts_with("event 5 differs: expected ") && description.contains("truncates its log from entry 9"),
        "{description}"
    );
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
    let [first, second] = [1, 2].map(|payload| {
        let (mut trace, message) = (
            trace(),
            MessageId {
                host: HostId(1),
                number: 0,
            },
        );
        trace.events[5].kind = EventKind::Send {
            to: HostId(2),
            message,
            class: MessageKind::Request,
            cause: None,
            payload,
        };
        trace
    });
    let description = describe_divergence(&first, &second).unwrap();
    assert!(
        description.starts_with("event 5 differs in a detail, such as the contents of a message"),
        "{description}"
    );
}

#[test]
fn event_description_uses_names_from_trace() {
    let trace = trace();
    let describe = |kind| {
        format_event(
            &trace,
            &Event {
                t_ns: 4_210_123_456,
                host: HostId(2),
                seq: 0,
                kind,
            },
        )
    };
    let (at, request_id) = (
        LogPosition {
            term: 3,
            leader: HostId(1),
            index: 118,
        },
        RequestId {
            session: 3,
            sequence: 7,
        },
    );
    let message = MessageId {
        host: HostId(2),
        number: 17,
    };
    let class = MessageKind::AppendEntries;
    let nodes = |nodes: &[u16]| nodes.iter().copied().map(HostId).collect();
    let (voters, joint) = (nodes(&[1, 2, 3]), nodes(&[1, 4]));
    for (kind, expected) in [
        (
            EventKind::Send {
                to: HostId(3),
                message,
                class,
                cause: None,
                payload: 1,
            },
            "sends append_entries m2.17 to n3",
        ),
        (
            EventKind::Delay {
                to: HostId(7),
                message,
                by_ns: 1_500_000,
            },
            "delays m2.17 to east.clients by 0.001 s",
        ),
        (
            EventKind::FaultStart {
                fault: 0,
                resolved: Some(HostId(4)),
            },
            "starts fault 0 on n4",
        ),
        (
            EventKind::Append {
                at,
                payload: 1,
                command: Some(request_id),
            },
            "appends entry 118 of term 3 by n1: p3#7",
        ),
        (
            EventKind::ApplyEntry {
                at,
                payload: 1,
                command: None,
            },
            "applies entry 118 of term 3 by n1",
        ),
        (
            EventKind::Apply {
                request_id,
                key: Key(0),
                entry: Some(at),
            },
            "applies p3#7 on k0 from entry 118",
        ),
        (
            EventKind::Role {
                role: Role::Leader,
                scope: KeyScope::Shard(1),
                term: 2,
            },
            "becomes leader of shard 1 in term 2",
        ),
        (
            EventKind::Members {
                at,
                voters,
                joint,
                learners: HostSet::EMPTY,
            },
            "has voters n1, n2, n3, in joint consensus with n1, n4 as of entry 118 of term 3 by n1",
        ),
        (
            EventKind::Final { state: 255 },
            "holds state 00000000000000ff at the end of the run",
        ),
        (
            EventKind::Ok {
                operation: 341,
                outcome: 1,
            },
            "#341 is acknowledged",
        ),
    ] {
        assert_eq!(describe(kind), format!("4.210123 s n2 {expected}"));
    }
}

/// Every placeholder in an event's description must refer to a field of that event.
#[test]
fn event_descriptions_have_no_unresolved_fields() {
    let options = schism_core::run::RunOptions::default();
    let mut kinds = std::collections::BTreeSet::new();
    for (scenario, system) in [("every-fault", schism_kv::RAFT), ("chaos", schism_kv::DUAL_PRIMARY)] {
        let scenario = schism_core::scenario::load(scenario).unwrap();
        let trace = schism_core::run::run(&scenario, system, 3, &options).unwrap().trace;
        for event in &trace.events {
            let line = format_event(&trace, event);
            assert!(!line.contains('?'), "{line}");
            kinds.insert(split_variant(&event.kind).0);
        }
    }
    assert!(
        kinds.len() > 30,
        "only {} event kinds were formatted: {kinds:?}",
        kinds.len()
    );
}
