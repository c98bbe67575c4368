//! A client for key-value stores with an HTTP interface, whose requests the system file describes.
//!
//! Each request has its own connection. If a server closed an idle connection at the same time, the outcome of the next
//! request on it would be unknown.

use super::{
    ClientFailure, ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreResponse,
    find_node, http_connection, malformed_response, parse_written_value,
};
use crate::http_spec::{HttpSpec, ResponseMeaning, with_operation};
use hyper::Uri;
use hyper::header::LOCATION;
use schism::harness::{ClusterLayout, PlaceholderDefinitions};
use schism::kv::{Key, Op, Response, Value};
use schism::trace::HostId;
use schism_process::{DATA_DIR, Placeholders};
use serde_json::Value as Json;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

pub(super) struct HttpClient {
    hosts: Rc<dyn ClientHosts>,
    spec: HttpSpec,
    placeholders: BTreeMap<HostId, Placeholders>,
    /// The progress of gets and of puts.
    progress: [RefCell<Progress>; 2],
    /// The first sign that the system file does not fit the store.
    failure: OnceCell<String>,
    /// The attempts to write each value.
    writes: RefCell<BTreeMap<Value, WriteAttempts>>,
}

#[derive(Default)]
struct WriteAttempts {
    /// The number of requests that were sent and not refused.
    unrefused: u32,
    /// The first refused request with each distinct response, by that response. Any of them may have taken effect.
    refusals: BTreeMap<String, String>,
}

/// The furthest that any request of one kind has got, with the last such request and its result.
#[derive(Default)]
struct Progress(Stage, String);

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Unsent,
    Connecting,
    Sent,
    Responded,
    Succeeded,
}

/// The reason why a response has no valid value.
#[derive(Debug, PartialEq, Eq)]
enum ValueError {
    /// It is a JSON object, so the system file must say where the value is.
    NeedsPointer,
    /// It has no field at the pointer.
    MissingField,
    /// No client writes such a value.
    Invalid,
}

impl HttpClient {
    pub(super) fn new(
        hosts: Rc<dyn ClientHosts>,
        spec: &HttpSpec,
        definitions: &PlaceholderDefinitions,
        layout: &ClusterLayout,
    ) -> HttpClient {
        let for_node = |node| {
            definitions
                .placeholders(node, layout, |_| DATA_DIR.to_owned())
                .expect("lists were validated")
        };
        let placeholders = layout.nodes().into_iter().map(|node| (node, for_node(node))).collect();
        let (progress, failure, writes) = Default::default();
        HttpClient {
            hosts,
            spec: spec.clone(),
            placeholders,
            progress,
            failure,
            writes,
        }
    }

    fn find_node(&self, url: &Uri) -> Option<HostId> {
        find_node(self.placeholders.keys().copied(), url)
    }

    fn fail(&self, problem: String) -> StoreError {
        self.failure.get_or_init(|| problem);
        StoreError::Indeterminate
    }

    fn record_progress(&self, op: Op, stage: Stage, describe: impl FnOnce() -> String) {
        let mut progress = match op {
            Op::Get { .. } => self.progress[0].borrow_mut(),
            Op::Put { .. } => self.progress[1].borrow_mut(),
            Op::Delete { .. } | Op::Cas { .. } => return,
        };
        if stage >= progress.0 {
            *progress = Progress(stage, describe());
        }
    }

    fn record_write(&self, op: Op, update: impl FnOnce(&mut WriteAttempts)) {
        if let Op::Put { value, .. } | Op::Cas { new: value, .. } = op {
            update(self.writes.borrow_mut().entry(value).or_default());
        }
    }

