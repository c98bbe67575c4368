//! The teacher's page and API. Both are served by the playground server, which accepts only local connections.

use super::players::{Player, PlayerInput};
use super::purchase_ledger::{PurchaseLedger, PurchaseOutcome, clients_with_outcome, receipt_holders};
use super::round_runner;
use super::sale_round::{BreakableComponent, FaultSeverity, Round, ServerStatus, StartError};
use super::shared_state::{GameState, RoundPhase, SharedGame, to_json};
use crate::http_server::{json_error_response, read_json_body, text_response, with_site_url};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use qrcode::QrCode;
use qrcode::render::svg;
use schism_core::compare::compare_runs;
use schism_core::report::html::render_html_report;
use schism_viewer::command_name;
use schism_viewer::html_page::{csp_inline_script_sources, escape_html};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const PROJECTOR_HTML: &str = include_str!("../../page/game/projector.html");
const MAX_REQUEST_BYTES: usize = 256;
/// The delay used to batch updates when many players buy at the same time.
const UPDATE_BATCH_DELAY: Duration = Duration::from_millis(30);

/// An action requested by the teacher's page.
#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
enum TeacherAction {
    /// Starts a round.
    Begin,
    /// Ends the round early.
    End,
    /// Discards the round so that players can join the next one.
    Clear,
    /// Partitions the sites, or heals the partition.
    Cable,
    /// Crashes or restarts a server.
    Server { name: String },
    /// Replays the round under Raft.
    Raft,
    /// Adds or removes the keyboard players.
    Keyboard,
    /// Adds or removes the bots.
    Bots,
    /// Buys the seat on sale for a keyboard player.
    Buy { player: u32 },
    /// Removes a player.
    Remove { player: u32 },
}

#[derive(Serialize)]
struct TeacherView<'a> {
    phase: RoundPhase,
    number: u64,
    length_s: u64,
    left_s: u64,
    /// The seat on sale. `holders` lists the players with a receipt for it.
    seat: Option<&'a str>,
    holders: Vec<&'a str>,
    is_partitioned: bool,
    servers: &'a [ServerStatus],
    players: Vec<PlayerView<'a>>,
    /// The seats that were sold more than once.
    twice: Vec<DoubleBooking<'a>>,
    /// The results, available after the round.
    sheet: Vec<ResultRow<'a>>,
    max_severity: FaultSeverity,
}

#[derive(Serialize)]
struct PlayerView<'a> {
    id: u32,
    name: &'a str,
    side: usize,
    key: Option<char>,
    is_bot: bool,
    /// The outcome of this player's purchase of the seat on sale.
    outcome: Option<&'static str>,
}

#[derive(Serialize)]
struct DoubleBooking<'a> {
    seat: &'a str,
    names: Vec<&'a str>,
}

/// The results for one seat under dual-primary and under Raft.
#[derive(Serialize)]
struct ResultRow<'a> {
    seat: &'a str,
    runs: Vec<SeatResult<'a>>,
}

#[derive(Serialize)]
struct SeatResult<'a> {
    /// The customers who hold a receipt.
    receipts: Vec<&'a str>,
    /// The owner according to the servers.
    list: Option<&'a str>,
    /// The customers who got no response.
    waited: Vec<&'a str>,
}

/// Returns a QR code as an `<svg>` element, without an XML declaration.
fn render_qr_code(url: &str) -> String {
    let code = QrCode::new(url).expect("the URL fits in a QR code");
    let document = code.render::<svg::Color>().min_dimensions(200, 200).build();
    match document.split_once("?>") {
        Some((_, element)) => element.to_owned(),
        None => document,
    }
}

