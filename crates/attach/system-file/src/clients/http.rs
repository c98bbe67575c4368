//! A client for stores with an HTTP interface, whose requests the system file describes.
//!
//! Each request has its own connection. If a server closed an idle connection at the same time, the outcome of the next
//! request on it would be unknown.

use super::{
    ClientFailure, ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreOutcome,
    StoreRequest, StoreResponse, find_node, http_connection, malformed_response, parse_written_value,
};
use crate::http_spec::{HttpSpec, RequestTemplate, ResponseMeaning, with_operation};
use hyper::header::LOCATION;
use hyper::{Request, Uri};
use schism_checks::history::Access;
use schism_linux::{DATA_DIR, Placeholders};
use schism_scenario::HostSettings;
use schism_service::{ClusterLayout, PlaceholderDefinitions};
use schism_trace::HostId;
use schism_trace::kv::{Key, Op, Response, Value};
use serde_json::Value as Json;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

pub(super) struct HttpClient {
    hosts: Rc<dyn ClientHosts>,
    spec: HttpSpec,
    host_settings: HostSettings,
    placeholders: BTreeMap<HostId, Placeholders>,
    /// The progress of each kind of request, by name.
    progress: RefCell<BTreeMap<String, Progress>>,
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
struct Progress {
    stage: Stage,
    last: String,
}

impl Progress {
    /// Explains why no request of this `kind` has succeeded, if any was attempted.
    fn describe_failure(&self, kind: &str) -> Option<String> {
        let last = &self.last;
        match self.stage {
            Stage::Unsent | Stage::Succeeded => None,
            Stage::Connecting => Some(format!(
                "no {kind} succeeded: {last}; a node must listen on that port of {{address}} or 0.0.0.0"
            )),
            Stage::Sent | Stage::Responded => Some(format!("no {kind} succeeded: {last}")),
        }
    }
}

/// A request that has received a response.
struct Exchange {
    /// The method and the URL.
    sent: String,
    /// The description of the response.
    returned: String,
    response: hyper::Response<String>,
}

impl Exchange {
    fn new(sent: String, response: hyper::Response<String>) -> Exchange {
        let returned = format!(
            "returned {} with the body `{:.200}`",
            response.status(),
            response.body().trim()
        );
        Exchange {
            sent,
            returned,
            response,
        }
    }

    fn describe(&self) -> String {
        format!("{} {}", self.sent, self.returned)
    }

    fn location(&self) -> Option<Uri> {
        let header = self.response.headers().get(LOCATION)?;
        Uri::try_from(header.as_bytes()).ok()
    }

    fn invalid_value(&self) -> StoreError {
        StoreError::Invalid(format!("{}, which no client wrote", self.describe()))
    }

    fn status_and_body(&self) -> String {
        format!("{} {:.200}", self.response.status(), self.response.body())
    }
}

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

