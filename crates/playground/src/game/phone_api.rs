//! The page and API served to the students' phones.
//!
//! All routes are under the join code, and a wrong code gets a delayed 404. Each request carries a secret token in a
//! cookie scoped to these routes, so a phone cannot act as another player. Requests are limited in size and rate (see
//! [`players`](super::players)).

use super::players::{AuthError, EAST, JoinError};
use super::purchase_ledger::{PurchaseOutcome, seats_with_receipt};
use super::sale_round::Round;
use super::shared_state::{GameState, RoundPhase, SharedGame, to_json};
use crate::http_server::{BodyError, ConnectionLimits, json_error_response, read_json_body, text_response};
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
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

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
    let html = include_str!("../../page/game/phone.html").replace("{{code}}", code);
    let page = move || async move { text_response("text/html", html) };
    let static_file = |media_type, text: &'static str| get(move || async move { text_response(media_type, text) });
    let route_path = |path: &str| format!("/{code}{path}");

    Router::new()
        .route(&route_path(""), get(page.clone()))
        .route(&route_path("/"), get(page))
        .route(
            &route_path("/phone.mjs"),
            static_file("text/javascript", include_str!("../../page/game/phone.mjs")),
        )
        .route(
            &route_path("/phone.css"),
            static_file("text/css", include_str!("../../page/game/phone.css")),
        )
        .route(&route_path("/news"), get(poll_updates))
        .route(&route_path("/join"), post(join))
        .route(&route_path("/buy"), post(buy))
        .fallback(delayed_not_found)
        .layer(middleware::from_fn(add_security_headers))
        .with_state(PhoneState {
            shared,
            cookie_path: format!("/{code}"),
        })
}

#[derive(Clone)]
struct PhoneState {
    shared: Arc<SharedGame>,
    cookie_path: String,
}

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

/// The reason why a request is rejected, as shown to the user.
#[derive(Debug, thiserror::Error)]
enum Rejection {
    #[error("Too many requests. Please wait a moment.")]
    RateLimited,
    #[error("Join first.")]
    NotJoined,
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let status = match &self {
            Rejection::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            Rejection::NotJoined => StatusCode::FORBIDDEN,
            // A rejected name is a normal response, which the page shows next to the input field.
            Rejection::Join(_) => StatusCode::OK,
            Rejection::Body(error) => error.status(),
            Rejection::Json(_) => StatusCode::BAD_REQUEST,
        };
        json_error_response(status, &self.to_string())
    }
}

/// Returns the player who sent `request`, or `None` if the sender has not joined.
fn authenticate(shared: &SharedGame, request: &Request) -> Result<Option<u32>, Rejection> {
    let Some(token) = token(request) else { return Ok(None) };
    match shared.with(|game| game.players.authorize(token, Instant::now())) {
        Ok(player) => Ok(Some(player)),
        Err(AuthError::UnknownToken) => Ok(None),
        Err(AuthError::RateLimited) => Err(Rejection::RateLimited),
    }
}

async fn poll_updates(State(state): State<PhoneState>, request: Request) -> Result<Response, Rejection> {
    let player = authenticate(&state.shared, &request)?;

    let known_version = request.uri().query().unwrap_or_default();
    let render = |game: &GameState| to_json(&player.and_then(|player| phone_view(game, player)));
    let update = state.shared.long_poll(known_version, render).await;
    Ok(text_response("application/json", update))
}

async fn join(State(state): State<PhoneState>, request: Request) -> Result<Response, Rejection> {
    let PhoneState { shared, cookie_path } = state;
    let client_ip = request
        .extensions()
        .get::<IpAddr>()
        .copied()
        .unwrap_or([0, 0, 0, 0].into());

    let known_player = authenticate(&shared, &request)?;
    if known_player.is_some() {
        return Ok(text_response("application/json", "{}"));
    }

    let JoinRequest { name } = read_json(request).await?;
    let token = shared.update(|game| game.players.join(&name, client_ip, Instant::now()))?;

    let cookie = format!("{COOKIE_NAME}={token}; Path={cookie_path}; Max-Age=86400; HttpOnly; SameSite=Strict");
    Ok(([(header::SET_COOKIE, cookie)], text_response("application/json", "{}")).into_response())
}

async fn buy(State(state): State<PhoneState>, request: Request) -> Result<Response, Rejection> {
    let player = authenticate(&state.shared, &request)?.ok_or(Rejection::NotJoined)?;
    let BuyRequest { seat } = read_json(request).await?;
    state.shared.update_round(|round| round.buy_named_seat(player, &seat));
    Ok(text_response("application/json", "{}"))
}

async fn read_json<T: for<'a> Deserialize<'a>>(request: Request) -> Result<T, Rejection> {
    let text = read_json_body(request, MAX_REQUEST_BYTES, None).await?;
    Ok(serde_json::from_str(&text)?)
}

/// Returns what the phone of the player `id` shows, or `None` if there is no such player.
fn phone_view(game: &GameState, id: u32) -> Option<PhoneView<'_>> {
    let player = game.players.iter().find(|player| player.id == id)?;
    let mut view = PhoneView {
        name: &player.name,
        side: if player.side == EAST { "east" } else { "west" },
        phase: game.phase,
        plays: false,
        seat: None,
        outcome: None,
        receipts: Vec::new(),
        raft: None,
    };

    let Some(round) = &game.round else { return Some(view) };
    let Some(client) = round.client_index(id) else {
        return Some(view);
    };
    view.plays = true;
    view.receipts = receipts(round, client);

    if let Some(seat) = round.pending_seat(client).or_else(|| round.seat_on_sale()) {
        view.seat = Some(round.seat_name(seat));
        view.outcome = round.outcome(seat, client).map(|outcome| outcome_view(round, outcome));
    }

    // Each completed run adds a ledger: first the live sale, then its replay on Raft.
    if let [_dual_primary, raft, ..] = &round.ledgers[..] {
        let seats = seats_with_receipt(&raft.outcomes, client);
        view.raft = Some(seats.map(|seat| round.seat_name(seat)).collect());
    }
    Some(view)
}

fn outcome_view(round: &Round, outcome: PurchaseOutcome) -> OutcomeView<'_> {
    match outcome {
        PurchaseOutcome::Pending => OutcomeView::Asking,
        PurchaseOutcome::Confirmed => OutcomeView::Yours,
        PurchaseOutcome::AlreadySold(to) => OutcomeView::Sold {
            to: to.map(|to| round.customer_name(to)),
        },
        PurchaseOutcome::Unknown => OutcomeView::Unknown,
    }
}

/// Returns the receipts of `client` and, once the final owners are known, whether each is valid.
fn receipts(round: &Round, client: u32) -> Vec<Receipt<'_>> {
    let mut receipts = Vec::new();
    for seat in seats_with_receipt(&round.outcomes, client) {
        let mut receipt = Receipt {
            seat: round.seat_name(seat),
            list: None,
            is_good: true,
        };
        if let Some(ledger) = round.ledgers.first() {
            let owner = ledger.owners[seat as usize];
            receipt.list = Some(owner.map(|owner| round.customer_name(owner)));
            receipt.is_good = owner == Some(client);
        }
        receipts.push(receipt);
    }
    receipts
}
