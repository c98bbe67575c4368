//! The services that Maelstrom offers to nodes (its `doc/services.md`): stores of JSON values that are linearizable,
//! sequentially consistent or neither, and a source of timestamps.
//!
//! They are part of the world: every node reaches them at any time, whatever is cut. Messages to and from them take as
//! long as within a data centre, and what happens to single messages happens to these too. Where a service has a choice, the
//! seed decides.

use super::answer::{Envelope, Head};
use schism::rng;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// How many of its latest states the sequentially consistent store may answer from.
const STATES: u64 = 32;
/// How many replicas the store has in which the last write wins.
const REPLICAS: usize = 5;

/// Whether a service has this name.
pub(crate) fn is_service(name: &str) -> bool {
    matches!(name, "lin-kv" | "seq-kv" | "lww-kv" | "lin-tso")
}

/// The services of a run.
#[derive(Default)]
pub(crate) struct Provided {
    linearizable: Store,
    sequential: Sequential,
    replicas: [Replica; REPLICAS],
    timestamps: u64,
    requests: u64,
}

impl Provided {
    /// The answer to a request; `None` if it has no number that an answer could name.
    pub(crate) fn answer(&mut self, seed: u64, request: &Envelope) -> Option<Envelope> {
        let in_reply_to = request.head.msg_id?;
        self.requests += 1;
        let draws = [0, 1, 2].map(|question| rng::hash(seed, &[0x7365_7276, self.requests, question]));
        let asked = Asked::of(&request.head.kind, &serde_json::from_str(request.body.get()).unwrap_or_default());
        let mut body = match (request.dest.as_str(), asked) {
            ("lin-tso", _) if request.head.kind == "ts" => {
                self.timestamps += 1;
                json!({ "type": "ts_ok", "ts": self.timestamps - 1 })
            }
            ("lin-kv", Some(asked)) => {
                let (change, body) = asked.on(self.linearizable.get(&asked.key));
                self.linearizable.extend(change.map(|value| (asked.key, value)));
                body
            }
            ("seq-kv", Some(asked)) => self.sequential.answer(&request.src, asked, draws[0]),
            ("lww-kv", Some(asked)) => {
                let [from, to, at] = draws.map(|draw| rng::below(draw, REPLICAS as u64) as usize);
                let gossip = std::mem::take(&mut self.replicas[from]);
                self.replicas[to].merge(&gossip);
                self.replicas[from] = gossip;
                self.replicas[at].answer(asked)
            }
            (service, _) => error(10, format!("{service} knows no request of type {}", request.head.kind)),
        };
        body["in_reply_to"] = in_reply_to.into();
        let kind = body["type"].as_str().unwrap_or_default().to_owned();
        let head = Head { kind, msg_id: None, in_reply_to: Some(in_reply_to) };
        let body = RawValue::from_string(body.to_string()).expect("a value is JSON");
        Some(Envelope { src: request.dest.clone(), dest: request.src.clone(), body, head })
    }
}

fn error(code: u64, text: String) -> Value {
    json!({ "type": "error", "code": code, "text": text })
}

/// Values by their keys, which are JSON as text.
type Store = BTreeMap<String, Value>;

/// A request to a store.
struct Asked {
    key: String,
    does: Does,
}

enum Does {
    Read,
    Write(Value),
    Swap { from: Value, to: Value, creates: bool },
}

impl Asked {
    fn of(kind: &str, body: &Value) -> Option<Asked> {
        let field = |name: &str| body[name].clone();
        let does = match kind {
            "read" => Does::Read,
            "write" => Does::Write(field("value")),
            "cas" => Does::Swap {
                from: field("from"),
                to: field("to"),
                creates: body["create_if_not_exists"] == Value::Bool(true),
            },
            _ => return None,
        };
        Some(Asked { key: body["key"].to_string(), does })
    }

    /// What it changes the value of its key to, if it does, and the answer.
    fn on(&self, found: Option<&Value>) -> (Option<Value>, Value) {
        match (&self.does, found) {
            (Does::Write(value), _) => (Some(value.clone()), json!({ "type": "write_ok" })),
            (Does::Read, Some(value)) => (None, json!({ "type": "read_ok", "value": value })),
            (Does::Swap { to, creates: true, .. }, None) => (Some(to.clone()), json!({ "type": "cas_ok" })),
            (Does::Read | Does::Swap { .. }, None) => (None, error(20, "key does not exist".to_owned())),
            (Does::Swap { from, to, .. }, Some(value)) if from == value => {
                (Some(to.clone()), json!({ "type": "cas_ok" }))
            }
            (Does::Swap { from, .. }, Some(value)) => (None, error(22, format!("current value {value} is not {from}"))),
        }
    }
}

/// All changes have one order, and who asks never goes back in it, but may be behind. Only the latest state is changed.
#[derive(Default)]
struct Sequential {
    /// By key: the number of the state in which it got a value, and the value, in order.
    versions: BTreeMap<String, Vec<(u64, Value)>>,
    latest: u64,
    /// The number of the state that each has seen last.
    seen: BTreeMap<String, u64>,
}

