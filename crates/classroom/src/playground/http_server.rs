//! The HTTP server for the native playground engine.
//!
//! The server listens on loopback and accepts only requests with a loopback `Host` header, which prevents DNS
//! rebinding. Requiring JSON prevents cross-site form submissions.
//! During a class game, the phones' server can also serve the playground, under the join code.
//!
//! The size of a run (see [`run_config`](super::run_config)) and the number of concurrent runs are limited. When all
//! workers are busy, the server queues a few runs and rejects the rest. Requests that need no run bypass the queue. If
//! a client disconnects, its run is cancelled at the next simulation step.
//!
//! The server also limits the number of connections, the size of headers and bodies, and the time taken to read them.
//! Each connection carries one request.

use super::run_config::MAX_REQUEST_BYTES;
use super::{EngineRequest, error_response, handle_cancellable, parse_request};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use schism_viewer::html_page;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

/// The number of requests that may be queued per job.
const QUEUED_PER_JOB: usize = 4;
/// The size of the largest request body that is read without acquiring a semaphore permit. Only requests that contain a
/// scenario file are larger.
const MAX_SMALL_REQUEST_BYTES: usize = 16 << 10;
const MAX_CONCURRENT_LARGE_READS: usize = 4;
/// The maximum number of concurrent requests that need no simulation.
const MAX_CONCURRENT_CHEAP_REQUESTS: usize = 2;
/// The timeout for reading a request's headers, and again for its body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HEADER_BYTES: usize = 64 << 10;
/// The maximum time spent computing a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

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

/// The path, contents and media type of each static file.
const STATIC_FILES: [(&str, &str, &str); 23] = [
    ("/playground.css", include_str!("page/playground.css"), "text/css"),
    ("/main.mjs", include_str!("page/main.mjs"), "text/javascript"),
    ("/engine.mjs", include_str!("page/engine.mjs"), "text/javascript"),
    (
        "/network_diagram.mjs",
        include_str!("page/network_diagram.mjs"),
        "text/javascript",
    ),
    (
        "/run_config.mjs",
        include_str!("page/run_config.mjs"),
        "text/javascript",
    ),
    (
        "/fault_actions.mjs",
        include_str!("page/fault_actions.mjs"),
        "text/javascript",
    ),
    (
        "/raft_actions.mjs",
        include_str!("page/raft_actions.mjs"),
        "text/javascript",
    ),
    (
        "/share_link.mjs",
        include_str!("page/share_link.mjs"),
        "text/javascript",
    ),
    ("/copy_link.mjs", include_str!("page/copy_link.mjs"), "text/javascript"),
    (
        "/ring_player.mjs",
        include_str!("page/ring_player.mjs"),
        "text/javascript",
    ),
    ("/headline.mjs", include_str!("page/headline.mjs"), "text/javascript"),
    // The HTML viewer's styles. Its modules are added in `router`.
    ("/page/ring.css", html_page::RING_CSS, "text/css"),
    ("/page/waterfall.css", html_page::WATERFALL_CSS, "text/css"),
    ("/page/raft.css", html_page::RAFT_CSS, "text/css"),
    (
        "/lesson_url.mjs",
        include_str!("page/lesson_url.mjs"),
        "text/javascript",
    ),
    ("/case.mjs", include_str!("page/case.mjs"), "text/javascript"),
    (
        "/lesson_text.mjs",
        include_str!("page/lesson_text.mjs"),
        "text/javascript",
    ),
    ("/lesson.mjs", include_str!("page/lesson.mjs"), "text/javascript"),
    ("/lesson.css", include_str!("page/lesson.css"), "text/css"),
    (
        "/report/evidence_charts.mjs",
        include_str!("../report/evidence_charts.mjs"),
        "text/javascript",
    ),
    (
        "/report/request_chart.mjs",
        include_str!("../report/request_chart.mjs"),
        "text/javascript",
    ),
    ("/report/charts.css", include_str!("../report/charts.css"), "text/css"),
    ("/favicon.ico", "", "image/x-icon"),
];
const INDEX: &str = include_str!("page/index.html");

/// The semaphores that limit concurrent requests.
struct RequestQueue {
    running: Arc<Semaphore>,
    /// Permits for requests that are running or queued.
    admitted: Arc<Semaphore>,
    cheap: Arc<Semaphore>,
    large: Semaphore,
    jobs: usize,
}

impl RequestQueue {
    fn new(jobs: usize) -> Arc<RequestQueue> {
        let permits = |number| Arc::new(Semaphore::new(number));
        let running = permits(jobs);
        let admitted = permits(jobs * (1 + QUEUED_PER_JOB));
        Arc::new(RequestQueue {
            running,
            admitted,
            cheap: permits(MAX_CONCURRENT_CHEAP_REQUESTS),
            large: Semaphore::new(MAX_CONCURRENT_LARGE_READS),
            jobs,
        })
    }
}

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(semaphore)
        .acquire_owned()
        .await
        .expect("the semaphore is never closed")
}

