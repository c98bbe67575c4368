//! The errors of the requests of a class.

use super::roster::{JoinError, RateLimitError};
use crate::game::sale_round::StartError;
use crate::http_server::{BodyError, json_error_response, read_json_body};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;

const MAX_REQUEST_BYTES: usize = 256;

/// The reason why a request is rejected, as shown to the user.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("Join first.")]
    NotJoined,
    #[error("Voting on this question is not open.")]
    VotingClosed,
    #[error("The question has no such choice.")]
    UnknownChoice,
    #[error("This page belongs to another class. Reload it.")]
    OtherClass,
    #[error(
        "The runs now give other questions or answers than those on which this class has voted. \
         Undo the change, or choose a new file with --votes."
    )]
    QuestionsChanged,
    #[error("The server cannot write its file of votes: {0}.")]
    Storage(#[from] std::io::Error),
    #[error(transparent)]
    RateLimit(#[from] RateLimitError),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let status = match &self {
            Rejection::NotJoined => StatusCode::FORBIDDEN,
            Rejection::VotingClosed | Rejection::OtherClass | Rejection::QuestionsChanged => StatusCode::CONFLICT,
            Rejection::UnknownChoice | Rejection::Json(_) => StatusCode::BAD_REQUEST,
            Rejection::Storage(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Rejection::RateLimit(_) => StatusCode::TOO_MANY_REQUESTS,
            // These are normal responses, which a page shows next to its controls.
            Rejection::Join(_) | Rejection::Start(_) => StatusCode::OK,
            Rejection::Body(error) => error.status(),
        };
        json_error_response(status, &self.to_string())
    }
}

/// Parses the body of a request.
///
/// # Errors
/// Returns an error if the body is too large, or is not the JSON of a `T`.
pub(crate) async fn read_json<T: DeserializeOwned>(request: Request) -> Result<T, Rejection> {
    let text = read_json_body(request, MAX_REQUEST_BYTES, None).await?;
    Ok(serde_json::from_str(&text)?)
}
