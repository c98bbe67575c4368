//! What the teacher projects and clicks: part of the playground's own server, which answers nobody but this machine.

use super::books::{Books, Ending, holders, told};
use super::play;
use super::players::Hand;
use super::round::{Harm, Part, Round, Server};
use super::state::{Class, Phase, Shared, written};
use crate::lab::serve::{json, refused, typed};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use qrcode::QrCode;
use qrcode::render::svg;
use schism::report::page::page;
use schism::run::compare::judge;
use schism_viewer::Program;
use schism_viewer::page::escaped;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The longest request, in bytes.
const REQUEST_BYTES: usize = 256;
/// News are shown together if they come within this time: thirty people buy at once.
const TOGETHER: Duration = Duration::from_millis(30);

/// What the teacher does.
#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
enum Act {
    /// Begin a round.
    Begin,
    /// End it early.
    End,
    /// Let others join, for another one.
    Clear,
    /// Cut or mend the cable.
    Cable,
    /// Kill or start a server.
    Server { name: String },
    /// Play the same round under Raft.
    Raft,
    /// Players of the keyboard come or go.
    Keyboard,
    /// Bots come or go.
    Bots,
    /// A player of the keyboard buys what is on sale.
    Buy { player: u32 },
    /// Send somebody out.
    Remove { player: u32 },
}

#[derive(Serialize)]
struct View<'a> {
    phase: Phase,
    number: u64,
    length_s: u64,
    left_s: u64,
    /// The seat on sale, and who holds a receipt for it.
    seat: Option<&'a str>,
    holders: Vec<&'a str>,
    is_cut: bool,
    servers: &'a [Server],
    players: Vec<Shown<'a>>,
    /// The seats that were sold more than once.
    twice: Vec<Twice<'a>>,
    /// After the round.
    sheet: Vec<Row<'a>>,
    harm: Harm,
    /// Sold to others under Raft, although nothing was broken.
    changed_hands: Vec<&'a str>,
}

#[derive(Serialize)]
struct Shown<'a> {
    id: u32,
    name: &'a str,
    side: usize,
    key: Option<char>,
    is_bot: bool,
    /// What became of the purchase of the seat on sale.
    told: Option<&'static str>,
}

#[derive(Serialize)]
struct Twice<'a> {
    seat: &'a str,
    names: Vec<&'a str>,
}

/// A seat, under the pair and under Raft.
#[derive(Serialize)]
struct Row<'a> {
    seat: &'a str,
    runs: Vec<Cell<'a>>,
}

#[derive(Serialize)]
struct Cell<'a> {
    /// Who holds a receipt.
    receipts: Vec<&'a str>,
    /// Who is in the servers' list.
    list: Option<&'a str>,
    /// Who was told that it is sold.
    refused: Vec<&'a str>,
    /// Who had no answer.
    waited: Vec<&'a str>,
}

/// The teacher's paths; `address` is where the phones go.
pub(crate) fn router(shared: Arc<Shared>, address: &str) -> Router {
    let code = QrCode::new(address).expect("an address is short enough");
    let drawn = code.render::<svg::Color>().min_dimensions(200, 200).build();
    let drawn = drawn.split_once("?>").map_or(drawn.as_str(), |(_, svg)| svg).to_owned();
    let html = include_str!("page/class.html").replace("{{address}}", &escaped(address.trim_start_matches("http://")));
    let html = html.replace("{{qr}}", &drawn);
    let file = |media, text: &'static str| get(move || async move { typed(media, text) });
    Router::new()
        .route("/class", get(move || async move { typed("text/html", html) }))
        .route("/class.mjs", file("text/javascript", include_str!("page/class.mjs")))
        .route("/class.css", file("text/css", include_str!("page/class.css")))
        .route("/class/news", get(news))
        .route("/class/act", post(act))
        .route("/class/round.toml", get(recording))
        .route("/class/runs", get(runs))
        .with_state(shared)
}

async fn news(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let knows = request.uri().query().unwrap_or_default();
    if !knows.is_empty() {
        sleep(TOGETHER).await;
    }
    typed("application/json", shared.news(knows, |class| written(&view(class))).await)
}

async fn act(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let text = match json(request, REQUEST_BYTES, None).await {
        Ok(text) => text,
        Err((status, why)) => return refused(status, &why),
    };
    let act = match serde_json::from_str(&text) {
        Ok(act) => act,
        Err(error) => return refused(StatusCode::BAD_REQUEST, &format!("{error}")),
    };
    match done(&shared, act) {
        Ok(()) => typed("application/json", "{}"),
        // An answer like any other, to be shown on the page.
        Err(why) => refused(StatusCode::OK, &why),
    }
}

