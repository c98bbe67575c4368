//! The mistakes that a response to a client can have.

use super::output_parser::describe_json_error;
use serde::Deserialize;
use serde_json::Value;

/// A mistake in a node's response to a client. The message follows the words "a message that".
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum ResponseError {
    /// The JSON parser has rejected the body with this message.
    #[error("{0}")]
    Json(String),
    #[error("is neither `{request_type}_ok` nor `error`")]
    WrongType { request_type: String },
    #[error("has no `{0}`")]
    MissingField(&'static str),
    #[error("has an invalid `{name}` ({problem})")]
    InvalidField { name: &'static str, problem: String },
    #[error("reports a cas mismatch although `found` equals the expected value")]
    ContradictoryMismatch,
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
