//! The services that Maelstrom provides to nodes (see its `doc/services.md`): linearizable, sequentially consistent and
//! last-write-wins stores of JSON values, and a timestamp oracle.
//!
//! The services are reachable from every node regardless of partitions. Their messages have the latency of a link
//! within a data centre and are subject to per-message faults. All nondeterministic choices are derived from the seed.

use super::lin_kv_messages::{KEY_DOES_NOT_EXIST, PRECONDITION_FAILED};
use super::output_parser::Envelope;
use schism_trace::rng;
use serde_json::{Value, json};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The number of recent states from which the sequentially consistent store may serve a request.
const SEQ_KV_WINDOW: u64 = 32;
/// The number of replicas of the last-write-wins store.
const LWW_REPLICAS: usize = 5;
/// The key of the services' random choices: "serv" in ASCII.
const RANDOM_KEY: u64 = 0x7365_7276;
/// Maelstrom's error code for an unknown kind of request.
const NOT_SUPPORTED: u64 = 10;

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
        let request_body: Value = serde_json::from_str(request.body.get()).unwrap_or_default();
        let store_request = StoreRequest::parse(&request.header.kind, &request_body);

        let mut body = match (request.dest.as_str(), store_request) {
            ("lin-tso", _) if request.header.kind == "ts" => {
                let timestamp = self.next_timestamp;
                self.next_timestamp += 1;
                json!({ "type": "ts_ok", "ts": timestamp })
            }
            ("lin-kv", Some(store_request)) => self.handle_linearizable(store_request),
            ("seq-kv", Some(store_request)) => {
                let sample = self.sample(seed, 0);
                self.sequential.handle(&request.src, store_request, sample)
            }
            ("lww-kv", Some(store_request)) => self.handle_last_write_wins(seed, store_request),
            (service, _) => error_body(
                NOT_SUPPORTED,
                format!("{service} does not support requests of type {}", request.header.kind),
            ),
        };

        body["in_reply_to"] = request_body["msg_id"].clone();
        Envelope::new(&request.dest, &request.src, &body)
    }

    /// Returns the random number with this index for the current request.
    fn sample(&self, seed: u64, index: u64) -> u64 {
        rng::hash(seed, &[RANDOM_KEY, self.request_count, index])
    }

    fn handle_linearizable(&mut self, request: StoreRequest) -> Value {
        let Evaluation { change, body } = request.evaluate(self.linearizable.get(&request.key));
        if let Some(value) = change {
            self.linearizable.insert(request.key, value);
        }
        body
    }

    /// Lets one random replica gossip to another, and then passes the request to a random replica.
    fn handle_last_write_wins(&mut self, seed: u64, mut request: StoreRequest) -> Value {
        // Maelstrom's `lww-kv`, unlike its other stores, ignores `create_if_not_exists`.
        if let StoreOp::Cas { create_if_missing, .. } = &mut request.op {
            *create_if_missing = false;
        }

        let random_replica = |index| rng::scale_below(self.sample(seed, index), LWW_REPLICAS as u64) as usize;
        let from = random_replica(0);
        let to = random_replica(1);
        let serving = random_replica(2);

        let gossip = std::mem::take(&mut self.replicas[from]);
        self.replicas[to].merge(&gossip);
        self.replicas[from] = gossip;

        self.replicas[serving].handle(request)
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

/// The effect of a request on one key.
struct Evaluation {
    /// The value to store, if any.
    change: Option<Value>,
    /// The body of the response.
    body: Value,
}

impl Evaluation {
    fn unchanged(body: Value) -> Evaluation {
        Evaluation { change: None, body }
    }

    fn storing(value: &Value, body: Value) -> Evaluation {
        Evaluation {
            change: Some(value.clone()),
            body,
        }
    }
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
                // For Maelstrom, which is written in Clojure, every other value is true.
                create_if_missing: !matches!(body["create_if_not_exists"], Value::Null | Value::Bool(false)),
            },
            _ => return None,
        };
        Some(StoreRequest {
            key: body["key"].to_string(),
            op,
        })
    }

    /// Evaluates the request against the key's current value.
    fn evaluate(&self, current: Option<&Value>) -> Evaluation {
        let missing = || Evaluation::unchanged(error_body(KEY_DOES_NOT_EXIST, "key does not exist".to_owned()));

        match &self.op {
            StoreOp::Write(value) => Evaluation::storing(value, json!({ "type": "write_ok" })),
            StoreOp::Read => match current {
                Some(value) => Evaluation::unchanged(json!({ "type": "read_ok", "value": value })),
                None => missing(),
            },
            StoreOp::Cas {
                from,
                to,
                create_if_missing,
            } => match current {
                None if !create_if_missing => missing(),
                Some(value) if value != from => {
                    let text = format!("current value {value} is not {from}");
                    Evaluation::unchanged(error_body(PRECONDITION_FAILED, text))
                }
                _ => Evaluation::storing(to, json!({ "type": "cas_ok" })),
            },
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
    /// Serves a request. States are numbered by their updates, and the random `sample` selects how stale a read is.
    fn handle(&mut self, client: &str, request: StoreRequest, sample: u64) -> Value {
        // A request that changes nothing may be served from a random recent state.
        let recent_state = self.choose_recent_state(client, sample);
        let recent_value = self.value_at(&request.key, recent_state);
        let on_recent = request.evaluate(recent_value);
        let changes_nothing = on_recent.change.is_none() || on_recent.change.as_ref() == recent_value;
        if changes_nothing {
            self.seen.insert(client.to_owned(), recent_state);
            return on_recent.body;
        }

        // An update is evaluated again, against the latest state.
        let on_latest = request.evaluate(self.value_at(&request.key, self.latest));
        if let Some(value) = on_latest.change {
            self.add_version(request.key, value);
        }
        self.seen.insert(client.to_owned(), self.latest);
        on_latest.body
    }

    /// Maps a random `sample` to a state within the window that is not older than the last one that `client` has seen.
    fn choose_recent_state(&self, client: &str, sample: u64) -> u64 {
        let last_seen = self.seen.get(client).copied().unwrap_or(0);
        let window_start = self.latest.saturating_sub(SEQ_KV_WINDOW - 1);
        let oldest_allowed = window_start.max(last_seen);
        let allowed_count = self.latest - oldest_allowed + 1;
        oldest_allowed + rng::scale_below(sample, allowed_count)
    }

    fn value_at(&self, key: &str, state: u64) -> Option<&Value> {
        let versions = self.versions.get(key)?;
        let (_, value) = versions.iter().rfind(|(since, _)| *since <= state)?;
        Some(value)
    }

    /// Creates the next state, in which `key` has `value`.
    fn add_version(&mut self, key: String, value: Value) {
        self.latest += 1;
        let versions = self.versions.entry(key).or_default();
        versions.push((self.latest, value));

        // Of the versions older than the window, keep only the newest.
        let expired_count = versions
            .iter()
            .filter(|(since, _)| since + SEQ_KV_WINDOW <= self.latest)
            .count();
        versions.drain(..expired_count.saturating_sub(1));
    }
}

/// A last-write-wins replica. Replicas merge values by timestamp, using a logical clock that counts writes (Lamport
/// 1978).
#[derive(Default)]
struct LwwReplica {
    clock: u64,
    values: BTreeMap<String, TimestampedValue>,
}

#[derive(Clone)]
struct TimestampedValue {
    timestamp: u64,
    value: Value,
}

impl TimestampedValue {
    fn wins_over(&self, other: &TimestampedValue) -> bool {
        let text = |value: &Value| value.to_string();
        match self.timestamp.cmp(&other.timestamp) {
            // Break ties by the serialized value, so that all replicas pick the same winner.
            Ordering::Equal => self.value != other.value && text(&self.value) > text(&other.value),
            order => order.is_gt(),
        }
    }
}

impl LwwReplica {
    fn merge(&mut self, other: &LwwReplica) {
        self.clock = self.clock.max(other.clock);
        for (key, theirs) in &other.values {
            if self.values.get(key).is_none_or(|ours| theirs.wins_over(ours)) {
                self.values.insert(key.clone(), theirs.clone());
            }
        }
    }

    fn handle(&mut self, request: StoreRequest) -> Value {
        let Evaluation { change, body } = request.evaluate(self.values.get(&request.key).map(|stored| &stored.value));
        if let Some(value) = change {
            let timestamp = self.clock;
            self.values.insert(request.key, TimestampedValue { timestamp, value });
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
        let response = services.handle(7, &Envelope::new(src, service, &body));
        assert_eq!(response.src, service);
        assert_eq!(response.dest, src);
        assert_eq!(response.header.in_reply_to, Some(4));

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
            let cas = |from: Value, creates: bool| {
                // Every cas in this test writes the same value.
                json!({ "type": "cas", "key": "k", "from": from, "to": [1], "create_if_not_exists": creates })
            };
            let cas_from = |from| cas(from, false);
            let creating_cas_from = |from| cas(from, true);

            assert_eq!(
                code(send(json!({ "type": "read", "key": "k" }))),
                Some(KEY_DOES_NOT_EXIST)
            );
            assert_eq!(code(send(cas_from(json!(null)))), Some(KEY_DOES_NOT_EXIST));

            // This creates the key with the value `[1]`.
            assert_eq!(send(creating_cas_from(json!(null))), json!({ "type": "cas_ok" }));
            assert_eq!(code(send(creating_cas_from(json!([2])))), Some(PRECONDITION_FAILED));
            assert_eq!(
                send(json!({ "type": "read", "key": "k" })),
                json!({ "type": "read_ok", "value": [1] })
            );
            assert_eq!(code(send(json!({ "type": "ts" }))), Some(NOT_SUPPORTED));
        }
    }

    #[test]
    fn last_write_wins_cas_creates_no_key() {
        let cas = json!({ "type": "cas", "key": "k", "from": 0, "to": 1, "create_if_not_exists": true });
        let response = call(&mut BuiltinServices::default(), "n1", "lww-kv", cas);
        assert_eq!(response["code"], json!(KEY_DOES_NOT_EXIST));
    }

    #[test]
    fn timestamps_increase() {
        let services = &mut BuiltinServices::default();
        for expected in 0..3 {
            let response = call(services, "n1", "lin-tso", json!({ "type": "ts" }));
            assert_eq!(response["ts"], json!(expected));
        }
    }

    /// Writes 1, 2, 3, ... from one node and returns the values that each node reads after each write.
    fn observed_values(service: &str) -> Vec<Vec<u64>> {
        let services = &mut BuiltinServices::default();
        let mut seen = vec![Vec::new(); 3];
        for value in 1..=200 {
            let write = json!({ "type": "write", "key": 1, "value": value });
            call(services, "n0", service, write);

            for (node, seen) in seen.iter_mut().enumerate() {
                let read = json!({ "type": "read", "key": 1 });
                let response = call(services, &format!("n{node}"), service, read);
                seen.push(response["value"].as_u64().unwrap_or(0));
            }
        }
        seen
    }

    #[test]
    fn sequential_reads_may_lag_but_are_monotonic() {
        // One node writes 1 to 200. `observed_values` lists, by node, what it reads after each write.
        const WRITER: usize = 0;
        const OTHER_NODE: usize = 1;

        let sequential = observed_values("seq-kv");
        assert!(sequential.iter().all(|values| values.is_sorted()));
        assert_eq!(
            sequential[WRITER],
            (1..=200).collect::<Vec<_>>(),
            "a node reads its own writes"
        );
        assert!(
            sequential[OTHER_NODE]
                .iter()
                .zip(1..)
                .any(|(seen, written)| *seen < written),
            "other nodes may lag"
        );
    }

    #[test]
    fn last_write_wins_reads_are_not_monotonic() {
        for values in observed_values("lww-kv") {
            assert!(!values.is_sorted());
        }
    }

    #[test]
    fn linearizable_reads_return_the_latest_write() {
        for values in observed_values("lin-kv") {
            assert_eq!(values, (1..=200).collect::<Vec<_>>());
        }
    }
}
