//! An HTTP service that meters the usage of each customer.
//!
//! `POST /CUSTOMER/AMOUNT` adds to a customer's account and returns the new total. `GET /CUSTOMER` returns the total.
//! [`usage_accounts`] stores the accounts, and [`gateway`] masks its short outages. Both work over any connection: TCP in
//! `main.rs` and a simulated network in `tests/`.

pub mod gateway;
pub mod usage_accounts;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use tokio::io::{AsyncRead, AsyncWrite};

/// An HTTP response with an in-memory body.
pub type HttpResponse = Response<Full<Bytes>>;

/// The header that identifies a request across retries, so that it is executed once.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Serves one connection until it closes.
///
/// # Errors
/// Returns an error if the connection fails.
pub async fn serve<F>(
    connection: impl AsyncRead + AsyncWrite + Unpin,
    handler: impl Fn(Request<Incoming>) -> F,
) -> hyper::Result<()>
where
    F: Future<Output = HttpResponse>,
{
    let service = service_fn(|request| {
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    http1::Builder::new().auto_date_header(false).serve_connection(TokioIo::new(connection), service).await
}

/// Builds a plain-text response.
pub fn text_response(status: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response
}
