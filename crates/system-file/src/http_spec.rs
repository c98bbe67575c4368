//! The `[protocol]` table of a key-value store with an HTTP interface.

use hyper::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, Uri};
use schism::kv::Op;
use schism_process::Placeholders;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The requests of each operation, and the meaning of the responses.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpSpec {
    pub(crate) get: RequestTemplate,
    pub(crate) put: RequestTemplate,
    pub(crate) delete: Option<RequestTemplate>,
    pub(crate) cas: Option<RequestTemplate>,
    /// The responses which guarantee that a request had no effect and never will.
    #[serde(default)]
    pub(crate) refused: Vec<ResponseCondition>,
    /// The responses after which the outcome is unknown, although their status says otherwise.
    #[serde(default)]
    unknown: Vec<ResponseCondition>,
    /// Headers for every request.
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, String>,
}

/// The request of one kind of operation.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestTemplate {
    pub method: Option<String>,
    pub url: String,
    pub body: Option<String>,
    /// The responses that mean success. The default is a status of 200 to 299.
    pub ok: Option<Vec<ResponseCondition>>,
    /// The responses which say that the key has no value. The default is 404.
    pub absent: Option<Vec<ResponseCondition>>,
    /// The responses to a compare-and-set that found another value. The default is 409 and 412.
    pub mismatch: Option<Vec<ResponseCondition>>,
    /// The JSON pointer (RFC 6901) of the value in the response to a get. The default is the whole body.
    pub value: Option<String>,
    /// Whether a response without that field means that the key is absent. Otherwise the pointer must be wrong.
    #[serde(default)]
    pub optional: bool,
}

/// A set of responses.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(
    untagged,
    expecting = r#"expected a status code, or a table such as { field = "/error" }"#
)]
pub(crate) enum ResponseCondition {
    Status(u16),
    Body(BodyCondition),
}

/// The responses that meet all given conditions.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BodyCondition {
    status: Option<u16>,
    /// The JSON pointer of a field that is present and not `null`.
    pub field: Option<String>,
    /// The value of that field, or of the whole body as JSON.
    pub equals: Option<serde_json::Value>,
    /// Text in that field, or in the body.
    pub contains: Option<String>,
}

impl BodyCondition {
    fn matches(&self, response: &Response<String>, placeholders: &Placeholders) -> bool {
        let expand = |text: &str| {
            placeholders
                .expand(text)
                .expect("the condition should have been validated")
        };
        let json = serde_json::from_str::<serde_json::Value>(response.body()).ok();
        let value = json
            .as_ref()
            .and_then(|json| json.pointer(&expand(self.field.as_deref().unwrap_or_default())));
        let text = match (&self.field, value) {
            (None, _) => response.body().clone(),
            (Some(_), None | Some(serde_json::Value::Null)) => return false,
            (Some(_), Some(value)) => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
        };
        let wanted = self
            .equals
            .as_ref()
            .map(|wanted| wanted.as_str().map_or(wanted.clone(), |text| expand(text).into()));
        self.status.is_none_or(|status| status == response.status())
            && wanted.is_none_or(|wanted| value == Some(&wanted))
            && self.contains.as_ref().is_none_or(|part| text.contains(&expand(part)))
    }
}

/// Returns `true` if `response` meets one of `conditions`. `by_body` selects only those on the body, or only the others.
pub(crate) fn matches_any(
    conditions: &[ResponseCondition],
    response: &Response<String>,
    placeholders: &Placeholders,
    by_body: Option<bool>,
) -> bool {
    conditions.iter().any(|condition| match condition {
        ResponseCondition::Status(status) => by_body != Some(true) && *status == response.status(),
        ResponseCondition::Body(condition) => by_body != Some(false) && condition.matches(response, placeholders),
    })
}

/// The texts from which a request is built.
pub(crate) struct RequestParts<'a> {
    pub method: &'a str,
    pub url: &'a str,
    pub body: &'a str,
    pub headers: &'a BTreeMap<String, String>,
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

/// The status codes that ask a client to repeat its request elsewhere (RFC 9110, section 15.4). 303 is not one of them:
/// it follows a request that has been processed.
const REDIRECTS: [u16; 4] = [301, 302, 307, 308];

