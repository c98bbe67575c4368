//! The HTTP server for the native playground engine.
//!
//! The server listens on loopback and accepts only requests with a loopback `Host` header, which prevents DNS
//! rebinding. Requiring JSON prevents cross-site form submissions.
//! During a class, the phones' server can also serve the playground, under the join code.
//!
//! The engine limits the size of a run, and the server the number of concurrent runs. When all workers are busy, the
//! server queues a few runs and rejects the rest. Requests that need no run bypass the queue. If a client disconnects,
//! its run is cancelled at the next simulation step.
//!
//! The server also limits the number of connections, the size of headers and bodies, and the time taken to read them.
//! Each connection carries one request.

mod engine_endpoint;
pub(crate) mod first_class;
mod site_header;
mod static_files;

pub use engine_endpoint::{Backend, MAX_CONCURRENT_LARGE_READS, QUEUED_PER_JOB, RequestQueue};

use crate::engine::error_response;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use engine_endpoint::{Audience, EngineEndpoint, handle_post};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use schism_report::html_page;
use static_files::{INDEX, STATIC_FILES};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

/// The size of the largest request body that is read without acquiring a semaphore permit. Only requests that contain a
/// scenario file are larger.
const MAX_SMALL_REQUEST_BYTES: usize = 16 << 10;
/// The timeout for reading a request's headers, and again for its body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HEADER_BYTES: usize = 64 << 10;

/// Limits on a server's connections.
pub(crate) struct ConnectionLimits {
    /// The maximum number of open connections. Further clients wait to be accepted.
    pub max_total: usize,
    /// The maximum number of connections per IP address. Further connections are closed.
    pub max_per_address: usize,
    /// The maximum lifetime of a connection, including reading, queueing, running and responding.
    pub max_lifetime: Duration,
}

/// The playground's limits. All of its clients share the loopback address.
const PLAYGROUND_LIMITS: ConnectionLimits = ConnectionLimits {
    max_total: 64,
    max_per_address: 64,
    max_lifetime: Duration::from_secs(300),
};

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(semaphore)
        .acquire_owned()
        .await
        .expect("the semaphore is never closed")
}

/// Serves the playground and the routes in `extra_routes` to local clients, within the limits of `queue`. Never
/// returns. Copied links point to `site_url`, or to this server if it is empty.
pub async fn serve(
    listener: TcpListener,
    backend: Backend,
    queue: Arc<RequestQueue>,
    site_url: &str,
    extra_routes: Router,
) -> ! {
    let endpoint = EngineEndpoint {
        backend,
        audience: Audience::Local,
        queue,
    };
    let router = router(endpoint, "", site_url, extra_routes);
    serve_with_limits(
        listener,
        router.layer(middleware::from_fn(require_loopback_host)),
        &PLAYGROUND_LIMITS,
    )
    .await
}

/// Returns the playground's routes under the secret path `prefix`, for clients on the room's network. They share one
/// worker and have their own queue, so that they cannot keep the teacher's runs waiting.
pub fn student_router(backend: Backend, prefix: &str) -> Router {
    let endpoint = EngineEndpoint {
        backend,
        audience: Audience::Students,
        queue: RequestQueue::new(1),
    };
    router(endpoint, prefix, "", Router::new())
}

/// Sets the address to which the links that are copied from a page point.
pub(crate) fn with_site_url(html: &str, site_url: &str) -> String {
    html.replacen(
        "data-site-url=\"\"",
        &format!("data-site-url=\"{}\"", html_page::escape_html(site_url)),
        1,
    )
}

/// The number of open connections of each address that has any.
#[derive(Default)]
struct OpenConnections(BTreeMap<IpAddr, usize>);

impl OpenConnections {
    fn count(&self, peer: IpAddr) -> usize {
        self.0.get(&peer).copied().unwrap_or(0)
    }

    fn add(&mut self, peer: IpAddr) {
        *self.0.entry(peer).or_default() += 1;
    }

    fn remove(&mut self, peer: IpAddr) {
        let Some(count) = self.0.get_mut(&peer) else { return };
        *count -= 1;
        if *count == 0 {
            self.0.remove(&peer);
        }
    }
}

