//! The page and API served to the students' phones.
//!
//! All routes are under the join code, and a wrong code gets a delayed 404. Each request carries a secret token in a
//! cookie scoped to these routes, so a phone cannot act as another player. Requests are limited in size and rate (see
//! [`players`](super::players)).

use super::players::AuthError;
use super::purchase_ledger::{PurchaseOutcome, receipt_holders};
use super::sale_round::Round;
use super::shared_state::{GameState, RoundPhase, SharedGame, to_json};
use crate::playground::http_server::{ConnectionLimits, json_error_response, read_json_body, text_response};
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

/// Connection limits. A phone uses one connection for long polling and another to buy. The per-address limit stops one
/// device from exhausting the total.
pub(crate) const CONNECTION_LIMITS: ConnectionLimits = ConnectionLimits {
    max_total: 500,
    max_per_address: 100,
    max_lifetime: Duration::from_secs(40),
};
const MAX_REQUEST_BYTES: usize = 256;
/// The delay before a 404, which slows down guessing of the join code.
const WRONG_CODE_DELAY: Duration = Duration::from_millis(500);
const COOKIE_NAME: &str = "player";
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The state displayed on a phone.
#[derive(Serialize)]
struct PhoneView<'a> {
    name: &'a str,
    side: &'a str,
    phase: RoundPhase,
    /// Whether this player takes part in the current round.
    plays: bool,
    /// The seat of a pending purchase, or else the seat on sale.
    seat: Option<&'a str>,
    /// The outcome of this player's purchase of `seat`.
    outcome: Option<OutcomeView<'a>>,
    receipts: Vec<Receipt<'a>>,
    /// The seats that this player would have bought under Raft.
    raft: Option<Vec<&'a str>>,
}

#[derive(Serialize)]
#[serde(tag = "how", rename_all = "snake_case")]
enum OutcomeView<'a> {
    Asking,
    Yours,
    Sold { to: Option<&'a str> },
    Unknown,
}

#[derive(Serialize)]
struct Receipt<'a> {
    seat: &'a str,
    /// The owner according to the servers, once the sale has ended.
    list: Option<Option<&'a str>>,
    is_good: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinRequest {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BuyRequest {
    seat: String,
}

/// Returns the routes for phones, all under the join code.
pub(crate) fn router(shared: Arc<SharedGame>, code: &str) -> Router {
    let html = include_str!("page/phone.html").replace("{{code}}", code);
    let page = move || async move { text_response("text/html", html) };
    let static_file = |media_type, text: &'static str| get(move || async move { text_response(media_type, text) });
    let route_path = |path: &str| format!("/{code}{path}");
    Router::new()
        .route(&route_path(""), get(page.clone()))
        .route(&route_path("/"), get(page))
        .route(
            &route_path("/phone.mjs"),
            static_file("text/javascript", include_str!("page/phone.mjs")),
        )
        .route(
            &route_path("/phone.css"),
            static_file("text/css", include_str!("page/phone.css")),
        )
        .route(&route_path("/news"), get(poll_updates))
        .route(&route_path("/join"), post(join))
        .route(&route_path("/buy"), post(buy))
        .fallback(delayed_not_found)
        .layer(middleware::from_fn(add_security_headers))
        .with_state((shared, format!("/{code}")))
}

type RouterState = State<(Arc<SharedGame>, String)>;

async fn add_security_headers(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    response.headers_mut().insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(CONTENT_SECURITY_POLICY),
    );
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn delayed_not_found() -> StatusCode {
    sleep(WRONG_CODE_DELAY).await;
    StatusCode::NOT_FOUND
}

/// Returns the player token from the request's cookie.
fn token(request: &Request) -> Option<&str> {
    let cookies = request.headers().get(header::COOKIE)?.to_str().ok()?;
    cookies
        .split("; ")
        .find_map(|cookie| cookie.strip_prefix(COOKIE_NAME)?.strip_prefix('='))
}

/// A rejected request: the status code and a message for the user.
struct Rejection(StatusCode, String);

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        json_error_response(self.0, &self.1)
    }
}

/// Returns the player who sent `request`, or `None` if the sender has not joined.
fn authenticate(shared: &SharedGame, request: &Request) -> Result<Option<u32>, Rejection> {
    let Some(token) = token(request) else { return Ok(None) };
    match shared.with(|game| game.players.authorize(token, Instant::now())) {
        Ok(player) => Ok(Some(player)),
        Err(AuthError::UnknownToken) => Ok(None),
        Err(AuthError::RateLimited) => Err(Rejection(
            StatusCode::TOO_MANY_REQUESTS,
            "Too many requests. Please wait a moment.".into(),
        )),
    }
}

