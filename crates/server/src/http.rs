//! The HTTP interface for clients and administrators. `docs/reference/server.md` lists its requests and statuses.

use crate::listener::Stream;
use crate::store::{MemberChange, RemovalError, Role, Store};
use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};
use schism_kv::host::NodeNumber;
use schism_kv::kv::{self, Command, Condition, MAX_FINGERPRINT_BYTES, Op, Reply, RequestId, fingerprint};
use schism_raft_network::membership::MembershipResult;
use send_wrapper::SendWrapper;
use std::num::NonZeroU16;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// The number of connections from clients that may be open. Each has one request at a time.
pub(crate) const MAX_CONNECTIONS: u32 = 512;
const MAX_KEY_BYTES: usize = 1 << 10;
const MAX_VALUE_BYTES: usize = 256 << 10;
/// The limit on the request line and the headers together.
const MAX_HEAD_BYTES: usize = 64 << 10;
/// The time in which the head of the next request must arrive, and then its body.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which the outcome of a command is reported as unknown.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which a change of members is attempted, and the pause between attempts.
const MEMBER_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
const MEMBER_CHANGE_PAUSE: Duration = Duration::from_millis(200);

/// The header that holds a [`RequestId`], as `SESSION-SEQUENCE`.
pub(crate) const REQUEST_ID: &str = "schism-request-id";
/// The bytes that are percent-encoded in a key or an entity tag.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

const USAGE: &str =
    "try GET, PUT or DELETE on /kv/KEY, POST /sessions, GET /status, or PUT or DELETE on /members/NUMBER";

/// axum requires its state and its futures to be `Send`. The store is not, but the whole node runs on one thread.
type SharedStore = SendWrapper<Rc<Store>>;

/// A response other than success, with a line of text that says what to do.
struct Problem(StatusCode, String);

impl Problem {
    fn new(status: StatusCode, text: impl Into<String>) -> Problem {
        Problem(status, text.into())
    }

    fn bad_request(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, text)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.0, self.1 + "\n").into_response()
    }
}

pub(crate) fn router(store: Rc<Store>) -> Router {
    let key = |State(store): State<SharedStore>, request| SendWrapper::new(access_key(store.take(), request));
    let session = |State(store): State<SharedStore>, uri| SendWrapper::new(open_session(store.take(), uri));
    let member = |State(store): State<SharedStore>, Path(number), request| {
        SendWrapper::new(change_member(store.take(), number, request))
    };

    Router::new()
        .route("/kv/{*key}", get(key).put(key).delete(key))
        .route("/sessions", post(session))
        .route("/members/{number}", put(member).delete(member))
        .route("/status", get(status))
        .method_not_allowed_fallback(async || Problem::new(StatusCode::METHOD_NOT_ALLOWED, USAGE))
        .fallback(async || Problem::new(StatusCode::NOT_FOUND, USAGE))
        .with_state(SendWrapper::new(store))
}

/// Serves one connection. Once `stop` is cancelled, it ends after the current request.
pub(crate) async fn serve(stream: Stream, router: Router, stop: CancellationToken) {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(RECEIVE_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    let mut connection = pin!(connection);

    let result = match stop.run_until_cancelled(connection.as_mut()).await {
        Some(result) => result,
        None => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!("a client's connection has ended: {error}");
    }
}

/// Turns a request for `/kv/KEY` into a command, and the store's reply into a response.
async fn access_key(store: Rc<Store>, request: Request) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let key = parse_key(&head.uri)?;
    let request_id = parse_request_id(&head.headers)?;
    let op = match head.method {
        Method::PUT => Op::Put(read_body(body).await?, parse_condition(&head.headers)?),
        Method::DELETE => Op::Delete(parse_condition(&head.headers)?),
        _ => Op::Get,
    };

    if !store.has_room_for(&op) {
        let text = "refused: dual-primary sends all its data in one message, and has no room for more";
        return Err(Problem::new(StatusCode::INSUFFICIENT_STORAGE, text));
    }

    if request_id.is_some_and(|id| store.is_unopened(id.session)) {
        let text = "refused: this node does not know the session; POST /sessions opens one";
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }

    // A read has no effect, so its outcome is never in doubt.
    let on_timeout = if op == Op::Get {
        Reply::Refused { leader: None }
    } else {
        Reply::Unknown
    };
    let reply = timeout(COMMAND_TIMEOUT, store.execute(Command { request_id, key, op })).await;

    match reply.unwrap_or(on_timeout) {
        Reply::Done { response, .. } => respond(response),
        Reply::Refused { leader } => redirect(&store, leader, &head.uri),
        Reply::Unknown => Err(Problem::new(
            StatusCode::GATEWAY_TIMEOUT,
            "unknown outcome: the write may have taken effect, or may still do so",
        )),
        Reply::SessionExpired { .. } => Err(Problem::new(
            StatusCode::GONE,
            "the session has expired, and an earlier attempt may have taken effect; POST /sessions opens a new one",
        )),
    }
}

