//! The services that Maelstrom provides to nodes (see its `doc/services.md`): linearizable, sequentially consistent and
//! last-write-wins stores of JSON values, and a timestamp oracle.
//!
//! The services are reachable from every node regardless of partitions. Their messages have the latency of a link
//! within a data centre and are subject to per-message faults. All nondeterministic choices are derived from the seed.

use super::output_parser::{BodyHeader, Envelope};
use schism::rng;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The number of recent states from which the sequentially consistent store may serve a request.
const SEQ_KV_WINDOW: u64 = 32;
/// The number of replicas of the last-write-wins store.
const LWW_REPLICAS: usize = 5;

/// Returns `true` if `name` is the name of a built-in service.
pub(crate) fn is_service(name: &str) -> bool {
    matches!(name, "lin-kv" | "seq-kv" | "lww-kv" | "lin-tso")
}

/// The state of the built-in services in one run.
#[derive(Default)]
pub(crate) struct BuiltinServices {
    linearizable: JsonStore,
    sequential: SequentialStore,
    replicas: [LwwReplica; LWW_REPLICAS],
    next_timestamp: u64,
    request_count: u64,
}

impl BuiltinServices {
    /// Handles a request and returns the response. As in Maelstrom, the request needs no `msg_id`.
    pub(crate) fn handle(&mut self, seed: u64, request: &Envelope) -> Envelope {
        self.request_count += 1;
        let samples = [0, 1, 2].map(|index| rng::hash(seed, &[0x7365_7276, self.request_count, index]));
        let request_body: Value = serde_json::from_str(request.body.get()).unwrap_or_default();
        let store_request = StoreRequest::parse(&request.header.kind, &request_body);
        let mut body = match (request.dest.as_str(), store_request) {
            ("lin-tso", _) if request.header.kind == "ts" => {
                self.next_timestamp += 1;
                json!({ "type": "ts_ok", "ts": self.next_timestamp - 1 })
            }
            ("lin-kv", Some(store_request)) => {
                let (change, body) = store_request.evaluate(self.linearizable.get(&store_request.key));
                self.linearizable.extend(change.map(|value| (store_request.key, value)));
                body
            }
            ("seq-kv", Some(store_request)) => self.sequential.handle(&request.src, store_request, samples[0]),
            ("lww-kv", Some(store_request)) => {
                let [from, to, replica] = samples.map(|sample| rng::scale_below(sample, LWW_REPLICAS as u64) as usize);
                let gossip = std::mem::take(&mut self.replicas[from]);
                self.replicas[to].merge(&gossip);
                self.replicas[from] = gossip;
                self.replicas[replica].handle(store_request)
            }
            (service, _) => error_body(
                10,
                format!("{service} does not support requests of type {}", request.header.kind),
            ),
        };
        body["in_reply_to"] = request_body["msg_id"].clone();
        let header = BodyHeader::from_body(&body);
        let body = RawValue::from_string(body.to_string()).expect("a serialized `Value` is valid JSON");
        Envelope {
            src: request.dest.clone(),
            dest: request.src.clone(),
            body,
            header,
        }
    }
}

fn error_body(code: u64, text: String) -> Value {
    json!({ "type": "error", "code": code, "text": text })
}

/// Values by JSON-encoded key.
type JsonStore = BTreeMap<String, Value>;

struct StoreRequest {
    key: String,
    op: StoreOp,
}

enum StoreOp {
    Read,
    Write(Value),
    Cas {
        from: Value,
        to: Value,
        create_if_missing: bool,
    },
}

impl StoreRequest {
    fn parse(kind: &str, body: &Value) -> Option<StoreRequest> {
        let field = |name: &str| body[name].clone();
        let op = match kind {
            "read" => StoreOp::Read,
            "write" => StoreOp::Write(field("value")),
            "cas" => StoreOp::Cas {
                from: field("from"),
                to: field("to"),
                create_if_missing: body["create_if_not_exists"] == Value::Bool(true),
            },
            _ => return None,
        };
        Some(StoreRequest {
            key: body["key"].to_string(),
            op,
        })
    }

    /// Evaluates the request against the key's current value. Returns the new value, if it changes, and the response.
    fn evaluate(&self, current: Option<&Value>) -> (Option<Value>, Value) {
        match (&self.op, current) {
            (StoreOp::Write(value), _) => (Some(value.clone()), json!({ "type": "write_ok" })),
            (StoreOp::Read, Some(value)) => (None, json!({ "type": "read_ok", "value": value })),
            (
                StoreOp::Cas {
                    to,
                    create_if_missing: true,
                    ..
                },
                None,
            ) => (Some(to.clone()), json!({ "type": "cas_ok" })),
            (StoreOp::Read | StoreOp::Cas { .. }, None) => (None, error_body(20, "key does not exist".to_owned())),
            (StoreOp::Cas { from, to, .. }, Some(value)) if from == value => {
                (Some(to.clone()), json!({ "type": "cas_ok" }))
            }
            (StoreOp::Cas { from, .. }, Some(value)) => {
                (None, error_body(22, format!("current value {value} is not {from}")))
            }
        }
    }
}

/// A sequentially consistent store. Updates are totally ordered and always apply to the latest state. A client may read
/// an older state, but never one older than a state that it has already seen.
#[derive(Default)]
struct SequentialStore {
    /// The history of each key as (state number, value) pairs in ascending order.
    versions: BTreeMap<String, Vec<(u64, Value)>>,
    latest: u64,
    /// The number of the last state that each client has seen.
    seen: BTreeMap<String, u64>,
}