/// Serves `router` on `listener` within `limits`, with one request per connection. Adds the client's [`IpAddr`] to each
/// request's extensions. Never returns.
pub(crate) async fn serve_with_limits(listener: TcpListener, router: Router, limits: &ConnectionLimits) -> ! {
    let permits = Arc::new(Semaphore::new(limits.max_total));
    let mut tasks = JoinSet::new();
    let mut open = OpenConnections::default();

    loop {
        let permit = acquire(&permits).await;
        let accepted = listener.accept().await;

        // Each task returns the address of its peer when its connection ends.
        while let Some(ended) = tasks.try_join_next() {
            if let Ok(disconnected_peer) = ended {
                open.remove(disconnected_peer);
            }
        }

        let Ok((stream, socket_address)) = accepted else {
            // The client disconnected or file descriptors ran out. Retry after a short delay.
            sleep(Duration::from_millis(100)).await;
            continue;
        };

        let peer = socket_address.ip();
        if open.count(peer) >= limits.max_per_address {
            // Dropping the stream closes the connection.
            continue;
        }
        open.add(peer);

        let router = router.clone();
        let max_lifetime = limits.max_lifetime;
        tasks.spawn(async move {
            let _permit = permit;
            // The client observes connection errors itself.
            let _ = timeout(max_lifetime, serve_connection(stream, peer, router)).await;
            peer
        });
    }
}

async fn serve_connection(stream: TcpStream, peer: IpAddr, router: Router) -> hyper::Result<()> {
    // Without this, Nagle's algorithm and delayed ACKs stall a two-part response for 40 ms.
    let _ = stream.set_nodelay(true);

    let router = router.map_request(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(peer);
        request
    });

    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(READ_TIMEOUT)
        .max_buf_size(MAX_HEADER_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await
}

/// Returns the playground's page for the native engine, with the hashes that its content security policy needs.
fn native_index() -> String {
    INDEX
        .replacen("data-engine=\"wasm\"", "data-engine=\"native\"", 1)
        .replace("{{own-scripts}}", &html_page::csp_inline_script_sources(INDEX))
        .replace("{{page-script}}", &html_page::csp_script_source())
        .replacen("{{page-style}}", &html_page::csp_style_source(), 1)
}

/// Returns the playground's routes under `prefix`, together with `extra_routes`.
fn router(endpoint: EngineEndpoint, prefix: &str, site_url: &str, extra_routes: Router) -> Router {
    let index = native_index();
    let policy = HeaderValue::from_str(&content_security_policy(&index)).expect("the policy is ASCII");
    let index = index.replacen("{{site-header}}", &site_header::render(endpoint.audience), 1);
    let index = with_site_url(&index, site_url);

    let page = move || async move { text_response("text/html", index) };
    let mut router = Router::new()
        .route(&format!("{prefix}/"), get(page))
        .route(&format!("{prefix}/ask"), post(handle_post));

    for &(path, text, media_type) in STATIC_FILES {
        let file = move || async move { text_response(media_type, text) };
        router = router.route(&format!("{prefix}{path}"), get(file));
    }
    let module_directories = [
        ("page", html_page::SCRIPT_MODULES),
        ("slides", schism_report::slides::SCRIPT_MODULES),
        ("lesson", crate::lesson_page::SCRIPT_MODULES),
    ];
    for (directory, modules) in module_directories {
        for &(name, text) in modules {
            let module = move || async move { text_response("text/javascript", text) };
            router = router.route(&format!("{prefix}/{directory}/{name}"), get(module));
        }
    }

    router
        .with_state(endpoint)
        .merge(extra_routes)
        .layer(middleware::from_fn_with_state(policy, add_security_headers))
}

