//! Tests of the service checkers on handwritten sequential histories.

use super::*;
use schism_checks::history::{Acknowledger, OperationStatus};
use schism_checks::workload::{HistoryInput, LastCalls};
use schism_checks::{OperationNames, SearchBudget};
use schism_models::workloads::WORKLOADS;
use schism_trace::kv::{Key, Op, Response};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, KeyScope, Role, Trace};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const GET: Op = Op::Get { key: Key(0) };

/// A scripted operation, and the body of its response unless the outcome is unknown.
type Exchange = (Op, Option<Value>);

fn violations(service: NodeService, exchanges: &[Exchange]) -> Vec<String> {
    violations_with(service, exchanges, &Trace::default())
}

/// Checks a history of calls to n1 and returns the violation messages. Calls start a second apart and take half a second.
/// The last call is the final read.
fn violations_with(service: NodeService, exchanges: &[Exchange], trace: &Trace) -> Vec<String> {
    let messages = find_messages(service).expect("the service has its own workload");
    let node = HostId(1);
    let acknowledged = OperationStatus::Ok {
        outcome: Response::Done,
        by: Some(Acknowledger { node, term: 0 }),
    };

    let mut history = History::default();
    for (id, (op, response)) in (0..).zip(exchanges) {
        let start = ScenarioTime::from_secs(id.into());
        let mut operation = Operation::new(id, *op, start..ScenarioTime::NEVER, OperationStatus::Info);
        operation.call = LastCalls::default().next_call(&*messages.workload, 0, &operation);
        if let Some(body) = response {
            let reply = messages.decode(operation.call.as_ref().unwrap(), &body.to_string());
            operation.complete(start + Duration::from_millis(500), acknowledged, Some(reply.unwrap()));
        }
        history.operations.push(operation);
    }

    let input = HistoryInput {
        history: &history,
        final_reads: &BTreeMap::from([(exchanges.len() as u32 - 1, node)]),
        trace,
        names: OperationNames::WriteRead,
        budget: SearchBudget::default(),
        needs_verification: true,
    };
    let violations = messages.workload.check(&input).unwrap().violations;
    violations.iter().map(|found| found.certificate.to_string()).collect()
}

#[track_caller]
fn assert_passes(service: NodeService, calls: &[Exchange]) {
    let found = violations(service, calls);
    assert!(found.is_empty(), "{found:?}");
}

/// Asserts that some violation message contains `expected`.
#[track_caller]
fn assert_violation(service: NodeService, calls: &[Exchange], expected: &str) {
    let found = violations(service, calls);
    let is_as_expected = found.iter().any(|message| message.contains(expected));
    assert!(is_as_expected, "expected `{expected}`, found {found:?}");
}

#[test]
fn every_named_model_is_a_service() {
    for workload in WORKLOADS {
        assert!(find_messages(workload.name.parse().unwrap()).is_some());
    }
    for name in NodeService::names() {
        assert_eq!(find_messages(name.parse().unwrap()).is_none(), name == "lin-kv");
    }
}

#[test]
fn requests_have_the_names_of_maelstrom() {
    for (service, expected) in [
        (NodeService::Broadcast, json!({ "type": "broadcast", "message": 1 })),
        (NodeService::GSet, json!({ "type": "add", "element": 1 })),
        (NodeService::PnCounter, json!({ "type": "add", "delta": 1 })),
        (NodeService::UniqueIds, json!({ "type": "generate" })),
        (NodeService::Queue, json!({ "type": "enqueue", "value": 1 })),
    ] {
        let messages = find_messages(service).unwrap();
        assert_eq!(messages.encode(&messages.workload.examples()[0]), expected);
    }
}

#[test]
fn echo_must_return_the_sent_value() {
    let echoed = |text: &str| (GET, Some(json!({ "echo": text })));
    assert_passes(NodeService::Echo, &[echoed("Please echo 0"), (GET, None)]);
    assert_violation(NodeService::Echo, &[echoed("Please echo 8")], "but received");
}

#[test]
fn generated_ids_must_be_unique() {
    let id = |id: Value| (GET, Some(json!({ "id": id })));
    assert_passes(NodeService::UniqueIds, &[id(json!(1)), id(json!("1")), (GET, None)]);
    assert_violation(
        NodeService::UniqueIds,
        &[id(json!(1)), id(json!(1))],
        "had already received",
    );
}

#[test]
fn final_set_reads_contain_exactly_the_added_elements() {
    for (service, read_field) in [(NodeService::Broadcast, "messages"), (NodeService::GSet, "value")] {
        let unanswered = |value| (Op::Put { key: Key(0), value }, None);
        let added = |value| (Op::Put { key: Key(0), value }, Some(json!({})));
        let read = |values: &[u64]| (GET, Some(json!({ read_field: values })));

        // Only the last call is a final read. Earlier reads may lag.
        assert_passes(service, &[added(1), read(&[]), added(2), read(&[2, 1])]);
        assert_passes(service, &[added(1), unanswered(2), read(&[1])]);
        assert_passes(service, &[added(1), unanswered(2), read(&[1, 2])]);

        assert_violation(service, &[added(1), added(2), read(&[2])], "add of 1 is missing");
        assert_violation(service, &[read(&[2]), added(2), read(&[2])], "2 had not been added");
        assert_violation(service, &[added(1), read(&[1, 1])], "twice");
        assert_violation(service, &[unanswered(2), read(&[2]), read(&[])], "had shown it");

        let read_null = (GET, Some(json!({ read_field: null })));
        assert_violation(service, &[added(1), read_null], "add of 1 is missing");
    }
}

#[test]
fn counter_reads_must_match_the_added_deltas() {
    let read = |sum: i64| (GET, Some(json!({ "value": sum })));
    // The deltas of a `g-counter` cycle through 1 to 4.
    let unanswered = |delta: u64| {
        (
            Op::Put {
                key: Key(0),
                value: delta - 1,
            },
            None,
        )
    };
    let add = |delta| (unanswered(delta).0, Some(json!({})));

    let service = NodeService::GCounter;
    assert_passes(service, &[add(2), read(0), unanswered(3), read(2)]);
    assert_passes(service, &[add(2), read(2), unanswered(3), read(5)]);
    assert_violation(service, &[add(2), read(3)], "at most 2");
    assert_violation(service, &[add(2), add(1), read(2)], "the acknowledged adds sum to 3");
    assert_violation(service, &[add(2), unanswered(3), read(4)], "do not explain");

    let subtract_five = (Op::Put { key: Key(0), value: 0 }, Some(json!({})));
    assert_passes(NodeService::PnCounter, &[subtract_five.clone(), read(0), read(-5)]);
    assert_violation(NodeService::PnCounter, &[subtract_five, read(-6)], "at least -5");
}

#[test]
fn each_term_has_at_most_one_leader() {
    let check = |elections: &[(u64, u16)]| {
        let mut trace = Trace::default();
        for &(term, node) in elections {
            let kind = EventKind::Role {
                role: Role::Leader,
                scope: KeyScope::All,
                term,
            };
            trace.events.push(Event {
                time: ScenarioTime::ZERO,
                host: HostId(node),
                seq: 0,
                kind,
            });
        }

        let calls = [(GET, Some(json!({ "term": 2 }))), (GET, None)];
        violations_with(NodeService::Leader, &calls, &trace)
    };

    assert!(check(&[(1, 2), (2, 1)]).is_empty());
    assert!(check(&[(1, 2)])[0].contains("had not reported"));
    assert!(check(&[(2, 1), (2, 3)])[0].contains("n1 and n3 were leaders in the same term (2)"));
}
