//! The `[protocol]` table of a store with an HTTP interface.

use crate::clients::StoreRequest;
use hyper::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use hyper::http::uri::InvalidUri;
use hyper::{Method, Request, Response, StatusCode, Uri};
use schism_checks::history::Access;
use schism_linux::{PlaceholderError, Placeholders};
use schism_trace::kv::Op;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The requests of each operation, and the meaning of the responses.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpSpec {
    pub(crate) get: Option<RequestTemplate>,
    pub(crate) put: Option<RequestTemplate>,
    pub(crate) delete: Option<RequestTemplate>,
    pub(crate) cas: Option<RequestTemplate>,
    /// The requests of any model other than the key-value store, by the name of their operation.
    #[serde(default)]
    pub(crate) operations: BTreeMap<String, RequestTemplate>,
    /// The responses which guarantee that a request had no effect and never will.
    #[serde(default)]
    pub(crate) refused: Vec<ResponseCondition>,
    /// The responses after which the outcome is unknown, although their status says otherwise.
    #[serde(default)]
    unknown: Vec<ResponseCondition>,
    /// Headers for every request.
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

/// The request of one kind of operation.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestTemplate {
    pub method: Option<String>,
    pub url: String,
    pub body: Option<String>,
    /// Headers in addition to those of the protocol. Each replaces the protocol's header of the same name.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// The responses that mean success. The default is a status of 200 to 299, except 202.
    pub ok: Option<Vec<ResponseCondition>>,
    /// The responses which say that the key has no value. The default is 404.
    pub absent: Option<Vec<ResponseCondition>>,
    /// The responses to a compare-and-set that found another value. The default is 409 and 412.
    pub mismatch: Option<Vec<ResponseCondition>>,
    /// The JSON pointer (RFC 6901) of the value in the response to a read. The default is the whole body.
    pub value: Option<String>,
    /// Whether a response without that field means that the key is absent. Otherwise the pointer must be wrong.
    #[serde(default)]
    pub optional: bool,
}

/// A set of responses.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ResponseCondition {
    Status(u16),
    Body(BodyCondition),
}

impl<'de> Deserialize<'de> for ResponseCondition {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<ResponseCondition, D::Error> {
        let expected = r#"a status code, or a table such as { field = "/error" }"#;
        schism_scenario::number_or_table(
            deserializer,
            expected,
            ResponseCondition::Status,
            ResponseCondition::Body,
        )
    }
}

/// The responses that meet all given conditions.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BodyCondition {
    status: Option<u16>,
    /// The JSON pointer of a field that is present and not `null`.
    pub field: Option<String>,
    /// The value of that field, or of the whole body as JSON.
    pub equals: Option<Json>,
    /// Text in that field, or in the body.
    pub contains: Option<String>,
}

impl BodyCondition {
    /// Returns whether `response` meets each of `status`, `equals` and `contains` that is set. If `field` is set, it
    /// must also be present and not null.
    fn matches(&self, response: &Response<String>, placeholders: &Placeholders) -> bool {
        let expand = |text: &str| {
            placeholders
                .expand(text)
                .expect("the condition should have been validated")
        };

        // Without `field`, the pointer is empty, which selects the whole body.
        let pointer = expand(self.field.as_deref().unwrap_or_default());
        let json = serde_json::from_str::<Json>(response.body()).ok();
        let value = json.as_ref().and_then(|json| json.pointer(&pointer));

        let is_field_missing = self.field.is_some() && value.is_none_or(Json::is_null);
        if is_field_missing {
            return false;
        }

        let text = match value {
            Some(value) if self.field.is_some() => unquoted_text(value),
            _ => response.body().clone(),
        };

        let has_status = self.status.is_none_or(|status| status == response.status());
        let has_value = match &self.equals {
            None => true,
            Some(Json::String(wanted)) => value == Some(&Json::String(expand(wanted))),
            Some(wanted) => value == Some(wanted),
        };
        let has_text = self.contains.as_ref().is_none_or(|part| text.contains(&expand(part)));
        has_status && has_value && has_text
    }
}

/// Returns the content of a string, or any other value as JSON.
fn unquoted_text(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        other => other.to_string(),
    }
}

impl ResponseCondition {
    pub(crate) fn matches(&self, response: &Response<String>, placeholders: &Placeholders) -> bool {
        match self {
            ResponseCondition::Status(status) => *status == response.status(),
            ResponseCondition::Body(condition) => condition.matches(response, placeholders),
        }
    }
}