fn respond(response: kv::Response) -> Result<Response, Problem> {
    match response {
        kv::Response::Written => Ok(StatusCode::NO_CONTENT.into_response()),
        kv::Response::Value(Some(value)) => {
            let headers = [
                (header::ETAG, entity_tag(&value)),
                (header::CACHE_CONTROL, "no-store".to_owned()),
            ];
            Ok((headers, value).into_response())
        }
        kv::Response::Value(None) => Err(Problem::new(StatusCode::NOT_FOUND, "the key has no value")),
        kv::Response::Mismatch { found } => {
            let found = found.map_or("no value".to_owned(), |found| {
                format!("the ETag \"{}\"", encode(&found))
            });
            let text = format!("nothing was written, because the key has {found}");
            Err(Problem::new(StatusCode::PRECONDITION_FAILED, text))
        }
    }
}

/// Sends the client to `leader`, or refuses the request if this node knows no other leader.
fn redirect(store: &Store, leader: Option<NodeNumber>, uri: &Uri) -> Result<Response, Problem> {
    let leader = leader.filter(|leader| *leader != store.identity().node);
    let Some(address) = leader.and_then(|leader| store.address(leader)) else {
        let text = "refused: this node reaches no leader that can serve, and the request has had no effect";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text));
    };

    let location = format!("http://{address}{}", uri.path());
    let text = format!("the leader is at {address}; `curl -L` follows this redirect\n");
    Ok((StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)], text).into_response())
}

async fn open_session(store: Rc<Store>, uri: Uri) -> Result<Response, Problem> {
    match timeout(COMMAND_TIMEOUT, store.open_session())
        .await
        .unwrap_or(Err(None))
    {
        Ok(session) => Ok(format!("{session}\n").into_response()),
        Err(leader) => redirect(&store, leader, &uri),
    }
}

async fn status(State(store): State<SharedStore>) -> impl IntoResponse {
    let json = serde_json::to_string_pretty(&store.status()).expect("a status should be valid JSON");
    ([(header::CONTENT_TYPE, "application/json")], json + "\n")
}

/// Adds or removes the member `number`, and repeats the attempt until it is complete.
async fn change_member(store: Rc<Store>, number: NonZeroU16, request: Request) -> Result<Response, Problem> {
    let node = NodeNumber(number.get());
    let (head, body) = request.into_parts();
    let was_leader = store.status().role == Role::Leader;
    let was_member = store.is_member(node);

    let change = if head.method == Method::PUT {
        introduce(&store, node, &read_body(body).await?)?;
        MemberChange::Add(node)
    } else {
        check_removal(&store, node)?;
        MemberChange::Remove(node)
    };

    let deadline = Instant::now() + MEMBER_CHANGE_TIMEOUT;
    while let Ok(result) = timeout_at(deadline, store.change_member(change)).await {
        let result = result.ok_or_else(|| Problem::bad_request("the members of dual-primary are fixed"))?;
        match (result, change) {
            // A leader that is deposed may have made a part of the change.
            (MembershipResult::Refused { .. }, _) if was_leader => break,
            (MembershipResult::Refused { leader }, _) => return redirect(&store, leader, &head.uri),
            (MembershipResult::Done, MemberChange::Remove(_)) if !was_member => {
                return Err(Problem::new(StatusCode::NOT_FOUND, format!("{node} is not a member")));
            }
            (MembershipResult::Done, _) => return Ok(StatusCode::NO_CONTENT.into_response()),
            // A node that has answered is a learner by now.
            (MembershipResult::Incomplete { .. } | MembershipResult::Unknown, MemberChange::Add(_))
                if !store.is_member(node) =>
            {
                let cluster = &store.identity().cluster;
                let text = format!("refused: {node} does not answer; start it with --id {number} --cluster {cluster}");
                return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text));
            }
            _ => sleep(MEMBER_CHANGE_PAUSE).await,
        }

        if Instant::now() >= deadline {
            break;
        }
    }

    let text = "unknown outcome: the change is not complete; see /status, and repeat the request";
    Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, text))
}