async fn poll_updates(State((shared, _)): RouterState, request: Request) -> Result<Response, Rejection> {
    let player = authenticate(&shared, &request)?;
    let known_version = request.uri().query().unwrap_or_default();
    let render = |game: &GameState| to_json(&player.and_then(|player| phone_view(game, player)));
    Ok(text_response(
        "application/json",
        shared.long_poll(known_version, render).await,
    ))
}

async fn join(State((shared, path)): RouterState, request: Request) -> Result<Response, Rejection> {
    let client_ip = request
        .extensions()
        .get::<IpAddr>()
        .copied()
        .unwrap_or([0, 0, 0, 0].into());
    if authenticate(&shared, &request)?.is_some() {
        return Ok(text_response("application/json", "{}"));
    }
    let JoinRequest { name } = read_json(request).await?;
    let joined = shared.update(|game| game.players.join(&name, client_ip, Instant::now()));
    // A rejected name is a normal response, which the page shows next to the input field.
    let token = joined.map_err(|reason| Rejection(StatusCode::OK, reason))?;
    let cookie = format!("{COOKIE_NAME}={token}; Path={path}; Max-Age=86400; HttpOnly; SameSite=Strict");
    Ok(([(header::SET_COOKIE, cookie)], text_response("application/json", "{}")).into_response())
}

async fn buy(State((shared, _)): RouterState, request: Request) -> Result<Response, Rejection> {
    let player = authenticate(&shared, &request)?.ok_or(Rejection(StatusCode::FORBIDDEN, "Join first.".into()))?;
    let BuyRequest { seat } = read_json(request).await?;
    shared.update(|game| game.round.as_mut().map(|round| round.buy_named_seat(player, &seat)));
    Ok(text_response("application/json", "{}"))
}

async fn read_json<T: for<'a> Deserialize<'a>>(request: Request) -> Result<T, Rejection> {
    let text = read_json_body(request, MAX_REQUEST_BYTES, None)
        .await
        .map_err(|(status, reason)| Rejection(status, reason))?;
    serde_json::from_str(&text).map_err(|error| Rejection(StatusCode::BAD_REQUEST, error.to_string()))
}

fn phone_view(game: &GameState, id: u32) -> Option<PhoneView<'_>> {
    let player = game.players.iter().find(|player| player.id == id)?;
    let mut view = PhoneView {
        name: &player.name,
        side: if player.side == 0 { "east" } else { "west" },
        phase: game.phase,
        plays: false,
        seat: None,
        outcome: None,
        receipts: Vec::new(),
        raft: None,
    };
    if let Some((round, client)) = game
        .round
        .as_ref()
        .and_then(|round| Some((round, round.client_index(id)?)))
    {
        view.plays = true;
        let pending = round
            .outcomes
            .iter()
            .find(|((_, other), outcome)| *other == client && **outcome == PurchaseOutcome::Pending);
        let seat = pending.map(|((seat, _), _)| *seat).or_else(|| round.seat_on_sale());
        view.seat = seat.map(|seat| round.seat_name(seat));
        view.outcome = seat
            .and_then(|seat| round.outcomes.get(&(seat, client)))
            .map(|outcome| outcome_view(round, *outcome));
        view.receipts = receipts(round, client);
        let has_receipt =
            |seat: &u32| receipt_holders(&round.ledgers[1].outcomes, *seat).any(|holder| holder == client);
        let seats = || {
            (0..round.scenario.workload.keys)
                .filter(has_receipt)
                .map(|seat| round.seat_name(seat))
        };
        view.raft = (round.ledgers.len() > 1).then(|| seats().collect());
    }
    Some(view)
}

fn outcome_view(round: &Round, outcome: PurchaseOutcome) -> OutcomeView<'_> {
    match outcome {
        PurchaseOutcome::Pending => OutcomeView::Asking,
        PurchaseOutcome::Confirmed => OutcomeView::Yours,
        PurchaseOutcome::AlreadySold(to) => OutcomeView::Sold {
            to: to.map(|to| round.customers[to as usize].name.as_str()),
        },
        PurchaseOutcome::Unknown => OutcomeView::Unknown,
    }
}

/// Returns the receipts of `client` and, once the final owners are known, whether each is valid.
fn receipts(round: &Round, client: u32) -> Vec<Receipt<'_>> {
    let seats = (0..round.scenario.workload.keys)
        .filter(|seat| round.outcomes.get(&(*seat, client)) == Some(&PurchaseOutcome::Confirmed));
    let receipt = |seat: u32| {
        let owner = round.ledgers.first().map(|ledger| ledger.owners[seat as usize]);
        let list = owner.map(|owner| owner.map(|owner| round.customers[owner as usize].name.as_str()));
        Receipt {
            seat: round.seat_name(seat),
            list,
            is_good: owner.is_none_or(|owner| owner == Some(client)),
        }
    };
    seats.map(receipt).collect()
}