/// Serves the playground and the routes in `extra_routes` to local clients, with up to `jobs` concurrent runs. Never
/// returns. Copied links point to `site_url`, or to this server if it is empty.
pub(crate) async fn serve(listener: TcpListener, jobs: usize, site_url: &str, extra_routes: Router) -> Infallible {
    let router = router(RequestQueue::new(jobs), "", site_url, extra_routes);
    serve_with_limits(
        listener,
        router.layer(middleware::from_fn(require_loopback_host)),
        &PLAYGROUND_LIMITS,
    )
    .await
}

/// Returns the playground's routes under the secret path `prefix`, for clients on the room's network. They share one
/// worker and have their own queue, so that they cannot keep the teacher's runs waiting.
pub(crate) fn student_router(prefix: &str) -> Router {
    router(RequestQueue::new(1), prefix, "", Router::new())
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
pub(crate) async fn serve_with_limits(listener: TcpListener, router: Router, limits: &ConnectionLimits) -> Infallible {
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
fn router(queue: Arc<RequestQueue>, prefix: &str, site_url: &str, extra_routes: Router) -> Router {
    let index = native_index();
    let policy = HeaderValue::from_str(&content_security_policy(&index)).expect("the policy is ASCII");
    let index = with_site_url(&index, site_url);

    let page = move || async move { text_response("text/html", index) };
    let mut router = Router::new()
        .route(&format!("{prefix}/"), get(page))
        .route(&format!("{prefix}/ask"), post(handle_post));

    for (path, text, media_type) in STATIC_FILES {
        let file = move || async move { text_response(media_type, text) };
        router = router.route(&format!("{prefix}{path}"), get(file));
    }
    for (name, text) in html_page::SCRIPT_MODULES {
        let module = move || async move { text_response("text/javascript", text) };
        router = router.route(&format!("{prefix}/page/{name}"), get(module));
    }

    router
        .with_state(queue)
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

/// Answers an engine request. One that needs a simulation takes a place in the queue, or is rejected if there is
/// none, and then waits for its turn to run.
async fn handle_post(State(queue): State<Arc<RequestQueue>>, request: Request) -> Response {
    let parsed = match read_json_body(request, MAX_REQUEST_BYTES, Some(&queue.large)).await {
        Ok(text) => parse_request(&text),
        Err(error) => return json_error_response(error.status(), &error.to_string()),
    };
    let engine_request = match parsed {
        Ok(engine_request) => engine_request,
        // An invalid request gets a normal error response, not an HTTP error.
        Err(error) => return json_error_response(StatusCode::OK, &error.to_string()),
    };

    if !engine_request.needs_simulation() {
        let permit = acquire(&queue.cheap).await;
        return run_blocking(engine_request, permit).await;
    }

    let Ok(admitted) = Arc::clone(&queue.admitted).try_acquire_owned() else {
        let message = format!(
            "the server is busy with {} requests; try again shortly",
            queue.jobs * (1 + QUEUED_PER_JOB)
        );
        return json_error_response(StatusCode::SERVICE_UNAVAILABLE, &message);
    };
    let running = acquire(&queue.running).await;
    run_blocking(engine_request, (running, admitted)).await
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

/// A guard that clears its flag on drop. hyper drops the handler future when the client disconnects.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// Handles `request` on a blocking thread. Holds `permits` until the thread finishes, even if the request is cancelled
/// first.
async fn run_blocking(request: EngineRequest, permits: impl Send + 'static) -> Response {
    let guard = CancelOnDrop(Arc::new(AtomicBool::new(true)));
    let should_continue = Arc::clone(&guard.0);
    let work = tokio::task::spawn_blocking(move || {
        let _permits = permits;
        handle_cancellable(&request, &|| should_continue.load(Ordering::Relaxed))
    });

    match timeout(RESPONSE_TIMEOUT, work).await {
        Ok(Ok(text)) => text_response("application/json", text),
        Ok(Err(_)) => json_error_response(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the engine panicked; see the server's terminal for details",
        ),
        Err(_) => json_error_response(
            StatusCode::GATEWAY_TIMEOUT,
            "the run timed out; make it shorter or smaller",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn only_loopback_hosts_are_accepted() {
        let accepts = |host: &str| is_loopback(&HeaderValue::from_str(host).unwrap());
        assert!(accepts("127.0.0.1:8080"));
        assert!(accepts("localhost"));
        assert!(accepts("[::1]:9"));
        assert!(accepts("localhost:65535"));

        assert!(!accepts("127.0.0.1.example.com"));
        assert!(!accepts("example.com:80"));
        assert!(!accepts("localhost:x"));
        assert!(!accepts(""));
    }

    #[test]
    fn policy_extends_page_policy_and_allows_viewer_script() {
        let index = INDEX.replace("{{page-script}}", &html_page::csp_script_source());
        let policy = content_security_policy(&index);

        assert!(policy.starts_with("default-src 'none'; "), "{policy}");
        assert!(policy.ends_with("frame-ancestors 'none'"), "{policy}");
        assert!(policy.contains(&html_page::csp_script_source()), "{policy}");
        assert!(!policy.contains("'unsafe-inline'"), "{policy}");
    }

    /// Runs `client` against a playground server that uses `queue`.
    fn with_server<F: Future>(queue: &Arc<RequestQueue>, client: impl FnOnce(u16) -> F) -> F::Output {
        let router = router(Arc::clone(queue), "", "", Router::new());
        with_router(router, &PLAYGROUND_LIMITS, client)
    }

    /// Runs `client` with the port of a server, with a one-minute timeout.
    fn with_router<F: Future>(router: Router, limits: &ConnectionLimits, client: impl FnOnce(u16) -> F) -> F::Output {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();

        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let client = timeout(Duration::from_secs(60), client(port));
            tokio::select! {
                never = serve_with_limits(listener, router, limits) => match never {},
                result = client => result.expect("the server responds within a minute"),
            }
        })
    }

    async fn send(port: u16, headers: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let head = format!("POST /ask HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n{headers}\r\n");
        stream.write_all((head + body).as_bytes()).await.unwrap();
        stream
    }

    async fn post_json(port: u16, request: &Value) -> TcpStream {
        let body = request.to_string();
        send(port, &format!("content-length: {}\r\n", body.len()), &body).await
    }

    async fn status(mut stream: TcpStream) -> u16 {
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        String::from_utf8_lossy(&response)
            .split(' ')
            .nth(1)
            .map_or(0, |status| status.parse().unwrap())
    }

    /// Returns a request that takes minutes to run.
    fn long_run_request() -> Value {
        let (_, text) = schism::scenario::built_in_sources()
            .iter()
            .find(|(name, _)| *name == "chaos")
            .unwrap();
        let long = |line: &str| match line.split(" = ").next() {
            Some("duration_ms") => "duration_ms = 120000\n".to_owned(),
            Some("operations") => "operations = 10000\n".to_owned(),
            _ => format!("{line}\n"),
        };
        let toml: String = text.lines().map(long).collect();

        let systems = ["raft", "dual-primary", "raft", "raft", "raft", "raft", "raft"];
        json!({"request": "run", "config": {"toml": toml, "seed": 1}, "systems": systems})
    }

    #[test]
    fn disconnect_cancels_run_and_frees_queue() {
        let jobs = 1;
        let queue = RequestQueue::new(jobs);
        with_server(&queue, async |port| {
            // Fill the queue: one request runs, and the others wait.
            let mut waiting = Vec::new();
            for _ in 0..=QUEUED_PER_JOB {
                waiting.push(post_json(port, &long_run_request()).await);
            }
            while queue.admitted.available_permits() > 0 {
                sleep(Duration::from_millis(5)).await;
            }

            // The queue is full, so another run is rejected, but requests that need no run still succeed.
            assert_eq!(status(post_json(port, &long_run_request()).await).await, 503);
            assert_eq!(
                status(post_json(port, &json!({"request": "catalogue"})).await).await,
                200
            );
            let plan = json!({"request": "plan", "config": {"scenario": "chaos", "seed": 1}});
            assert_eq!(status(post_json(port, &plan).await).await, 200);

            // Closing the connections must return every permit.
            drop(waiting);
            while queue.admitted.available_permits() < 1 + QUEUED_PER_JOB {
                sleep(Duration::from_millis(5)).await;
            }
            assert_eq!(queue.running.available_permits(), jobs);
        });
    }

    #[test]
    fn connections_are_limited_per_address() {
        let limits = ConnectionLimits {
            max_total: 9,
            max_per_address: 2,
            max_lifetime: Duration::from_secs(60),
        };
        let router = Router::new().route("/", get(async || "here"));

        with_router(router, &limits, async |port| {
            let address = ("127.0.0.1", port);
            let fetch = async || {
                let mut stream = TcpStream::connect(address).await?;
                stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await?;
                let mut response = String::new();
                stream.read_to_string(&mut response).await.map(|_| response)
            };

            // These connections stay idle.
            let idle = [
                TcpStream::connect(address).await.unwrap(),
                TcpStream::connect(address).await.unwrap(),
            ];
            assert!(
                fetch().await.unwrap_or_default().is_empty(),
                "the third connection must be closed"
            );

            // Once the server has noticed that they are closed, it accepts another.
            drop(idle);
            while !fetch().await.unwrap_or_default().ends_with("here") {}
        });
    }

    #[test]
    fn oversized_or_unsized_bodies_are_rejected() {
        with_server(&RequestQueue::new(1), async |port| {
            let length = |bytes: usize| format!("content-length: {bytes}\r\n");
            // The bodies are never sent.
            assert_eq!(status(send(port, &length(MAX_REQUEST_BYTES + 1), "").await).await, 413);
            assert_eq!(
                status(send(port, "transfer-encoding: chunked\r\n", "").await).await,
                411
            );
        });
    }

    #[test]
    fn stalled_large_bodies_do_not_block_small_requests() {
        with_server(&RequestQueue::new(1), async |port| {
            let length_header = format!("content-length: {MAX_REQUEST_BYTES}\r\n");
            let mut slow = Vec::new();
            for _ in 0..2 * MAX_CONCURRENT_LARGE_READS {
                slow.push(send(port, &length_header, "{").await);
            }

            assert_eq!(
                status(post_json(port, &json!({"request": "catalogue"})).await).await,
                200
            );
        });
    }
}