    /// Returns the value in the response to a get. `describe` returns the request and its response.
    fn read_value(
        &self,
        body: &str,
        pointer: Option<&str>,
        describe: impl Fn() -> String,
    ) -> Result<Option<Value>, StoreError> {
        let misfit = |remedy: &str| Err(self.fail(format!("{}, {remedy}", describe())));
        let value = match parse_value(body, pointer) {
            Ok(value) => value,
            Err(ValueError::MissingField) if self.spec.get.optional => None,
            Err(ValueError::MissingField) => {
                return misfit(&format!(
                    "which has no field `{}`; correct `value` of `get`, or add `optional = true` if the store omits \
                     the field for an absent key",
                    pointer.unwrap_or_default()
                ));
            }
            Err(ValueError::NeedsPointer) => {
                return misfit(r#"so `get` needs a JSON pointer, such as value = "/value""#);
            }
            Err(ValueError::Invalid) => {
                return Err(StoreError::Invalid(format!("{}, which no client wrote", describe())));
            }
        };
        // The checkers would report only the consequences, and not that `refused` may be wrong.
        let writes = self.writes.borrow();
        match value
            .and_then(|value| writes.get(&value))
            .filter(|write| write.unrefused == 0)
        {
            Some(write) => Err(StoreError::Invalid(format!(
                "{}, although the write of that value was refused: {}. If such a write can take effect, remove \
                 its response from `refused`",
                describe(),
                Vec::from_iter(write.refusals.values().cloned()).join("; ")
            ))),
            None => Ok(value),
        }
    }

    async fn execute(&self, invocation: &StoreInvocation) -> Result<StoreResponse, StoreError> {
        let op = invocation.op;
        let template = self
            .spec
            .template(op)
            .ok_or_else(|| self.fail(format!("no request describes `{op}`")))?;
        let placeholders = with_operation(self.placeholders[&invocation.node].clone(), op);
        let built = self.spec.request(template, op).build(&placeholders);
        let (request, url) = built.map_err(|(_, problem)| self.fail(problem))?;
        let node = self
            .find_node(&url)
            .ok_or_else(|| self.fail(format!("the host of {url} is not a node")))?;
        let sent = format!("{} {url}", request.method());
        let body = Some(request.body())
            .filter(|body| !body.is_empty())
            .map(|body| format!(" with the body `{body}`"));
        let failed = |stage, error: io::Error, result| {
            self.record_progress(op, stage, || format!("{sent} failed: {error}"));
            invocation.fail(result, error)
        };
        let connected =
            http_connection::connect(&*self.hosts, invocation.client_host, node, url.port_u16().unwrap_or(80));
        let mut connection = connected
            .await
            .map_err(|error| failed(Stage::Connecting, error, StoreError::Refused))?;
        invocation.is_sent.set(true);
        self.record_write(op, |write| write.unrefused += 1);
        self.record_progress(op, Stage::Sent, || {
            format!("{sent} got no response within {:?}", invocation.timeout)
        });
        let response = http_connection::send(&mut connection, request).await;
        let response = response.map_err(|error| {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<hyper::Error>());
            match cause.filter(|cause| cause.is_parse()) {
                Some(cause) => malformed_response(invocation.node, op, cause),
                None => failed(Stage::Sent, error, StoreError::Indeterminate),
            }
        })?;
        let returned = format!(
            "returned {} with the body `{:.200}`",
            response.status(),
            response.body().trim()
        );
        let describe = || format!("{sent} {returned}");
        self.record_progress(op, Stage::Responded, describe);
        invocation
            .exchange
            .set(Some(format!("{sent}{} {returned}", body.unwrap_or_default())));
        let status = || format!("{} {:.200}", response.status(), response.body());
        let outcome = match (self.spec.classify(template, op, &response, &placeholders), op) {
            (ResponseMeaning::Unknown, _) => return Err(invocation.fail(StoreError::Indeterminate, status())),
            (ResponseMeaning::Refused, _) => {
                self.record_write(op, |write| {
                    write.unrefused -= 1;
                    write.refusals.entry(status()).or_insert_with(describe);
                });
                let location = response
                    .headers()
                    .get(LOCATION)
                    .and_then(|url| Uri::try_from(url.as_bytes()).ok());
                let leader = location.and_then(|url| self.find_node(&url));
                return Err(invocation.fail(leader.map_or(StoreError::Refused, StoreError::Redirected), status()));
            }
            (ResponseMeaning::Success, Op::Get { .. }) => {
                let pointer = template
                    .value
                    .as_ref()
                    .map(|pointer| placeholders.expand(pointer).expect("it was validated"));
                Response::Value(self.read_value(response.body(), pointer.as_deref(), describe)?)
            }
            (_, Op::Get { .. }) => Response::Value(None),
            (ResponseMeaning::Success, Op::Cas { .. }) => Response::Swapped,
            (_, Op::Cas { .. }) => Response::Unmatched,
            (_, Op::Put { .. } | Op::Delete { .. }) => Response::Done,
        };
        self.record_progress(op, Stage::Succeeded, String::new);
        Ok(StoreResponse {
            outcome,
            responder: node,
            term: 0,
        })
    }
}

