//! The `[protocol]` table of a key-value store with an HTTP interface.

use hyper::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use hyper::{Method, Request, Uri};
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
    /// The status codes which guarantee that a request had no effect and never will.
    #[serde(default)]
    pub(crate) refused: Vec<u16>,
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
    /// The status codes of success. The default is all of 200 to 299.
    pub ok: Option<Vec<u16>>,
    /// The status codes which say that the key has no value. The default is 404.
    pub absent: Option<Vec<u16>>,
    /// The status codes of a compare-and-set that found another value. The default is 409 and 412.
    pub mismatch: Option<Vec<u16>>,
    /// The JSON pointer (RFC 6901) of the value in the response to a get. The default is the whole body.
    pub value: Option<String>,
    /// Whether a response without that field means that the key is absent. Otherwise the pointer must be wrong.
    #[serde(default)]
    pub optional: bool,
}

/// The meaning of a status code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatusMeaning {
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
        Op::Cas { expected, new, .. } => placeholders.with("value", new).with("expected", expected.unwrap_or_default()),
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

    /// Replaces an operation that the store does not have.
    pub(crate) fn adapt_operation(&self, op: Op) -> Op {
        match op {
            _ if self.template(op).is_some() => op,
            Op::Cas { key, new, .. } => Op::Put { key, value: new },
            _ => Op::Get { key: op.key() },
        }
    }

    /// Builds the request for `op`. Its URI is the path, and its `Host` header is the server.
    ///
    /// # Errors
    /// Returns the field of `template` that is invalid, and the problem.
    pub(crate) fn build_request(
        &self,
        template: &RequestTemplate,
        op: Op,
        placeholders: &Placeholders,
    ) -> Result<(Request<String>, Uri), (&'static str, String)> {
        let expand = |field, text: &str| placeholders.expand(text).map_err(|error| (field, error.to_string()));
        let url = expand("url", &template.url)?;
        let url: Uri = url.parse().map_err(|error| ("url", format!("`{url}` is not a URL: {error}")))?;
        let (Some("http"), Some(server), Some(path)) = (url.scheme_str(), url.authority(), url.path_and_query()) else {
            return Err(("url", format!("`{url}` does not start with http:// and a host")));
        };
        let (default_method, default_body) = match op {
            Op::Get { .. } => ("GET", ""),
            Op::Put { .. } => ("PUT", "{value}"),
            Op::Delete { .. } => ("DELETE", ""),
            Op::Cas { .. } => ("POST", "{value}"),
        };
        let method = template.method.as_deref().unwrap_or(default_method).to_uppercase();
        let method: Method = method.parse().map_err(|_| ("method", format!("`{method}` is not an HTTP method")))?;
        let body = expand("body", template.body.as_deref().unwrap_or(default_body))?;
        let mut request = Request::builder().method(method).uri(path.clone()).header(HOST, server.as_str());
        if body.trim_start().starts_with(['{', '[']) {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        let mut request = request.body(body).map_err(|error| ("url", error.to_string()))?;
        for (name, value) in &self.headers {
            let header = parse_header(name, &expand("headers", value)?).map_err(|problem| ("headers", problem))?;
            request.headers_mut().insert(header.0, header.1);
        }
        Ok((request, url))
    }

    /// Returns the meaning of `status` in the response to `op`.
    pub(crate) fn classify(&self, template: &RequestTemplate, op: Op, status: u16) -> StatusMeaning {
        let is_listed = |list: &Option<Vec<u16>>| list.as_ref().is_some_and(|list| list.contains(&status));
        match op {
            _ if is_listed(&template.ok) => StatusMeaning::Success,
            _ if is_listed(&template.absent) => StatusMeaning::Absent,
            _ if is_listed(&template.mismatch) => StatusMeaning::Mismatch,
            _ if self.refused.contains(&status) || REDIRECTS.contains(&status) => StatusMeaning::Refused,
            _ if template.ok.is_none() && (200..300).contains(&status) => StatusMeaning::Success,
            Op::Put { .. } => StatusMeaning::Unknown,
            _ if template.absent.is_none() && status == 404 => StatusMeaning::Absent,
            Op::Cas { .. } if template.mismatch.is_none() && [409, 412].contains(&status) => StatusMeaning::Mismatch,
            // A read has no effect, whatever the error.
            Op::Get { .. } => StatusMeaning::Refused,
            Op::Delete { .. } | Op::Cas { .. } => StatusMeaning::Unknown,
        }
    }
}

fn parse_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    name.parse().ok().zip(value.parse().ok()).ok_or_else(|| format!("`{name}: {value}` is not an HTTP header"))
}
