//! What the phones in the room see: one page, and what the game needs.
//!
//! Everything is below the join code, and whoever has it wrong waits before they hear that there is nothing. A phone shows a
//! secret token with each request, which its browser keeps as a cookie for this server's pages alone; nothing that it sends can
//! name another player. Requests are small, and few a second ([`players`](super::players)).

use super::books::{Ending, holders};
use super::players::Refused;
use super::round::Round;
use super::state::{Class, Phase, Shared, written};
use crate::lab::serve::{Connections, json, refused, typed};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// One phone holds one connection while it waits for news, and another when it buys. No address can take a great part of them.
pub(crate) const CONNECTIONS: Connections =
    Connections { most: 500, most_from_one: 100, lasting: Duration::from_secs(40) };
/// The longest that a phone has to say, in bytes.
const REQUEST_BYTES: usize = 256;
/// Who tries codes has to be patient.
const WRONG_CODE: Duration = Duration::from_millis(500);
const COOKIE: &str = "player";
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// What a phone shows.
#[derive(Serialize)]
struct View<'a> {
    name: &'a str,
    side: &'a str,
    phase: Phase,
    /// Whether this phone plays in the latest round.
    plays: bool,
    /// The seat on sale, or that which this phone still asks for.
    seat: Option<&'a str>,
    /// What became of that purchase.
    told: Option<Told<'a>>,
    receipts: Vec<Receipt<'a>>,
    /// The seats that it would have got under Raft.
    raft: Option<Vec<&'a str>>,
}

#[derive(Serialize)]
#[serde(tag = "how", rename_all = "snake_case")]
enum Told<'a> {
    Asking,
    Yours,
    Sold { to: Option<&'a str> },
    Unknown,
}

#[derive(Serialize)]
struct Receipt<'a> {
    seat: &'a str,
    /// Whose name the list has, once it is read.
    list: Option<Option<&'a str>>,
    is_good: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Join {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Buy {
    seat: String,
}

/// What is answered to phones that know the code.
pub(crate) fn router(shared: Arc<Shared>, code: &str) -> Router {
    let html = include_str!("page/phone.html").replace("{{code}}", code);
    let page = move || async move { typed("text/html", html) };
    let file = |media, text: &'static str| get(move || async move { typed(media, text) });
    let below = |path: &str| format!("/{code}{path}");
    Router::new()
        .route(&below(""), get(page.clone()))
        .route(&below("/"), get(page))
        .route(&below("/phone.mjs"), file("text/javascript", include_str!("page/phone.mjs")))
        .route(&below("/phone.css"), file("text/css", include_str!("page/phone.css")))
        .route(&below("/news"), get(news))
        .route(&below("/join"), post(join))
        .route(&below("/buy"), post(buy))
        .fallback(nothing)
        .layer(middleware::from_fn(with_policy))
        .with_state((shared, format!("/{code}")))
}

type Known = State<(Arc<Shared>, String)>;

async fn with_policy(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn nothing() -> StatusCode {
    sleep(WRONG_CODE).await;
    StatusCode::NOT_FOUND
}

/// The token that a phone shows.
fn token(request: &Request) -> Option<&str> {
    let cookies = request.headers().get(header::COOKIE)?.to_str().ok()?;
    cookies.split("; ").find_map(|cookie| cookie.strip_prefix(COOKIE)?.strip_prefix('='))
}

/// Why a request is refused, in a sentence.
struct Refusal(StatusCode, String);

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        refused(self.0, &self.1)
    }
}

/// The player who asks; none if they have not joined.
fn player(shared: &Shared, request: &Request) -> Result<Option<u32>, Refusal> {
    let Some(token) = token(request) else { return Ok(None) };
    match shared.with(|class| class.players.asks(token, Instant::now())) {
        Ok(player) => Ok(Some(player)),
        Err(Refused::Unknown) => Ok(None),
        Err(Refused::TooOften) => Err(Refusal(StatusCode::TOO_MANY_REQUESTS, "Not so fast.".into())),
    }
}