impl Sequential {
    fn answer(&mut self, client: &str, asked: Asked, draw: u64) -> Value {
        let seen = self.seen.entry(client.to_owned()).or_default();
        let oldest = (*seen).max(self.latest.saturating_sub(STATES - 1));
        let versions = self.versions.entry(asked.key.clone()).or_default();
        let at = |state: u64| versions.iter().rev().find(|(since, _)| *since <= state).map(|(_, value)| value);
        let chosen = oldest + rng::below(draw, self.latest - oldest + 1);
        let (change, body) = asked.on(at(chosen));
        if change.is_none() || change.as_ref() == at(chosen) {
            *seen = chosen;
            return body;
        }
        let (change, body) = asked.on(at(self.latest));
        if let Some(value) = change {
            self.latest += 1;
            versions.push((self.latest, value));
            // The last one that was older than any state still in use is needed, and none before it.
            let old = versions.iter().filter(|(since, _)| since + STATES <= self.latest).count();
            versions.drain(..old.saturating_sub(1));
        }
        *seen = self.latest;
        body
    }
}

/// One of several stores that take each other's values when they are newer. Each goes by a clock that counts its writes
/// (Lamport 1978).
#[derive(Default)]
struct Replica {
    clock: u64,
    values: BTreeMap<String, (u64, Value)>,
}

impl Replica {
    fn merge(&mut self, other: &Replica) {
        self.clock = self.clock.max(other.clock);
        for (key, theirs) in &other.values {
            // Of two writes at one time the larger text wins: everywhere the same.
            let text = |value: &Value| value.to_string();
            let is_newer = |ours: &(u64, Value)| match theirs.0.cmp(&ours.0) {
                Ordering::Equal => theirs.1 != ours.1 && text(&theirs.1) > text(&ours.1),
                order => order.is_gt(),
            };
            if self.values.get(key).is_none_or(is_newer) {
                self.values.insert(key.clone(), theirs.clone());
            }
        }
    }

    fn answer(&mut self, asked: Asked) -> Value {
        let (change, body) = asked.on(self.values.get(&asked.key).map(|(_, value)| value));
        if let Some(value) = change {
            self.values.insert(asked.key, (self.clock, value));
            self.clock += 1;
        }
        body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks as a node, and returns the answer without its number.
    fn ask(provided: &mut Provided, src: &str, service: &str, body: Value) -> Value {
        let head = Head { kind: body["type"].as_str().unwrap().to_owned(), msg_id: Some(4), in_reply_to: None };
        let body = RawValue::from_string(body.to_string()).unwrap();
        let request = Envelope { src: src.to_owned(), dest: service.to_owned(), body, head };
        let answer = provided.answer(7, &request).unwrap();
        assert_eq!((answer.src.as_str(), answer.dest.as_str(), answer.head.in_reply_to), (service, src, Some(4)));
        let mut body: Value = serde_json::from_str(answer.body.get()).unwrap();
        body.as_object_mut().unwrap().remove("in_reply_to");
        body
    }

    #[test]
    fn stores_answer_as_maelstrom_says() {
        for service in ["lin-kv", "seq-kv"] {
            let provided = &mut Provided::default();
            let code = |answer: Value| answer["code"].as_u64();
            let mut of = |body| ask(provided, "n1", service, body);
            let cas = |from: Value, creates: bool| json!({ "type": "cas", "key": "k", "from": from, "to": [1], "create_if_not_exists": creates });
            assert_eq!(code(of(json!({ "type": "read", "key": "k" }))), Some(20));
            assert_eq!(code(of(cas(json!(null), false))), Some(20));
            assert_eq!(of(cas(json!(null), true)), json!({ "type": "cas_ok" }));
            assert_eq!(code(of(cas(json!([2]), true))), Some(22));
            assert_eq!(of(json!({ "type": "read", "key": "k" })), json!({ "type": "read_ok", "value": [1] }));
            assert_eq!(code(of(json!({ "type": "ts" }))), Some(10));
        }
    }

    #[test]
    fn timestamps_grow() {
        let provided = &mut Provided::default();
        let ts: Vec<Value> =
            (0..3).map(|_| ask(provided, "n1", "lin-tso", json!({ "type": "ts" }))["ts"].take()).collect();
        assert_eq!(ts, [json!(0), json!(1), json!(2)]);
    }

    /// A node that writes 1, 2, 3, ... and others that read.
    fn reads(service: &str) -> Vec<Vec<u64>> {
        let provided = &mut Provided::default();
        let mut seen = vec![Vec::new(); 3];
        for value in 1..=200 {
            ask(provided, "n0", service, json!({ "type": "write", "key": 1, "value": value }));
            for (node, seen) in seen.iter_mut().enumerate() {
                let answer = ask(provided, &format!("n{node}"), service, json!({ "type": "read", "key": 1 }));
                seen.push(answer["value"].as_u64().unwrap_or(0));
            }
        }
        seen
    }

    #[test]
    fn who_reads_sequentially_is_behind_and_never_goes_back() {
        let sequential = reads("seq-kv");
        assert!(sequential.iter().all(|values| values.is_sorted()));
        assert_eq!(sequential[0], (1..=200).collect::<Vec<_>>(), "its own writes are seen");
        assert!(sequential[1].iter().zip(1..).any(|(seen, written)| *seen < written), "others may be behind");
        assert!(!reads("lww-kv").iter().any(|values| values.is_sorted()), "the last write wins only in the end");
        assert!(reads("lin-kv").iter().all(|values| values.iter().copied().eq(1..=200)));
    }
}