impl SequentialStore {
    fn handle(&mut self, client: &str, request: StoreRequest, sample: u64) -> Value {
        let seen = self.seen.entry(client.to_owned()).or_default();
        let oldest = (*seen).max(self.latest.saturating_sub(SEQ_KV_WINDOW - 1));
        let versions = self.versions.entry(request.key.clone()).or_default();
        let value_at = |state: u64| {
            versions
                .iter()
                .rev()
                .find(|(since, _)| *since <= state)
                .map(|(_, value)| value)
        };
        let chosen = oldest + rng::scale_below(sample, self.latest - oldest + 1);
        let (change, body) = request.evaluate(value_at(chosen));
        if change.is_none() || change.as_ref() == value_at(chosen) {
            *seen = chosen;
            return body;
        }
        let (change, body) = request.evaluate(value_at(self.latest));
        if let Some(value) = change {
            self.latest += 1;
            versions.push((self.latest, value));
            // Of the versions older than the window, keep only the newest.
            let old = versions
                .iter()
                .filter(|(since, _)| since + SEQ_KV_WINDOW <= self.latest)
                .count();
            versions.drain(..old.saturating_sub(1));
        }
        *seen = self.latest;
        body
    }
}

/// A last-write-wins replica. Replicas merge values by timestamp, using a logical clock that counts writes (Lamport
/// 1978).
#[derive(Default)]
struct LwwReplica {
    clock: u64,
    values: BTreeMap<String, (u64, Value)>,
}

impl LwwReplica {
    fn merge(&mut self, other: &LwwReplica) {
        self.clock = self.clock.max(other.clock);
        for (key, theirs) in &other.values {
            // Break ties by the serialized value, so that all replicas pick the same winner.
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

    fn handle(&mut self, request: StoreRequest) -> Value {
        let (change, body) = request.evaluate(self.values.get(&request.key).map(|(_, value)| value));
        if let Some(value) = change {
            self.values.insert(request.key, (self.clock, value));
            self.clock += 1;
        }
        body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a request from node `src` and returns the response body without `in_reply_to`.
    fn call(services: &mut BuiltinServices, src: &str, service: &str, mut body: Value) -> Value {
        body["msg_id"] = 4.into();
        let header = BodyHeader::from_body(&body);
        let body = RawValue::from_string(body.to_string()).unwrap();
        let request = Envelope {
            src: src.to_owned(),
            dest: service.to_owned(),
            body,
            header,
        };
        let response = services.handle(7, &request);
        assert_eq!(
            (
                response.src.as_str(),
                response.dest.as_str(),
                response.header.in_reply_to
            ),
            (service, src, Some(4))
        );
        let mut body: Value = serde_json::from_str(response.body.get()).unwrap();
        body.as_object_mut().unwrap().remove("in_reply_to");
        body
    }

    #[test]
    fn stores_respond_as_maelstrom_specifies() {
        for service in ["lin-kv", "seq-kv"] {
            let services = &mut BuiltinServices::default();
            let code = |response: Value| response["code"].as_u64();
            let mut send = |body| call(services, "n1", service, body);
            let cas = |from: Value, creates: bool| json!({ "type": "cas", "key": "k", "from": from, "to": [1], "create_if_not_exists": creates });
            assert_eq!(code(send(json!({ "type": "read", "key": "k" }))), Some(20));
            assert_eq!(code(send(cas(json!(null), false))), Some(20));
            assert_eq!(send(cas(json!(null), true)), json!({ "type": "cas_ok" }));
            assert_eq!(code(send(cas(json!([2]), true))), Some(22));
            assert_eq!(
                send(json!({ "type": "read", "key": "k" })),
                json!({ "type": "read_ok", "value": [1] })
            );
            assert_eq!(code(send(json!({ "type": "ts" }))), Some(10));
        }
    }

    #[test]
    fn timestamps_increase() {
        let services = &mut BuiltinServices::default();
        let ts: Vec<Value> = (0..3)
            .map(|_| call(services, "n1", "lin-tso", json!({ "type": "ts" }))["ts"].take())
            .collect();
        assert_eq!(ts, [json!(0), json!(1), json!(2)]);
    }

    /// Writes 1, 2, 3, ... from one node and returns the values that each node reads after each write.
    fn observed_values(service: &str) -> Vec<Vec<u64>> {
        let services = &mut BuiltinServices::default();
        let mut seen = vec![Vec::new(); 3];
        for value in 1..=200 {
            call(
                services,
                "n0",
                service,
                json!({ "type": "write", "key": 1, "value": value }),
            );
            for (node, seen) in seen.iter_mut().enumerate() {
                let response = call(
                    services,
                    &format!("n{node}"),
                    service,
                    json!({ "type": "read", "key": 1 }),
                );
                seen.push(response["value"].as_u64().unwrap_or(0));
            }
        }
        seen
    }

    #[test]
    fn sequential_reads_may_lag_but_are_monotonic() {
        let sequential = observed_values("seq-kv");
        assert!(sequential.iter().all(|values| values.is_sorted()));
        assert_eq!(
            sequential[0],
            (1..=200).collect::<Vec<_>>(),
            "a node reads its own writes"
        );
        assert!(
            sequential[1].iter().zip(1..).any(|(seen, written)| *seen < written),
            "other nodes may lag"
        );
        assert!(
            !observed_values("lww-kv").iter().any(|values| values.is_sorted()),
            "last-write-wins reads are not monotonic"
        );
        assert!(
            observed_values("lin-kv")
                .iter()
                .all(|values| values.iter().copied().eq(1..=200))
        );
    }
}