/// Parses the value in the body of a successful get. It may be a JSON number or string. Nothing, `null` and the empty
/// string mean that the key is absent.
fn parse_value(body: &str, pointer: Option<&str>) -> Result<Option<Value>, ValueError> {
    let json = match (serde_json::from_str::<Json>(body), pointer) {
        _ if body.trim().is_empty() => return Ok(None),
        (Ok(Json::Object(_)), None) => return Err(ValueError::NeedsPointer),
        (Ok(json), _) => json,
        (Err(_), _) => return Err(ValueError::Invalid),
    };
    match json.pointer(pointer.unwrap_or_default()) {
        None if !json.is_object() && !json.is_array() && !json.is_null() => Err(ValueError::Invalid),
        None if !json.is_null() => Err(ValueError::MissingField),
        None | Some(Json::Null) => Ok(None),
        Some(Json::String(text)) if text.is_empty() => Ok(None),
        Some(Json::String(text)) => parse_written_value(text.as_bytes())
            .map(Some)
            .ok_or(ValueError::Invalid),
        Some(value) => value.as_u64().map(Some).ok_or(ValueError::Invalid),
    }
}

impl StoreClient for HttpClient {
    fn perform<'a>(&'a self, invocation: &'a StoreInvocation) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    /// A node is ready once it responds, even with a refusal, because a follower need not serve reads.
    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(async move {
            let read = StoreInvocation::new(0, node, node, Op::Get { key: Key(0) }, Duration::ZERO);
            let _ = self.execute(&read).await;
            let status = NodeStatus::READY;
            read.is_sent
                .get()
                .then_some(status)
                .ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
        })
    }

    fn supports(&self, op: Op) -> bool {
        self.spec.template(op).is_some()
    }

    fn check_health(&self) -> Result<(), ClientFailure> {
        self.failure
            .get()
            .cloned()
            .map(ClientFailure::Protocol)
            .map_or(Ok(()), Err)
    }

    fn describe_unserved(&self) -> Option<String> {
        ["get", "put"]
            .iter()
            .zip(&self.progress)
            .find_map(|(kind, progress)| match &*progress.borrow() {
                Progress(Stage::Unsent | Stage::Succeeded, _) => None,
                Progress(Stage::Connecting, last) => Some(format!(
                    "no {kind} succeeded: {last}; a node must listen on that port of {{address}} or 0.0.0.0"
                )),
                Progress(_, last) => Some(format!("no {kind} succeeded: {last}")),
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_a_number_or_a_string_in_the_body_or_at_the_pointer() {
        for (body, pointer, expected) in [
            ("7\n", None, Ok(Some(7))),
            ("\"7\"", None, Ok(Some(7))),
            ("", None, Ok(None)),
            ("null", None, Ok(None)),
            (r#"{"kv": {"value": "7"}}"#, Some("/kv/value"), Ok(Some(7))),
            (r#"{"k1": ""}"#, Some("/k1"), Ok(None)),
            ("{}", Some("/value"), Err(ValueError::MissingField)),
            (r#"{"value": 7}"#, None, Err(ValueError::NeedsPointer)),
            ("7", Some("/value"), Err(ValueError::Invalid)),
            ("7\0\0", None, Err(ValueError::Invalid)),
            ("-7", None, Err(ValueError::Invalid)),
            (r#"{"value": "x"}"#, Some("/value"), Err(ValueError::Invalid)),
        ] {
            assert_eq!(parse_value(body, pointer), expected, "{body}");
        }
    }
}