/// A mistake in the texts of a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("{error}")]
    Placeholder {
        field: &'static str,
        error: PlaceholderError,
    },
    #[error("`{url}` is not a URL: {error}")]
    InvalidUrl { url: String, error: InvalidUri },
    #[error("`{0}` does not start with http:// and a host")]
    NotHttp(Uri),
    #[error("the built-in client does not support https://")]
    Https,
    #[error(transparent)]
    UnusableUrl(hyper::http::Error),
    #[error("`{0}` is not an HTTP method")]
    InvalidMethod(String),
    #[error("`{name}: {value}` is not an HTTP header")]
    InvalidHeader { name: String, value: String },
}

impl RequestError {
    /// Returns the field of the system file that has the mistake.
    pub(crate) fn field(&self) -> &'static str {
        match self {
            RequestError::Placeholder { field, .. } => field,
            RequestError::InvalidUrl { .. }
            | RequestError::NotHttp(_)
            | RequestError::Https
            | RequestError::UnusableUrl(_) => "url",
            RequestError::InvalidMethod(_) => "method",
            RequestError::InvalidHeader { .. } => "headers",
        }
    }
}

/// The texts from which a request is built.
#[derive(Clone)]
pub(crate) struct RequestParts<'a> {
    pub method: &'a str,
    pub url: &'a str,
    pub body: &'a str,
    /// The name and the value of each header.
    pub headers: Vec<(&'a String, &'a String)>,
}

/// The meaning of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseMeaning {
    Success,
    Absent,
    Mismatch,
    Refused,
    Unknown,
}

/// Returns `true` if `status` asks a client to repeat its request elsewhere (RFC 9110, section 15.4). Servers also send
/// 301 and 302 like 303, to show the result of an update that they have applied, so those depend on their `Location`.
fn is_redirect(status: StatusCode, names_other_node: bool) -> bool {
    match status.as_u16() {
        307 | 308 => true,
        301 | 302 => names_other_node,
        _ => false,
    }
}

/// Returns `true` if `status` says that a request has taken effect. After 202, it may do so later or never (RFC 9110,
/// section 15.3.3).
pub(crate) fn is_completed(status: StatusCode) -> bool {
    status.is_success() && status != StatusCode::ACCEPTED
}

/// Adds the placeholders of `request` to those of a node.
pub(crate) fn with_operation(placeholders: Placeholders, request: StoreRequest<'_>) -> Placeholders {
    let op = match request {
        StoreRequest::KeyValue(op) => op,
        StoreRequest::Call(call) => {
            return match &call.argument {
                Some(argument) => placeholders.with("value", argument),
                None => placeholders,
            };
        }
    };

    let placeholders = placeholders.with("key", op.key());
    match op {
        Op::Get { .. } | Op::Delete { .. } => placeholders,
        Op::Put { value, .. } => placeholders.with("value", value),
        Op::Cas { expected, new, .. } => placeholders
            .with("value", new)
            .with("expected", expected.unwrap_or_default()),
    }
}

impl HttpSpec {
    /// Returns the template for `request`, if the store has that operation.
    pub(crate) fn template(&self, request: StoreRequest<'_>) -> Option<&RequestTemplate> {
        match request {
            StoreRequest::KeyValue(Op::Get { .. }) => self.get.as_ref(),
            StoreRequest::KeyValue(Op::Put { .. }) => self.put.as_ref(),
            StoreRequest::KeyValue(Op::Delete { .. }) => self.delete.as_ref(),
            // A template cannot express that the key must be absent.
            StoreRequest::KeyValue(Op::Cas { expected, .. }) => expected.and(self.cas.as_ref()),
            StoreRequest::Call(call) => self.operations.get(&call.kind),
        }
    }