        HttpClient {
            hosts,
            spec: spec.clone(),
            host_settings: definitions.hosts.clone(),
            placeholders,
            progress: RefCell::default(),
            failure: OnceCell::new(),
            writes: RefCell::default(),
        }
    }

    fn find_node(&self, url: &Uri) -> Option<HostId> {
        find_node(self.placeholders.keys().copied(), &self.host_settings, url)
    }

    /// Returns `true` if `location` is another node, alone or with the path of `url`. Any other path may be the result
    /// of the request.
    fn names_other_node(&self, location: &Uri, url: &Uri) -> bool {
        let is_other = |node: HostId| self.find_node(url) != Some(node);
        self.find_node(location).is_some_and(is_other) && [url.path(), "/"].contains(&location.path())
    }

    fn fail(&self, problem: String) -> StoreError {
        self.failure.get_or_init(|| problem);
        StoreError::Indeterminate
    }

    fn record_progress(&self, request: StoreRequest<'_>, stage: Stage, describe: impl FnOnce() -> String) {
        // The warm-up does not wait for these.
        if matches!(request, StoreRequest::KeyValue(Op::Delete { .. } | Op::Cas { .. })) {
            return;
        }

        let mut by_kind = self.progress.borrow_mut();
        let progress = by_kind.entry(request.kind().to_owned()).or_default();
        if stage >= progress.stage {
            progress.stage = stage;
            progress.last = describe();
        }
    }

    fn record_write(&self, request: StoreRequest<'_>, update: impl FnOnce(&mut WriteAttempts)) {
        if let StoreRequest::KeyValue(Op::Put { value, .. } | Op::Cas { new: value, .. }) = request {
            update(self.writes.borrow_mut().entry(value).or_default());
        }
    }

    /// Returns the value in the body of a successful response to the `kind` of request that `template` describes.
    fn read_field(
        &self,
        kind: &str,
        template: &RequestTemplate,
        placeholders: &Placeholders,
        exchange: &Exchange,
    ) -> Result<Json, StoreError> {
        let configuration_error = |remedy: &str| Err(self.fail(format!("{}, {remedy}", exchange.describe())));
        let pointer = template
            .value
            .as_ref()
            .map(|pointer| placeholders.expand(pointer).expect("it was validated"));

        match select_field(exchange.response.body(), pointer.as_deref()) {
            Ok(field) => Ok(field),
            Err(ValueError::MissingField) if template.optional => Ok(Json::Null),
            Err(ValueError::MissingField) => configuration_error(&format!(
                "which has no field `{}`; correct `value` of `{kind}`, or add `optional = true` if the store omits the \
                 field for an absent key",
                pointer.unwrap_or_default()
            )),
            Err(ValueError::NeedsPointer) => configuration_error(&format!(
                r#"so `{kind}` needs a JSON pointer, such as value = "/value""#
            )),
            Err(ValueError::Invalid) => Err(exchange.invalid_value()),
        }
    }

    /// Returns the value that the `field` in the response to a get holds, or `None` if the key is absent.
    fn read_value(&self, field: &Json, exchange: &Exchange) -> Result<Option<Value>, StoreError> {
        if field.is_null() {
            return Ok(None);
        }

        let value = field.as_u64().ok_or_else(|| exchange.invalid_value())?;
        self.check_not_refused(value, exchange)?;
        Ok(Some(value))
    }

    /// Fails if a get has returned a value whose writes were all refused. The checkers would report only the
    /// consequences, and not that `refused` may be wrong.
    fn check_not_refused(&self, value: Value, get: &Exchange) -> Result<(), StoreError> {
        let writes = self.writes.borrow();
        let Some(write) = writes.get(&value).filter(|write| write.unrefused == 0) else {
            return Ok(());
        };

        let refusals: Vec<&str> = write.refusals.values().map(String::as_str).collect();
        Err(StoreError::Invalid(format!(
            "{}, although the write of that value was refused: {}. If such a write can take effect, remove its \
             response from `refused`",
            get.describe(),
            refusals.join("; ")
        )))
    }

    async fn execute(&self, invocation: &StoreInvocation<'_>) -> Result<StoreResponse, StoreError> {
        let op = invocation.request;
        let Some(template) = self.spec.template(op) else {
            return Err(self.fail(format!("no request describes `{op}`")));
        };
        let placeholders = with_operation(self.placeholders[&invocation.node].clone(), op);
        let (request, url) = match self.spec.request(template, op).build(&placeholders) {
            Ok(built) => built,
            Err(error) => return Err(self.fail(error.to_string())),
        };
        let Some(node) = self.find_node(&url) else {
            return Err(self.fail(format!("the host of {url} is not a node")));
        };

        let body_text = match request.body().as_str() {
            "" => String::new(),
            body => format!(" with the body `{body}`"),
        };
        let exchange = self.send(invocation, node, request, &url).await?;
        self.record_progress(op, Stage::Responded, || exchange.describe());
        let description = format!("{}{body_text} {}", exchange.sent, exchange.returned);
        invocation.exchange.set(Some(description));

        let outcome = self.interpret(invocation, template, &placeholders, &url, &exchange)?;
        self.record_progress(op, Stage::Succeeded, String::new);
        Ok(StoreResponse {
            outcome,
            responder: node,
            term: 0,
        })
    }

    /// Connects from `node` to its own port in the URL of `template`.
    async fn connect_locally(&self, node: HostId, template: &RequestTemplate) -> io::Result<()> {
        let placeholders = self.placeholders[&node].clone().with("value", 0);
        let url = placeholders.expand(&template.url).map_err(io::Error::other)?;
        let url: Uri = url.parse().map_err(io::Error::other)?;
        self.hosts.connect(node, node, port_of(&url)).await.map(drop)
    }

    /// Sends a request to `node` on a new connection, and records how far it gets.
    async fn send(
        &self,
        invocation: &StoreInvocation<'_>,
        node: HostId,
        request: Request<String>,
        url: &Uri,
    ) -> Result<Exchange, StoreError> {
        let op = invocation.request;
        let sent = format!("{} {url}", request.method());

        let port = port_of(url);
        let mut connection = match http_connection::connect(&*self.hosts, invocation.client_host, node, port).await {
            Ok(connection) => connection,
            Err(error) => {
                self.record_progress(op, Stage::Connecting, || format!("{sent} failed: {error}"));
                return Err(invocation.fail(StoreError::Refused, error));
            }
        };

        // Record the attempt as unanswered before it is sent, because a timeout drops this future. A write counts as
        // possibly applied until a response refuses it.
        invocation.is_sent.set(true);
        self.record_write(op, |write| write.unrefused += 1);
        self.record_progress(op, Stage::Sent, || {
            format!("{sent} got no response within {:?}", invocation.timeout)
        });
        let error = match http_connection::send(&mut connection, request).await {
            Ok(response) => return Ok(Exchange::new(sent, response)),
            Err(error) => error,
        };

        // A response that is not valid HTTP is reported. Any other error leaves the outcome unknown.
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<hyper::Error>());
        if let Some(cause) = cause
            && cause.is_parse()
        {
            return Err(malformed_response(invocation.node, op, cause));
        }
        self.record_progress(op, Stage::Sent, || format!("{sent} failed: {error}"));
        Err(invocation.fail(StoreError::Indeterminate, error))
    }

    /// Returns the outcome that the response from `url` stands for.
    fn interpret(
        &self,
        invocation: &StoreInvocation<'_>,
        template: &RequestTemplate,
        placeholders: &Placeholders,
        url: &Uri,
        exchange: &Exchange,
    ) -> Result<StoreOutcome, StoreError> {
        let request = invocation.request;
        let names_other_node = exchange
            .location()
            .is_some_and(|location| self.names_other_node(&location, url));
        let meaning = self
            .spec
            .classify(template, request, &exchange.response, placeholders, names_other_node);
        let is_success = match meaning {
            ResponseMeaning::Success => true,
            ResponseMeaning::Absent | ResponseMeaning::Mismatch => false,
            ResponseMeaning::Refused => return Err(self.record_refusal(invocation, exchange)),
            ResponseMeaning::Unknown => {
                return Err(invocation.fail(StoreError::Indeterminate, exchange.status_and_body()));
            }
        };
        let field = || self.read_field(request.kind(), template, placeholders, exchange);

        let op = match request {
            StoreRequest::KeyValue(op) => op,
            StoreRequest::Call(call) => {
                let has_result = is_success && call.access != Access::Update;
                return Ok(StoreOutcome::Json(if has_result { field()? } else { Json::Null }));
            }
        };
        Ok(StoreOutcome::KeyValue(match op {
            Op::Get { .. } if is_success => Response::Value(self.read_value(&field()?, exchange)?),
            Op::Get { .. } => Response::Value(None),
            Op::Cas { .. } if is_success => Response::Swapped,
            Op::Cas { .. } => Response::Unmatched,
            Op::Put { .. } | Op::Delete { .. } => Response::Done,
        }))
    }

    /// Records that a request was refused, and returns its error, which is a redirection if the response names a node.
    fn record_refusal(&self, invocation: &StoreInvocation<'_>, exchange: &Exchange) -> StoreError {
        self.record_write(invocation.request, |write| {
            write.unrefused -= 1;
            write
                .refusals
                .entry(exchange.status_and_body())
                .or_insert_with(|| exchange.describe());
        });

        let leader = exchange.location().and_then(|url| self.find_node(&url));
        let error = leader.map_or(StoreError::Refused, StoreError::Redirected);
        invocation.fail(error, exchange.status_and_body())
    }
}

