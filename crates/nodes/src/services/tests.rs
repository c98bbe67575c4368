//! Conversations by hand, one answer after the other, and what the models find wrong with them.

use super::*;
use schism::kv::{Key, Op, Response, Tag};
use serde_json::json;

/// A history in which each turn takes half a second, and the next begins a second after it. Those without an answer have an
/// unknown outcome. Client 0 asks, and n1 answers.
fn judged(service: Service, said: &[(Value, Option<Value>)]) -> Vec<String> {
    let known = Known { leaders: BTreeMap::new(), promised: Consistency::StrictSerializable };
    judged_with(service, said, &known)
}

fn judged_with(service: Service, said: &[(Value, Option<Value>)], known: &Known) -> Vec<String> {
    let mut history = History::default();
    let mut exchanges = BTreeMap::new();
    for (id, (request, answer)) in (0..).zip(said) {
        let start_ns = u64::from(id) * 1_000_000_000;
        let (status, end_ns) = match answer {
            Some(_) => (Status::Ok { outcome: Response::Done, by: None }, start_ns + 500_000_000),
            None => (Status::Info, u64::MAX),
        };
        let (tag, op) = (Tag { session: 0, sequence: 1 }, Op::Get { key: Key(0) });
        let planned_ns = start_ns;
        history.operations.push(Operation {
            id,
            client: 0,
            tag,
            op,
            planned_ns,
            start_ns,
            end_ns,
            status,
            attempts: 1,
        });
        let answer = answer.as_ref().map(|answer| (HostId(1), answer.to_string().into()));
        exchanges.insert(id, Exchange { request: request.clone(), answer });
    }
    let model = model(service).expect("it is no store");
    model.wrong(&turns(&history, &exchanges), known).into_iter().map(|found| found.certificate.sentence).collect()
}

/// Expects one finding with these words, or none.
#[track_caller]
fn expect(service: Service, said: &[(Value, Option<Value>)], words: &str) {
    let found = judged(service, said);
    let is_right = if words.is_empty() { found.is_empty() } else { found.iter().any(|told| told.contains(words)) };
    assert!(is_right, "expected `{words}`, found {found:?}");
}

#[test]
fn an_echo_is_what_was_sent() {
    let echo = |answer| (json!({ "type": "echo", "echo": "Please echo 7" }), answer);
    expect(Service::Echo, &[echo(Some(json!({ "echo": "Please echo 7" }))), echo(None)], "");
    expect(Service::Echo, &[echo(Some(json!({ "echo": "Please echo 8" })))], "and got");
}

#[test]
fn ids_differ() {
    let id = |id: Value| (json!({ "type": "generate" }), Some(json!({ "id": id })));
    expect(Service::UniqueIds, &[id(json!(1)), id(json!("1")), (json!({ "type": "generate" }), None)], "");
    expect(Service::UniqueIds, &[id(json!(1)), id(json!(1))], "had got");
}

#[test]
fn what_was_added_to_a_set_is_read_in_the_end_and_nothing_else() {
    let words = [(Service::Broadcast, "broadcast", "message", "messages"), (Service::GSet, "add", "element", "value")];
    for (service, add, element, elements) in words {
        let asked = |value: u64| json!({ "type": add, element: value });
        let sent = |value| (asked(value), Some(json!({})));
        let read = |values: &[u64]| (json!({ "type": "read" }), Some(json!({ elements: values })));
        expect(service, &[sent(1), read(&[]), sent(2), read(&[2, 1])], "");
        expect(service, &[sent(1), (asked(2), None), read(&[1])], "");
        expect(service, &[sent(1), (asked(2), None), read(&[1, 2])], "");
        expect(service, &[sent(1), sent(2), read(&[2])], "is without it");
        expect(service, &[read(&[2]), sent(2), read(&[2])], "nobody had added");
        expect(service, &[sent(1), read(&[1, 1])], "twice");
    }
}

#[test]
fn a_counter_counts_what_was_added() {
    let asked = |delta: i64| json!({ "type": "add", "delta": delta });
    let add = |delta| (asked(delta), Some(json!({})));
    let read = |sum: i64| (json!({ "type": "read" }), Some(json!({ "value": sum })));
    for service in [Service::GCounter, Service::PnCounter] {
        expect(service, &[add(2), read(0), (asked(3), None), read(2)], "");
        expect(service, &[add(2), read(2), (asked(3), None), read(5)], "");
        expect(service, &[add(2), read(3)], "at most 2");
        expect(service, &[add(2), add(1), read(2)], "3 had been acknowledged");
        expect(service, &[add(2), (asked(3), None), read(4)], "does not explain");
    }
    expect(Service::PnCounter, &[add(2), add(-3), read(-3), add(1), read(0)], "");
    expect(Service::PnCounter, &[add(2), add(-3), read(-4)], "at least -3");
}

#[test]
fn in_each_term_one_node_leads() {
    let known = |led: &[(u64, &[u16])]| Known {
        leaders: led.iter().map(|(term, nodes)| (*term, nodes.iter().copied().map(HostId).collect())).collect(),
        promised: Consistency::StrictSerializable,
    };
    let asked = [(json!({ "type": "leader" }), Some(json!({ "term": 2 }))), (json!({ "type": "leader" }), None)];
    let of = |led| judged_with(Service::Leader, &asked, &known(led));
    assert!(of(&[(1, &[2]), (2, &[1])]).is_empty());
    assert!(of(&[(1, &[2])])[0].contains("had not said"));
    assert!(of(&[(2, &[1, 3])])[0].contains("n1 and n3 led in the same term, 2"));
}

#[test]
fn a_transaction_is_answered_step_by_step() {
    let put = crate::cluster::workload::Asking { client: 3, operation: 7, op: Op::Put { key: Key(3), value: 1 } };
    let (service, write, good, bad) = (Service::TxnListAppend, "append", json!([8]), json!(8));
    let model = model(service).unwrap();
    let kinds = |request: Value| request["txn"].as_array().unwrap().iter().any(|step| step[0] == write);
    assert!(kinds(model.request(put)), "{service:?}");
    let request = json!({ "type": "txn", "txn": [["r", 3, null], [write, 3, 8], ["r", 3, null]] });
    assert!(!model.may_repeat(&request));
    assert!(model.may_repeat(&json!({ "txn": [["r", 3, null]] })));
    let told = |txn: Value| model.answer(put, &request, &json!({ "txn": txn }));
    assert!(told(json!([["r", 3, null], [write, 3, 8], ["r", 3, good]])).is_ok());
    let wrong = [
        json!([["r", 3, good], [write, 3, 8]]),
        json!([["r", 4, good], [write, 3, 8], ["r", 3, good]]),
        json!([["r", 3, good], [write, 3, 9], ["r", 3, good]]),
        json!([["r", 3, bad], [write, 3, 8], ["r", 3, good]]),
        json!([["r", 3], [write, 3, 8], ["r", 3, good]]),
        json!("done"),
    ];
    for txn in wrong {
        assert!(told(txn.clone()).is_err(), "{txn}");
    }
    let transaction =
        |read: Value| (json!({ "type": "txn", "txn": [["r", 3, null]] }), Some(json!({ "txn": [["r", 3, read]] })));
    let wrote = (json!({ "type": "txn", "txn": [[write, 3, 8]] }), Some(json!({ "txn": [[write, 3, 8]] })));
    expect(service, &[wrote.clone(), transaction(good)], "");
    expect(service, &[wrote, transaction(json!(null))], "G-single-realtime");
}