/// Returns the teacher's routes. `address` is the join URL for phones, and `site_url` the target of copied links.
pub(crate) fn router(shared: Arc<SharedGame>, address: &str, site_url: &str) -> Router {
    let html = PROJECTOR_HTML
        .replace("{{address}}", &escape_html(address.trim_start_matches("http://")))
        .replace("{{qr}}", &render_qr_code(address));
    let html = with_site_url(&html, site_url);

    let static_file = |media_type, text: &'static str| get(move || async move { text_response(media_type, text) });
    Router::new()
        .route("/class", get(move || async move { projector_response(html) }))
        .route(
            "/projector.mjs",
            static_file("text/javascript", include_str!("../../page/game/projector.mjs")),
        )
        .route(
            "/projector.css",
            static_file("text/css", include_str!("../../page/game/projector.css")),
        )
        .route("/class/news", get(poll_updates))
        .route("/class/act", post(handle_action))
        .route("/class/round.toml", get(serve_recording))
        .route("/class/runs", get(serve_html_report))
        .with_state(shared)
}

/// Returns the teacher's page, with a content security policy that allows its import map.
fn projector_response(html: String) -> Response {
    let policy = format!(
        "default-src 'none'; script-src 'self' {}; style-src 'self'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        csp_inline_script_sources(PROJECTOR_HTML)
    );
    let headers = [(header::CONTENT_SECURITY_POLICY, policy)];
    (headers, text_response("text/html", html)).into_response()
}

async fn poll_updates(State(shared): State<Arc<SharedGame>>, request: Request) -> Response {
    let known_version = request.uri().query().unwrap_or_default();
    if !known_version.is_empty() {
        sleep(UPDATE_BATCH_DELAY).await;
    }

    let update = shared
        .long_poll(known_version, |game| to_json(&teacher_view(game)))
        .await;
    text_response("application/json", update)
}

async fn handle_action(State(shared): State<Arc<SharedGame>>, request: Request) -> Response {
    let text = match read_json_body(request, MAX_REQUEST_BYTES, None).await {
        Ok(text) => text,
        Err(error) => return json_error_response(error.status(), &error.to_string()),
    };
    let action = match serde_json::from_str(&text) {
        Ok(action) => action,
        Err(error) => return json_error_response(StatusCode::BAD_REQUEST, &format!("{error}")),
    };

    match apply_action(&shared, action) {
        Ok(()) => text_response("application/json", "{}"),
        // The page displays this error to the teacher, so respond with 200.
        Err(error) => json_error_response(StatusCode::OK, &error.to_string()),
    }
}

fn apply_action(shared: &Arc<SharedGame>, action: TeacherAction) -> Result<(), StartError> {
    match action {
        TeacherAction::Begin => return round_runner::start_round(shared),
        TeacherAction::Raft => round_runner::replay_under_raft(shared),
        TeacherAction::Clear => shared.update(round_runner::discard_round),
        TeacherAction::End => shared.update_round(Round::close),
        TeacherAction::Cable => shared.update_round(|round| round.toggle(BreakableComponent::Cable)),
        TeacherAction::Server { name } => shared.update_round(|round| round.toggle(BreakableComponent::Server(name))),
        TeacherAction::Buy { player } => shared.update_round(|round| round.buy_current_seat(player)),
        TeacherAction::Keyboard => shared.update(|game| game.players.toggle_keyboard()),
        TeacherAction::Bots => shared.update(|game| game.players.toggle_bots()),
        TeacherAction::Remove { player } => {
            shared.update(|game| game.players.remove(player));
            shared.update_round(|round| round.anonymize(player));
        }
    }
    Ok(())
}

/// Serves the round as a recording that replays with the same digest.
async fn serve_recording(State(shared): State<Arc<SharedGame>>) -> Response {
    let runs = shared.with(|game| Arc::clone(&game.runs));
    let Some(run) = runs.first() else {
        return json_error_response(StatusCode::NOT_FOUND, "no round has been played");
    };

    let disposition = format!("attachment; filename=\"{}.toml\"", run.spec.settings.name);
    (
        [(header::CONTENT_DISPOSITION, disposition)],
        text_response("application/toml", run.to_recording().to_toml()),
    )
        .into_response()
}

