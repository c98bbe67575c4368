//! Tests of the service checkers on handwritten sequential histories.

use super::*;
use schism_trace::kv::{Key, Op, Response};
use schism_trace::time::ScenarioTime;
use serde_json::json;
use std::time::Duration;

const ACKNOWLEDGED: OperationStatus = OperationStatus::Ok {
    outcome: Response::Done,
    by: None,
};

/// Checks a history of calls from client 0 to n1 and returns the violation messages. Calls start a second apart and
/// take half a second. A call without a response has an unknown outcome. The last call is the final read.
fn violations(service: NodeService, calls: &[(Value, Option<Value>)]) -> Vec<String> {
    let final_reads = BTreeMap::from([(calls.len() as u32 - 1, "n1".to_owned())]);
    let context = CheckContext {
        leaders: BTreeMap::new(),
        final_reads,
    };
    violations_with(service, calls, &context)
}

/// Returns the violations in `calls`, which are requests and their responses, if any. They start one second apart.
fn violations_with(service: NodeService, calls: &[(Value, Option<Value>)], context: &CheckContext) -> Vec<String> {
    // All calls share a client and a node. The request is in the JSON, so the history's operation is a placeholder.
    let client = 0;
    let responder = HostId(1);
    let placeholder = Op::Get { key: Key(0) };

    let mut history = History::default();
    let mut exchanges = BTreeMap::new();
    for (id, (request, response)) in (0..).zip(calls) {
        let start = ScenarioTime::from_secs(id.into());
        let (status, end) = match response {
            Some(_) => (ACKNOWLEDGED, start + Duration::from_millis(500)),
            None => (OperationStatus::Info, ScenarioTime::NEVER),
        };
        history.operations.push(Operation {
            id,
            ..Operation::new(client, placeholder, start..end, status)
        });

        let exchange = RequestExchange {
            request: request.clone(),
            outcome: None,
            response: response.as_ref().map(|body| (responder, body.to_string().into())),
        };
        exchanges.insert(id, exchange);
    }

    let workload = find_checked_workload(service).expect("the service has its own checker");
    workload
        .check(&recorded_calls(&history, &exchanges), context)
        .into_iter()
        .map(|violation| violation.certificate.to_string())
        .collect()
}

#[track_caller]
fn assert_passes(service: NodeService, calls: &[(Value, Option<Value>)]) {
    let found = violations(service, calls);
    assert!(found.is_empty(), "{found:?}");
}

/// Asserts that some violation message contains `expected`.
#[track_caller]
fn assert_violation(service: NodeService, calls: &[(Value, Option<Value>)], expected: &str) {
    let found = violations(service, calls);
    let is_as_expected = found.iter().any(|message| message.contains(expected));
    assert!(is_as_expected, "expected `{expected}`, found {found:?}");
}

#[test]
fn echo_must_return_the_sent_value() {
    let echo = |response| (json!({ "type": "echo", "echo": "Please echo 7" }), response);
    assert_passes(
        NodeService::Echo,
        &[echo(Some(json!({ "echo": "Please echo 7" }))), echo(None)],
    );
    assert_violation(
        NodeService::Echo,
        &[echo(Some(json!({ "echo": "Please echo 8" })))],
        "but received",
    );
}

#[test]
fn generated_ids_must_be_unique() {
    let id = |id: Value| (json!({ "type": "generate" }), Some(json!({ "id": id })));
    assert_passes(
        NodeService::UniqueIds,
        &[id(json!(1)), id(json!("1")), (json!({ "type": "generate" }), None)],
    );
    assert_violation(
        NodeService::UniqueIds,
        &[id(json!(1)), id(json!(1))],
        "had already received",
    );
}

#[test]
fn final_set_reads_contain_exactly_the_added_elements() {
    let cases = [
        (NodeService::Broadcast, "broadcast", "message", "messages"),
        (NodeService::GSet, "add", "element", "value"),
    ];
    for (service, add_type, add_field, read_field) in cases {
        let request = |value: u64| json!({ "type": add_type, add_field: value });
        let added = |value| (request(value), Some(json!({})));
        let unanswered = |value| (request(value), None);
        let read = |values: &[u64]| (json!({ "type": "read" }), Some(json!({ read_field: values })));

        // Only the last call is a final read. Earlier reads may lag.
        assert_passes(service, &[added(1), read(&[]), added(2), read(&[2, 1])]);
        assert_passes(service, &[added(1), unanswered(2), read(&[1])]);
        assert_passes(service, &[added(1), unanswered(2), read(&[1, 2])]);

        assert_violation(
            service,
            &[added(1), added(2), read(&[2])],
            "is missing from the final read",
        );
        assert_violation(service, &[read(&[2]), added(2), read(&[2])], "no client had sent");
        assert_violation(service, &[added(1), read(&[1, 1])], "twice");

        let read_null = (json!({ "type": "read" }), Some(json!({ read_field: null })));
        assert_violation(service, &[added(1), read_null], "is missing from the final read");
    }
}

#[test]
fn counter_reads_must_match_the_added_deltas() {
    let request = |delta: i64| json!({ "type": "add", "delta": delta });
    let add = |delta| (request(delta), Some(json!({})));
    let read = |sum: i64| (json!({ "type": "read" }), Some(json!({ "value": sum })));

    for service in [NodeService::GCounter, NodeService::PnCounter] {
        assert_passes(service, &[add(2), read(0), (request(3), None), read(2)]);
        assert_passes(service, &[add(2), read(2), (request(3), None), read(5)]);
        assert_violation(service, &[add(2), read(3)], "at most 2");
        assert_violation(service, &[add(2), add(1), read(2)], "the acknowledged adds sum to 3");
        assert_violation(service, &[add(2), (request(3), None), read(4)], "do not explain");
    }

    assert_passes(NodeService::PnCounter, &[add(2), add(-3), read(-3), add(1), read(0)]);
    assert_violation(NodeService::PnCounter, &[add(2), add(-3), read(-4)], "at least -3");
}

#[test]
fn each_term_has_at_most_one_leader() {
    let context = |by_term: &[(u64, &[u16])]| CheckContext {
        leaders: by_term
            .iter()
            .map(|(term, nodes)| (*term, nodes.iter().copied().map(HostId).collect()))
            .collect(),
        final_reads: BTreeMap::new(),
    };
    let calls = [
        (json!({ "type": "leader" }), Some(json!({ "term": 2 }))),
        (json!({ "type": "leader" }), None),
    ];
    let check = |by_term| violations_with(NodeService::Leader, &calls, &context(by_term));

    assert!(check(&[(1, &[2]), (2, &[1])]).is_empty());
    assert!(check(&[(1, &[2])])[0].contains("had not reported"));
    assert!(check(&[(2, &[1, 3])])[0].contains("n1 and n3 were leaders in the same term (2)"));
}