/// Adds the placeholders of `op` to those of a node.
pub(crate) fn with_operation(placeholders: Placeholders, op: Op) -> Placeholders {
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
    /// Returns the template for `op`, if the store has that operation.
    pub(crate) fn template(&self, op: Op) -> Option<&RequestTemplate> {
        match op {
            Op::Get { .. } => Some(&self.get),
            Op::Put { .. } => Some(&self.put),
            Op::Delete { .. } => self.delete.as_ref(),
            // A template cannot express that the key must be absent.
            Op::Cas { expected, .. } => expected.and(self.cas.as_ref()),
        }
    }

    /// Returns the texts of the request for `op`.
    pub(crate) fn request<'a>(&'a self, template: &'a RequestTemplate, op: Op) -> RequestParts<'a> {
        let (method, body) = match op {
            Op::Get { .. } => ("GET", ""),
            Op::Put { .. } => ("PUT", "{value}"),
            Op::Delete { .. } => ("DELETE", ""),
            Op::Cas { .. } => ("POST", "{value}"),
        };
        let (method, body) = (
            template.method.as_deref().unwrap_or(method),
            template.body.as_deref().unwrap_or(body),
        );
        RequestParts {
            method,
            url: &template.url,
            body,
            headers: &self.headers,
        }
    }

    /// Returns the meaning of the `response` to `op`. A condition on the body takes precedence over a status code.
    pub(crate) fn classify(
        &self,
        template: &RequestTemplate,
        op: Op,
        response: &Response<String>,
        placeholders: &Placeholders,
    ) -> ResponseMeaning {
        let lists = [
            (template.absent.as_ref(), ResponseMeaning::Absent),
            (template.mismatch.as_ref(), ResponseMeaning::Mismatch),
            (Some(&self.refused), ResponseMeaning::Refused),
            // A read has no effect, whatever the error.
            (
                Some(&self.unknown),
                if op.is_write() {
                    ResponseMeaning::Unknown
                } else {
                    ResponseMeaning::Refused
                },
            ),
            (template.ok.as_ref(), ResponseMeaning::Success),
        ];
        let find = |by_body| {
            lists
                .iter()
                .find(|(list, _)| list.is_some_and(|list| matches_any(list, response, placeholders, Some(by_body))))
        };
        if let Some((_, meaning)) = find(true).or_else(|| find(false)) {
            return *meaning;
        }
        let status = response.status().as_u16();
        match op {
            _ if REDIRECTS.contains(&status) => ResponseMeaning::Refused,
            _ if template.ok.is_none() && (200..300).contains(&status) => ResponseMeaning::Success,
            Op::Put { .. } => ResponseMeaning::Unknown,
            _ if template.absent.is_none() && status == 404 => ResponseMeaning::Absent,
            Op::Cas { .. } if template.mismatch.is_none() && [409, 412].contains(&status) => ResponseMeaning::Mismatch,
            Op::Get { .. } => ResponseMeaning::Refused,
            Op::Delete { .. } | Op::Cas { .. } => ResponseMeaning::Unknown,
        }
    }
}

impl RequestParts<'_> {
    /// Builds the request. Its URI is the path, and its `Host` header is the server. Also returns the whole URL.
    ///
    /// # Errors
    /// Returns the field that is invalid, and the problem.
    pub(crate) fn build(&self, placeholders: &Placeholders) -> Result<(Request<String>, Uri), (&'static str, String)> {
        let expand = |field, text: &str| placeholders.expand(text).map_err(|error| (field, error.to_string()));
        let url = expand("url", self.url)?;
        let url: Uri = url
            .parse()
            .map_err(|error| ("url", format!("`{url}` is not a URL: {error}")))?;
        let (Some("http"), Some(server), Some(path)) = (url.scheme_str(), url.authority(), url.path_and_query()) else {
            return Err(("url", format!("`{url}` does not start with http:// and a host")));
        };
        let method = self.method.to_uppercase();
        let method: Method = method
            .parse()
            .map_err(|_| ("method", format!("`{method}` is not an HTTP method")))?;
        let body = expand("body", self.body)?;
        let mut request = Request::builder()
            .method(method)
            .uri(path.clone())
            .header(HOST, server.as_str());
        if body.trim_start().starts_with(['{', '[']) {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        let mut request = request.body(body).map_err(|error| ("url", error.to_string()))?;
        for (name, value) in self.headers {
            let header = parse_header(name, &expand("headers", value)?).map_err(|problem| ("headers", problem))?;
            request.headers_mut().insert(header.0, header.1);
        }
        Ok((request, url))
    }
}

fn parse_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    name.parse()
        .ok()
        .zip(value.parse().ok())
        .ok_or_else(|| format!("`{name}: {value}` is not an HTTP header"))
}
