//! A gateway that retries requests when the meter does not respond.

use crate::{HttpResponse, IDEMPOTENCY_KEY, text_response};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http1;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

const MAX_ATTEMPTS: u32 = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);

/// The policy that determines which requests the gateway retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryPolicy {
    /// Retries every request that times out, without an idempotency key. This is the original, buggy behaviour.
    Always,
    /// Retries only reads and requests with an idempotency key, and forwards the key.
    IfIdempotent,
}

/// Forwards a request to the meter over connections opened by `dial`.
///
/// # Panics
/// Panics if the request's path is not a valid URI on its own.
pub async fn forward<B, C, F>(request: &Request<B>, retry: RetryPolicy, dial: impl Fn() -> F) -> HttpResponse
where
    C: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = std::io::Result<C>>,
{
    let key = request.headers().get(IDEMPOTENCY_KEY).filter(|_| retry == RetryPolicy::IfIdempotent);
    let is_retryable = retry == RetryPolicy::Always || key.is_some() || request.method().is_safe();
    let attempts = if is_retryable { MAX_ATTEMPTS } else { 1 };
    let path: Uri = request.uri().path().parse().expect("a request path should be a valid URI");
    for _ in 0..attempts {
        let mut forwarded = Request::builder().method(request.method()).uri(path.clone()).header("host", "meter");
        if let Some(key) = key {
            forwarded = forwarded.header(IDEMPOTENCY_KEY, key);
        }
        let forwarded = forwarded.body(Empty::new()).expect("parts copied from a valid request should be valid");
        if let Ok(Some(response)) = tokio::time::timeout(ATTEMPT_TIMEOUT, send_once(forwarded, dial())).await {
            return response;
        }
    }
    text_response(StatusCode::GATEWAY_TIMEOUT, "the meter does not answer\n")
}

/// Sends a request on a new connection. Returns `None` on any failure.
async fn send_once<C>(
    request: Request<Empty<Bytes>>,
    dialing: impl Future<Output = std::io::Result<C>>,
) -> Option<HttpResponse>
where
    C: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = http1::handshake(TokioIo::new(dialing.await.ok()?)).await.ok()?;
    let exchange = async {
        let response = sender.send_request(request).await.ok()?;
        let status = response.status();
        Some(text_response(status, response.into_body().collect().await.ok()?.to_bytes()))
    };
    // Drive the connection alongside the exchange, and drop it afterwards.
    tokio::select! {
        biased;
        response = exchange => response,
        _ = connection => None,
    }
}