/// Serves the HTML viewer for the round's runs.
async fn serve_html_report(State(shared): State<Arc<SharedGame>>) -> Response {
    let runs = shared.with(|game| Arc::clone(&game.runs));
    let html = tokio::task::spawn_blocking(move || {
        let name = &runs.first()?.spec.settings.name;
        let comparison = (runs.len() > 1).then(|| compare_runs(runs.to_vec()));
        Some(render_html_report(
            &runs,
            comparison.as_ref(),
            &format!("{} replay {name}.toml", command_name()),
        ))
    });

    match html.await {
        Ok(Some(html)) => text_response("text/html", html),
        _ => json_error_response(StatusCode::NOT_FOUND, "no round has been played"),
    }
}

fn player_view<'a>(player: &'a Player, round: Option<&Round>) -> PlayerView<'a> {
    let outcome = round.and_then(|round| round.outcome(round.seat_on_sale()?, round.client_index(player.id)?));
    PlayerView {
        id: player.id,
        name: &player.name,
        side: player.side,
        key: if let PlayerInput::Key(key) = player.input {
            Some(key)
        } else {
            None
        },
        is_bot: matches!(player.input, PlayerInput::Bot),
        outcome: outcome.map(|outcome| match outcome {
            PurchaseOutcome::Pending => "asking",
            PurchaseOutcome::Confirmed => "yours",
            PurchaseOutcome::AlreadySold(_) => "sold",
            PurchaseOutcome::Unknown => "unknown",
        }),
    }
}

fn teacher_view(game: &GameState) -> TeacherView<'_> {
    let round = game.round.as_ref();
    let mut view = TeacherView {
        phase: game.phase,
        number: game.rounds_started,
        length_s: game.length.as_secs(),
        left_s: 0,
        seat: None,
        holders: Vec::new(),
        is_partitioned: false,
        servers: &[],
        players: game.players.iter().map(|player| player_view(player, round)).collect(),
        twice: Vec::new(),
        sheet: Vec::new(),
        max_severity: FaultSeverity::None,
    };
    let Some(round) = round else { return view };

    view.left_s = round.remaining_s();
    view.is_partitioned = round.broken.contains(&BreakableComponent::Cable);
    view.servers = &round.servers;
    view.twice = double_bookings(round);
    view.max_severity = round.max_severity;

    if let Some(seat) = round.seat_on_sale() {
        view.seat = Some(round.seat_name(seat));
        view.holders = customer_names(round, receipt_holders(&round.outcomes, seat));
    }
    if !round.ledgers.is_empty() {
        view.sheet = result_rows(round);
    }
    view
}

fn customer_names(round: &Round, clients: impl Iterator<Item = u32>) -> Vec<&str> {
    clients.map(|client| round.customer_name(client)).collect()
}

fn seats(round: &Round) -> impl Iterator<Item = u32> {
    0..round.scenario.workload.keys
}

fn double_bookings(round: &Round) -> Vec<DoubleBooking<'_>> {
    let sold = seats(round).map(|seat| DoubleBooking {
        seat: round.seat_name(seat),
        names: customer_names(round, receipt_holders(&round.outcomes, seat)),
    });
    sold.filter(|sold| sold.names.len() > 1).collect()
}

fn result_rows(round: &Round) -> Vec<ResultRow<'_>> {
    let was_requested = |seat: &u32| clients_with_outcome(&round.outcomes, *seat, |_| true).next().is_some();
    seats(round)
        .filter(was_requested)
        .map(|seat| ResultRow {
            seat: round.seat_name(seat),
            runs: round
                .ledgers
                .iter()
                .map(|ledger| seat_result(round, ledger, seat))
                .collect(),
        })
        .collect()
}

fn seat_result<'a>(round: &'a Round, ledger: &PurchaseLedger, seat: u32) -> SeatResult<'a> {
    let names_with = |predicate: fn(PurchaseOutcome) -> bool| {
        customer_names(round, clients_with_outcome(&ledger.outcomes, seat, predicate))
    };
    SeatResult {
        receipts: names_with(|outcome| outcome == PurchaseOutcome::Confirmed),
        list: ledger.owners[seat as usize].map(|client| round.customer_name(client)),
        waited: names_with(|outcome| outcome == PurchaseOutcome::Unknown),
    }
}