fn port_of(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(80)
}

/// Returns the value in the body of a successful response. `pointer` locates it in a JSON object. An empty body is null.
fn select_field(body: &str, pointer: Option<&str>) -> Result<Json, ValueError> {
    if body.trim().is_empty() {
        return Ok(Json::Null);
    }
    let json: Json = serde_json::from_str(body).map_err(|_| ValueError::Invalid)?;
    if json.is_object() && pointer.is_none() {
        return Err(ValueError::NeedsPointer);
    }

    // The empty pointer selects the whole document.
    match (json.pointer(pointer.unwrap_or_default()), &json) {
        (Some(field), _) => Ok(unquote_numbers(field)),
        (None, Json::Null) => Ok(Json::Null),
        (None, Json::Object(_) | Json::Array(_)) => Err(ValueError::MissingField),
        (None, _) => Err(ValueError::Invalid),
    }
}

/// Replaces the strings that hold a written value with that number, and the empty string with null.
fn unquote_numbers(field: &Json) -> Json {
    match field {
        Json::String(text) if text.is_empty() => Json::Null,
        Json::String(text) => parse_written_value(text.as_bytes()).map_or_else(|| field.clone(), Json::from),
        Json::Array(items) => items.iter().map(unquote_numbers).collect(),
        _ => field.clone(),
    }
}