async fn news(State((shared, _)): Known, request: Request) -> Result<Response, Refusal> {
    let player = player(&shared, &request)?;
    let knows = request.uri().query().unwrap_or_default();
    let seen = |class: &Class| written(&player.and_then(|player| view(class, player)));
    Ok(typed("application/json", shared.news(knows, seen).await))
}

async fn join(State((shared, path)): Known, request: Request) -> Result<Response, Refusal> {
    let from = request.extensions().get::<IpAddr>().copied().unwrap_or([0, 0, 0, 0].into());
    if player(&shared, &request)?.is_some() {
        return Ok(typed("application/json", "{}"));
    }
    let Join { name } = read(request).await?;
    let joined = shared.change(|class| class.players.join(&name, from, Instant::now()));
    // The refusal of a name is an answer like any other, to be shown beside it.
    let token = joined.map_err(|why| Refusal(StatusCode::OK, why))?;
    let cookie = format!("{COOKIE}={token}; Path={path}; Max-Age=86400; HttpOnly; SameSite=Strict");
    Ok(([(header::SET_COOKIE, cookie)], typed("application/json", "{}")).into_response())
}

async fn buy(State((shared, _)): Known, request: Request) -> Result<Response, Refusal> {
    let player = player(&shared, &request)?.ok_or(Refusal(StatusCode::FORBIDDEN, "Join first.".into()))?;
    let Buy { seat } = read(request).await?;
    shared.change(|class| class.round.as_mut().map(|round| round.wants(player, &seat)));
    Ok(typed("application/json", "{}"))
}

async fn read<T: for<'a> Deserialize<'a>>(request: Request) -> Result<T, Refusal> {
    let text = json(request, REQUEST_BYTES, None).await.map_err(|(status, why)| Refusal(status, why))?;
    serde_json::from_str(&text).map_err(|error| Refusal(StatusCode::BAD_REQUEST, error.to_string()))
}

fn view(class: &Class, id: u32) -> Option<View<'_>> {
    let player = class.players.iter().find(|player| player.id == id)?;
    let mut view = View {
        name: &player.name,
        side: if player.side == 0 { "east" } else { "west" },
        phase: class.phase,
        plays: false,
        seat: None,
        told: None,
        receipts: Vec::new(),
        raft: None,
    };
    if let Some((round, client)) = class.round.as_ref().and_then(|round| Some((round, round.client(id)?))) {
        view.plays = true;
        let waits = round.endings.iter().find(|((_, other), ending)| *other == client && **ending == Ending::Asking);
        let seat = waits.map(|((seat, _), _)| *seat).or_else(|| round.on_sale());
        view.seat = seat.map(|seat| round.seat(seat));
        view.told = seat.and_then(|seat| round.endings.get(&(seat, client))).map(|ending| told(round, *ending));
        view.receipts = receipts(round, client);
        let got = |seat: &u32| holders(&round.books[1].endings, *seat).any(|holder| holder == client);
        let seats = || (0..round.scenario.workload.keys).filter(got).map(|seat| round.seat(seat));
        view.raft = (round.books.len() > 1).then(|| seats().collect());
    }
    Some(view)
}

fn told(round: &Round, ending: Ending) -> Told<'_> {
    match ending {
        Ending::Asking => Told::Asking,
        Ending::Yours => Told::Yours,
        Ending::Sold(to) => Told::Sold { to: to.map(|to| round.customers[to as usize].name.as_str()) },
        Ending::Unknown => Told::Unknown,
    }
}

/// The receipts of a client, and, once the servers' list is read, what they are worth.
fn receipts(round: &Round, client: u32) -> Vec<Receipt<'_>> {
    let seats =
        (0..round.scenario.workload.keys).filter(|seat| round.endings.get(&(*seat, client)) == Some(&Ending::Yours));
    let receipt = |seat: u32| {
        let owner = round.books.first().map(|books| books.list[seat as usize]);
        let list = owner.map(|owner| owner.map(|owner| round.customers[owner as usize].name.as_str()));
        Receipt { seat: round.seat(seat), list, is_good: owner.is_none_or(|owner| owner == Some(client)) }
    };
    seats.map(receipt).collect()
}