/// Forbids content sniffing, and sets the content security policy unless the response has its own.
async fn add_security_headers(State(policy): State<HeaderValue>, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;

    let headers = response.headers_mut();
    headers.entry(header::CONTENT_SECURITY_POLICY).or_insert(policy);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Returns the page's content security policy, extended with `frame-ancestors`. That directive is valid only in an HTTP
/// header, so the page cannot declare it.
fn content_security_policy(index: &str) -> String {
    let (_, rest) = index
        .split_once("Content-Security-Policy\" content=\"")
        .expect("the page declares a policy");
    let (declared, _) = rest.split_once('"').expect("the policy's attribute is closed");
    format!("{declared}; frame-ancestors 'none'")
}

/// Returns an uncacheable UTF-8 response with the given media type.
pub(crate) fn text_response(media_type: &'static str, text: impl Into<Body>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, format!("{media_type}; charset=utf-8")),
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    (headers, text.into()).into_response()
}

/// Returns a JSON error response.
pub(crate) fn json_error_response(status: StatusCode, message: &str) -> Response {
    (status, text_response("application/json", error_response(message))).into_response()
}

/// Rejects requests whose `Host` header is not a loopback name.
async fn require_loopback_host(request: Request, next: Next) -> Response {
    if request.headers().get(header::HOST).is_some_and(is_loopback) {
        next.run(request).await
    } else {
        json_error_response(
            StatusCode::FORBIDDEN,
            "the playground accepts only local requests; open http://127.0.0.1 or http://localhost",
        )
    }
}

fn is_loopback(host: &HeaderValue) -> bool {
    let Ok(host) = host.to_str() else { return false };
    let is_port = |port: &str| {
        port.is_empty()
            || port
                .strip_prefix(':')
                .is_some_and(|digits| digits.parse::<u16>().is_ok())
    };
    ["127.0.0.1", "localhost", "[::1]"]
        .iter()
        .any(|name| host.strip_prefix(name).is_some_and(is_port))
}

/// The reason why the body of a request cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("expected Content-Type application/json")]
    NotJson,
    #[error("missing or invalid Content-Length header")]
    NoLength,
    #[error("request of {bytes} bytes exceeds the limit of {max_bytes}")]
    TooLarge { bytes: usize, max_bytes: usize },
    #[error("cannot read request body: {0}")]
    Read(axum::Error),
    #[error("timed out reading request body")]
    TimedOut,
    #[error("request body is not valid UTF-8")]
    NotUtf8,
}

impl BodyError {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            BodyError::NotJson => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            BodyError::NoLength => StatusCode::LENGTH_REQUIRED,
            BodyError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::Read(_) | BodyError::NotUtf8 => StatusCode::BAD_REQUEST,
            BodyError::TimedOut => StatusCode::REQUEST_TIMEOUT,
        }
    }
}

/// Returns the length of the JSON body that `headers` announce.
fn declared_json_bytes(headers: &HeaderMap) -> Result<usize, BodyError> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());

    let media_type = text(header::CONTENT_TYPE).unwrap_or_default();
    if !media_type.starts_with("application/json") {
        return Err(BodyError::NotJson);
    }

    let length = text(header::CONTENT_LENGTH).ok_or(BodyError::NoLength)?;
    length.parse().map_err(|_| BodyError::NoLength)
}

/// Reads a JSON body of at most `max_bytes`. Checks the declared length before buffering any data. If the body is
/// large, also waits for a permit from the `large` semaphore.
///
/// # Errors
/// Returns an error if the content type or length is invalid, if the body is too large or not UTF-8, or if reading
/// fails or times out.
pub(crate) async fn read_json_body(
    request: Request,
    max_bytes: usize,
    large: Option<&Semaphore>,
) -> Result<String, BodyError> {
    let (parts, body) = request.into_parts();
    let bytes = declared_json_bytes(&parts.headers)?;
    if bytes > max_bytes {
        return Err(BodyError::TooLarge { bytes, max_bytes });
    }

    let _permit = match large {
        Some(large) if bytes > MAX_SMALL_REQUEST_BYTES => large.acquire().await.ok(),
        _ => None,
    };

    let body = match timeout(READ_TIMEOUT, to_bytes(body, max_bytes)).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => return Err(BodyError::Read(error)),
        Err(_) => return Err(BodyError::TimedOut),
    };
    String::from_utf8(body.into()).map_err(|_| BodyError::NotUtf8)
}

#[cfg(test)]
mod tests;