/// Tells the store the address of a new member, which is the `body` of the request.
fn introduce(store: &Store, node: NodeNumber, body: &[u8]) -> Result<(), Problem> {
    let address = String::from_utf8_lossy(body).trim().parse();
    let address =
        address.map_err(|error| Problem::bad_request(format!("the body must be the address of {node}: {error}")))?;

    store.introduce(node, address).map_err(|present| {
        let text = format!("{node} is at {present}; give a node at another address a new number");
        Problem::new(StatusCode::CONFLICT, text)
    })
}

fn check_removal(store: &Store, node: NodeNumber) -> Result<(), Problem> {
    store.check_removal(node).map_err(|error| match error {
        RemovalError::LastVoter => Problem::new(StatusCode::CONFLICT, "the last voter cannot be removed"),
        RemovalError::NoMajority => Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("refused: without {node}, no majority would respond; first start or remove the silent voters"),
        ),
    })
}

fn parse_key(uri: &Uri) -> Result<Bytes, Problem> {
    if uri.query().is_some() {
        return Err(Problem::bad_request(
            "no query is supported; write a `?` in a key as %3F",
        ));
    }

    let encoded = uri.path().strip_prefix("/kv/").unwrap_or_default();
    let key = decode(encoded.as_bytes());
    if key.len() > MAX_KEY_BYTES {
        let text = format!("a key may have up to {MAX_KEY_BYTES} bytes");
        return Err(Problem::new(StatusCode::URI_TOO_LONG, text));
    }
    Ok(key)
}

async fn read_body(body: Body) -> Result<Bytes, Problem> {
    let Ok(collected) = timeout(RECEIVE_TIMEOUT, Limited::new(body, MAX_VALUE_BYTES).collect()).await else {
        return Err(Problem::new(
            StatusCode::REQUEST_TIMEOUT,
            "the body has not arrived in time",
        ));
    };

    match collected {
        // Without a copy, a stored value would keep the whole buffer of its connection alive.
        Ok(collected) => Ok(Bytes::copy_from_slice(&collected.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => Err(Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("a value may have up to {MAX_VALUE_BYTES} bytes"),
        )),
        Err(error) => Err(Problem::bad_request(format!("cannot read the body: {error}"))),
    }
}

fn parse_request_id(headers: &HeaderMap) -> Result<Option<RequestId>, Problem> {
    let parse = |value: &HeaderValue| {
        let (session, sequence) = value.to_str().ok()?.split_once('-')?;
        Some(RequestId {
            session: session.parse().ok()?,
            sequence: sequence.parse().ok()?,
        })
    };

    let invalid = || Problem::bad_request("Schism-Request-Id must be SESSION-SEQUENCE, such as 17-1");
    headers
        .get(REQUEST_ID)
        .map(|value| parse(value).ok_or_else(invalid))
        .transpose()
}

/// Parses the preconditions of a write (RFC 9110, section 13.1). One that is not supported is an error, and never ignored.
fn parse_condition(headers: &HeaderMap) -> Result<Condition, Problem> {
    let values = |name| -> Vec<&[u8]> { headers.get_all(name).iter().map(HeaderValue::as_bytes).collect() };

    match (&values(header::IF_MATCH)[..], &values(header::IF_NONE_MATCH)[..]) {
        ([], []) => Ok(Condition::Always),
        ([], [b"*"]) => Ok(Condition::Absent),
        ([b"*"], []) => Ok(Condition::Present),
        ([[b'"', tag @ .., b'"']], []) if is_entity_tag(tag) => Ok(Condition::Matches(decode(tag))),
        _ => Err(Problem::bad_request(
            "a write takes one of `If-None-Match: *`, `If-Match: *` and `If-Match: \"ETAG\"`, with the quotes",
        )),
    }
}

/// Returns whether `tag` can be the text between the quotes of one ETag. A longer one would make a small write a large entry.
fn is_entity_tag(tag: &[u8]) -> bool {
    !tag.contains(&b'"') && decode(tag).len() <= MAX_FINGERPRINT_BYTES
}

/// Returns the ETag of `value`. That of a short word is the word in quotes.
pub(crate) fn entity_tag(value: &Bytes) -> String {
    format!("\"{}\"", encode(&fingerprint(value)))
}

/// Percent-encodes a key or a fingerprint.
pub(crate) fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, RESERVED).to_string()
}

fn decode(encoded: &[u8]) -> Bytes {
    percent_decode(encoded).collect()
}
