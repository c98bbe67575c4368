//! The trait for workloads, which generate client requests and interpret the responses. Messages follow Maelstrom's
//! `doc/workloads.md`: for example, the response to a `read` request has type `read_ok` or `error`.
//!
//! The key-value workload is in `lin_kv_workload`. The others are in `crate::workloads`, together with their checkers.

use super::output_parser::describe_json_error;
use schism_trace::HostId;
use schism_trace::kv::{Op, Response};
use serde::Deserialize;
use serde_json::Value;

/// A mistake in a node's response to a client. The message follows the words "a message that".
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum ResponseError {
    /// The JSON parser has rejected the body with this message.
    #[error("{0}")]
    Json(String),
    #[error("does not match any request")]
    UnknownRequest,
    #[error("is neither `{request_type}_ok` nor `error`")]
    WrongType { request_type: String },
    #[error("has no `{0}`")]
    MissingField(&'static str),
    #[error("has an invalid `{name}` ({problem})")]
    InvalidField { name: &'static str, problem: String },
    #[error("has a null `id`")]
    NullId,
    #[error("reports a cas mismatch although `found` equals the expected value")]
    ContradictoryMismatch,
}

/// An operation that a client invokes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientInvocation {
    /// The index of the client, unique across sites.
    pub client: u32,
    /// The ID of the operation in the history.
    pub operation: u32,
    /// The operation from the client's script.
    pub op: Op,
}

/// Translates scripted operations into requests, and responses into history entries.
pub(crate) trait NodeWorkload: Send + Sync {
    /// Returns the request body for a scripted operation.
    fn request(&self, invocation: ClientInvocation) -> Value;

    /// Returns `true` if `request` is safe to execute twice, in which case it is retried when its outcome is unknown.
    fn is_idempotent(&self, request: &Value) -> bool;

    /// Converts a response of the expected type into the result recorded in the history.
    ///
    /// # Errors
    /// Returns an error if the response is invalid.
    fn parse_response(
        &self,
        invocation: ClientInvocation,
        request: &Value,
        response: &Value,
    ) -> Result<Response, ResponseError>;

    /// Returns the result that an error response represents, or `None` if the error is a refusal to execute the
    /// operation.
    ///
    /// # Errors
    /// Returns an error if the response is invalid, as for [`Self::parse_response`].
    fn parse_error(
        &self,
        _invocation: ClientInvocation,
        _code: u64,
        _response: &Value,
    ) -> Result<Option<Response>, ResponseError> {
        Ok(None)
    }

    /// Returns `true` if the service is only eventually consistent.
    fn is_eventually_consistent(&self) -> bool {
        false
    }
}

/// The request of an operation and its response, if any.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RequestExchange {
    /// The request body.
    pub request: Value,
    /// The result recorded in the history, if the operation completed.
    pub outcome: Option<Response>,
    /// The responding node and the response body.
    pub response: Option<(HostId, Box<str>)>,
}

impl RequestExchange {
    /// Returns the type of the request.
    pub(crate) fn request_type(&self) -> &str {
        self.request["type"].as_str().unwrap_or_default()
    }
}

/// Deserializes a field of a response.
///
/// # Errors
/// Returns an error if the field is missing or has the wrong type.
pub(crate) fn response_field<'a, T: Deserialize<'a>>(
    response: &'a Value,
    name: &'static str,
) -> Result<T, ResponseError> {
    let value = response.get(name).ok_or(ResponseError::MissingField(name))?;
    T::deserialize(value).map_err(|error| ResponseError::InvalidField {
        name,
        problem: describe_json_error(&error),
    })
}