impl StoreClient for HttpClient {
    fn perform<'a>(
        &'a self,
        invocation: &'a StoreInvocation<'_>,
    ) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    /// A node is ready once it responds, even with a refusal, because a follower need not serve reads.
    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(async move {
            // Not every model has a read, so any other node is ready once it accepts a connection.
            if let Some(template) = self.spec.operations.values().next() {
                return self.connect_locally(node, template).await.map(|()| NodeStatus::READY);
            }

            let get = StoreRequest::KeyValue(Op::Get { key: Key(0) });
            let read = StoreInvocation::new(0, node, node, get, Duration::ZERO);
            let _ = self.execute(&read).await;
            if read.is_sent.get() {
                Ok(NodeStatus::READY)
            } else {
                Err(io::ErrorKind::ConnectionRefused.into())
            }
        })
    }

    fn supports(&self, op: Op) -> bool {
        self.spec.template(StoreRequest::KeyValue(op)).is_some()
    }

    fn check_health(&self) -> Result<(), ClientFailure> {
        match self.failure.get() {
            Some(problem) => Err(ClientFailure::Protocol(problem.clone())),
            None => Ok(()),
        }
    }

    fn describe_unserved(&self) -> Option<String> {
        let by_kind = self.progress.borrow();
        by_kind
            .iter()
            .find_map(|(kind, progress)| progress.describe_failure(kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn value_is_a_number_or_a_string_in_the_body_or_at_the_pointer() {
        for (body, pointer, expected) in [
            ("7\n", None, Ok(json!(7))),
            ("\"7\"", None, Ok(json!(7))),
            ("", None, Ok(Json::Null)),
            ("null", None, Ok(Json::Null)),
            (r#"{"kv": {"value": "7"}}"#, Some("/kv/value"), Ok(json!(7))),
            (r#"{"k1": ""}"#, Some("/k1"), Ok(Json::Null)),
            ("{}", Some("/value"), Err(ValueError::MissingField)),
            (r#"{"value": 7}"#, None, Err(ValueError::NeedsPointer)),
            ("7", Some("/value"), Err(ValueError::Invalid)),
            ("7\0\0", None, Err(ValueError::Invalid)),
            (r#"["7", 8]"#, None, Ok(json!([7, 8]))),
            (r#"{"value": "x"}"#, Some("/value"), Ok(json!("x"))),
        ] {
            assert_eq!(select_field(body, pointer), expected, "{body}");
        }
    }
}