    /// Returns the texts of `request`.
    pub(crate) fn request<'a>(&'a self, template: &'a RequestTemplate, request: StoreRequest<'_>) -> RequestParts<'a> {
        let (default_method, default_body) = match request {
            StoreRequest::KeyValue(Op::Get { .. }) => ("GET", ""),
            StoreRequest::KeyValue(Op::Put { .. }) => ("PUT", "{value}"),
            StoreRequest::KeyValue(Op::Delete { .. }) => ("DELETE", ""),
            StoreRequest::KeyValue(Op::Cas { .. }) => ("POST", "{value}"),
            StoreRequest::Call(call) if call.access == Access::Read => ("GET", ""),
            StoreRequest::Call(call) if call.argument.is_some() => ("POST", "{value}"),
            StoreRequest::Call(_) => ("POST", ""),
        };

        // The names of headers are case-insensitive.
        let is_replaced = |name: &str| template.headers.keys().any(|own| own.eq_ignore_ascii_case(name));
        let inherited = self.headers.iter().filter(|(name, _)| !is_replaced(name));

        RequestParts {
            method: template.method.as_deref().unwrap_or(default_method),
            url: &template.url,
            body: template.body.as_deref().unwrap_or(default_body),
            headers: inherited.chain(&template.headers).collect(),
        }
    }

    /// Returns the meaning of the `response` to `request`. A condition on the body takes precedence over a status code.
    /// `names_other_node` says whether its `Location` sends the same request to another node.
    pub(crate) fn classify(
        &self,
        template: &RequestTemplate,
        request: StoreRequest<'_>,
        response: &Response<String>,
        placeholders: &Placeholders,
        names_other_node: bool,
    ) -> ResponseMeaning {
        let unknown_or_refused = failure_meaning(request);
        let lists = [
            (template.absent.as_deref().unwrap_or_default(), ResponseMeaning::Absent),
            (
                template.mismatch.as_deref().unwrap_or_default(),
                ResponseMeaning::Mismatch,
            ),
            (self.refused.as_slice(), ResponseMeaning::Refused),
            (self.unknown.as_slice(), unknown_or_refused),
            (template.ok.as_deref().unwrap_or_default(), ResponseMeaning::Success),
        ];

        let first_match = |has_type: fn(&ResponseCondition) -> bool| {
            let applies =
                |condition: &ResponseCondition| has_type(condition) && condition.matches(response, placeholders);
            let (_, meaning) = lists.iter().find(|(conditions, _)| conditions.iter().any(applies))?;
            Some(*meaning)
        };

        first_match(|condition| matches!(condition, ResponseCondition::Body(_)))
            .or_else(|| first_match(|condition| matches!(condition, ResponseCondition::Status(_))))
            .unwrap_or_else(|| template.default_meaning(request, response.status(), names_other_node))
    }
}

/// Returns the meaning of an error that says nothing about the outcome. A read has no effect, whatever the error.
fn failure_meaning(request: StoreRequest<'_>) -> ResponseMeaning {
    match request.access() {
        Access::Read => ResponseMeaning::Refused,
        Access::Update | Access::ReadAndUpdate => ResponseMeaning::Unknown,
    }
}

impl RequestTemplate {
    /// Returns the meaning of a response that meets no listed condition. Each list replaces its default status codes.
    fn default_meaning(
        &self,
        request: StoreRequest<'_>,
        status: StatusCode,
        names_other_node: bool,
    ) -> ResponseMeaning {
        if is_redirect(status, names_other_node) {
            return ResponseMeaning::Refused;
        }
        if self.ok.is_none() && is_completed(status) {
            return ResponseMeaning::Success;
        }

        let is_absent = self.absent.is_none() && status == 404;
        let is_mismatch = self.mismatch.is_none() && [409, 412].contains(&status.as_u16());
        let can_find_nothing =
            request.access() != Access::Update || matches!(request, StoreRequest::KeyValue(Op::Delete { .. }));
        match request {
            _ if is_absent && can_find_nothing => ResponseMeaning::Absent,
            StoreRequest::KeyValue(Op::Cas { .. }) if is_mismatch => ResponseMeaning::Mismatch,
            _ => failure_meaning(request),
        }
    }
}

impl RequestParts<'_> {
    /// Builds the request. Its URI is the path, and its `Host` header is the server. Also returns the whole URL.
    ///
    /// # Errors
    /// Returns an error for the first field that is invalid.
    pub(crate) fn build(&self, placeholders: &Placeholders) -> Result<(Request<String>, Uri), RequestError> {
        let expand = |field, text: &str| {
            placeholders
                .expand(text)
                .map_err(|error| RequestError::Placeholder { field, error })
        };

        let url_text = expand("url", self.url)?;
        let url: Uri = url_text
            .parse()
            .map_err(|error| RequestError::InvalidUrl { url: url_text, error })?;
        if url.scheme_str() == Some("https") {
            return Err(RequestError::Https);
        }
        let (Some("http"), Some(server), Some(path)) = (url.scheme_str(), url.authority(), url.path_and_query()) else {
            return Err(RequestError::NotHttp(url));
        };
        let method_name = self.method.to_uppercase();
        let method: Method = method_name
            .parse()
            .map_err(|_| RequestError::InvalidMethod(method_name))?;
        let body = expand("body", self.body)?;

        let mut builder = Request::builder()
            .method(method)
            .uri(path.clone())
            .header(HOST, server.as_str());
        if body.trim_start().starts_with(['{', '[']) {
            builder = builder.header(CONTENT_TYPE, "application/json");
        }
        let mut request = builder.body(body).map_err(RequestError::UnusableUrl)?;

        for (name, value) in &self.headers {
            let (name, value) = parse_header(name, expand("headers", value)?)?;
            request.headers_mut().insert(name, value);
        }
        Ok((request, url))
    }
}

fn parse_header(name: &str, value: String) -> Result<(HeaderName, HeaderValue), RequestError> {
    match (name.parse(), value.parse()) {
        (Ok(name), Ok(value)) => Ok((name, value)),
        _ => Err(RequestError::InvalidHeader {
            name: name.to_owned(),
            value,
        }),
    }
}