fn done(shared: &Arc<Shared>, act: Act) -> Result<(), String> {
    let round = |act: &dyn Fn(&mut Round)| {
        shared.change(|class| class.round.as_mut().map(act));
    };
    match act {
        Act::Begin => return play::begin(shared),
        Act::Raft => play::replay(shared),
        Act::Clear => shared.change(play::clear),
        Act::End => round(&Round::close),
        Act::Cable => round(&|round| round.toggle(Part::Cable)),
        Act::Server { name } => round(&|round| round.toggle(Part::Server(name.clone()))),
        Act::Buy { player } => round(&|round| round.buys(player)),
        Act::Keyboard => shared.change(|class| class.players.toggle_keyboard()),
        Act::Bots => shared.change(|class| class.players.toggle_bots()),
        Act::Remove { player } => {
            shared.change(|class| class.players.remove(player));
            round(&|round| round.forget(player));
        }
    }
    Ok(())
}

/// The round as a scenario file, which replays to the same digest.
async fn recording(State(shared): State<Arc<Shared>>) -> Response {
    let runs = shared.with(|class| Arc::clone(&class.runs));
    let Some(run) = runs.first() else { return refused(StatusCode::NOT_FOUND, "no round has been played") };
    let name = format!("attachment; filename=\"{}.toml\"", run.scenario.name);
    ([(header::CONTENT_DISPOSITION, name)], typed("application/toml", run.recording().to_toml())).into_response()
}

/// The page of the round's runs.
async fn runs(State(shared): State<Arc<Shared>>) -> Response {
    let runs = shared.with(|class| Arc::clone(&class.runs));
    let html = tokio::task::spawn_blocking(move || {
        let scenario = &runs.first()?.scenario;
        let comparison = (runs.len() > 1).then(|| judge(scenario, runs.to_vec()));
        Some(page(&runs, comparison.as_ref(), &format!("{} replay {}.toml", Program::CLASSROOM, scenario.name)))
    });
    match html.await {
        Ok(Some(html)) => typed("text/html", html),
        _ => refused(StatusCode::NOT_FOUND, "no round has been played"),
    }
}

fn view(class: &Class) -> View<'_> {
    let round = class.round.as_ref();
    let on_sale = round.and_then(|round| Some((round, round.on_sale()?)));
    let players = class.players.iter().map(|player| {
        let ending = on_sale.and_then(|(round, seat)| round.endings.get(&(seat, round.client(player.id)?)));
        Shown {
            id: player.id,
            name: &player.name,
            side: player.side,
            key: if let Hand::Key(key) = player.hand { Some(key) } else { None },
            is_bot: matches!(player.hand, Hand::Bot),
            told: ending.map(|ending| match ending {
                Ending::Asking => "asking",
                Ending::Yours => "yours",
                Ending::Sold(_) => "sold",
                Ending::Unknown => "unknown",
            }),
        }
    });
    View {
        phase: class.phase,
        number: class.rounds,
        length_s: class.length_ms / 1000,
        left_s: round.map_or(0, Round::left_s),
        seat: on_sale.map(|(round, seat)| round.seat(seat)),
        holders: on_sale.map(|(round, seat)| names(round, holders(&round.endings, seat))).unwrap_or_default(),
        is_cut: round.is_some_and(|round| round.broken.contains(&Part::Cable)),
        servers: round.map_or(&[], |round| &round.servers),
        players: players.collect(),
        twice: round.map(twice).unwrap_or_default(),
        sheet: round.filter(|round| !round.books.is_empty()).map(sheet).unwrap_or_default(),
        harm: round.map_or(Harm::None, |round| round.harm),
        changed_hands: round.map(Round::changed_hands).unwrap_or_default(),
    }
}

fn names(round: &Round, clients: impl Iterator<Item = u32>) -> Vec<&str> {
    clients.map(|client| round.customers[client as usize].name.as_str()).collect()
}

fn seats(round: &Round) -> impl Iterator<Item = u32> {
    0..round.scenario.workload.keys
}

fn twice(round: &Round) -> Vec<Twice<'_>> {
    let sold =
        seats(round).map(|seat| Twice { seat: round.seat(seat), names: names(round, holders(&round.endings, seat)) });
    sold.filter(|sold| sold.names.len() > 1).collect()
}

fn sheet(round: &Round) -> Vec<Row<'_>> {
    let is_wanted = |seat: &u32| round.endings.range((*seat, 0)..=(*seat, u32::MAX)).next().is_some();
    seats(round)
        .filter(is_wanted)
        .map(|seat| Row {
            seat: round.seat(seat),
            runs: round.books.iter().map(|books| cell(round, books, seat)).collect(),
        })
        .collect()
}

fn cell<'a>(round: &'a Round, books: &Books, seat: u32) -> Cell<'a> {
    let told = |what: fn(Ending) -> bool| names(round, told(&books.endings, seat, what));
    Cell {
        receipts: told(|ending| ending == Ending::Yours),
        list: books.list[seat as usize].map(|client| round.customers[client as usize].name.as_str()),
        refused: told(|ending| matches!(ending, Ending::Sold(_))),
        waited: told(|ending| ending == Ending::Unknown),
    }
}
