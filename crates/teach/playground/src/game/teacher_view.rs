//! The data that the game's projector page shows.

use super::players::{Player, PlayerInput};
use super::purchase_ledger::{PurchaseLedger, PurchaseOutcome, SeatRequest, clients_with_outcome, receipt_holders};
use super::sale_round::{FaultSeverity, Round};
use super::server_states::Server;
use super::{RoundPhase, Store};
use crate::class::state::ClassState;
use serde::Serialize;

/// The number of entries that fit beside a server in the picture.
const LOG_LINES: usize = 3;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct TeacherView<'a> {
    /// The stores of the live sale and of its replay.
    stores: Option<[Store; 2]>,
    /// The number of students for whom the game has no place.
    spectators: usize,
    phase: RoundPhase,
    number: u64,
    length_s: u64,
    left_s: u64,
    /// The seat on sale. `holders` lists the players with a receipt for it.
    seat: Option<&'a str>,
    holders: Vec<&'a str>,
    is_partitioned: bool,
    servers: Vec<ServerView<'a>>,
    players: Vec<PlayerView<'a>>,
    /// The seats that were sold more than once.
    twice: Vec<DoubleBooking<'a>>,
    /// The results, available after the round.
    sheet: Vec<ResultRow<'a>>,
    max_severity: FaultSeverity,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ServerView<'a> {
    name: &'a str,
    side: usize,
    #[cfg_attr(test, ts(type = r#"Role | "crashed""#))]
    role: &'static str,
    term: u64,
    log: Vec<EntryView<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct EntryView<'a> {
    seat: &'a str,
    buyer: &'a str,
    state: EntryState,
    /// The number of servers that store the sale.
    copies: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
enum EntryState {
    Uncommitted,
    Committed,
    Deleted,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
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
#[cfg_attr(test, derive(ts_rs::TS))]
struct DoubleBooking<'a> {
    seat: &'a str,
    names: Vec<&'a str>,
}

/// The results for one seat in the live sale and in its replay.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ResultRow<'a> {
    seat: &'a str,
    runs: Vec<SeatResult<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct SeatResult<'a> {
    /// The customers who hold a receipt.
    receipts: Vec<&'a str>,
    /// The owner according to the servers.
    list: Option<&'a str>,
    /// The customers who got no response.
    waited: Vec<&'a str>,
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

fn server_view<'a>(server: &'a Server, round: &'a Round) -> ServerView<'a> {
    let entry = |request: SeatRequest, state| EntryView {
        seat: round.seat_name(request.seat),
        buyer: round.customer_name(request.client),
        state,
        copies: round.servers.iter().filter(|other| other.stores(request)).count(),
    };

    // Newer sales must not displace the deleted one, unless a retry has stored it again.
    let mut log = Vec::new();
    if let Some(request) = server.last_deleted
        && !server.stores(request)
    {
        log.push(entry(request, EntryState::Deleted));
    }

    let omitted = server.sales.len().saturating_sub(LOG_LINES - log.len());
    for sale in server.sales.values().skip(omitted) {
        let state = if server.is_committed(sale) {
            EntryState::Committed
        } else {
            EntryState::Uncommitted
        };
        log.push(entry(sale.request, state));
    }
    log.sort_by_key(|entry| entry.seat);

    ServerView {
        name: &server.name,
        side: server.side,
        role: server.node.role_name(),
        term: server.node.term,
        log,
    }
}

pub(super) fn teacher_view(ClassState { game, roster, .. }: &ClassState) -> TeacherView<'_> {
    let round = game.round.as_ref();
    let mut view = TeacherView {
        stores: round.map(|round| [round.store, round.store.other()]),
        spectators: roster.count() - game.players.iter().filter_map(Player::student).count(),
        phase: game.phase,
        number: game.rounds_started,
        length_s: game.length.as_secs(),
        left_s: 0,
        seat: None,
        holders: Vec::new(),
        is_partitioned: false,
        servers: Vec::new(),
        players: game.players.iter().map(|player| player_view(player, round)).collect(),
        twice: Vec::new(),
        sheet: Vec::new(),
        max_severity: FaultSeverity::None,
    };
    let Some(round) = round else { return view };

    view.left_s = round.remaining_s();
    view.is_partitioned = round.is_partitioned();
    view.servers = round.servers.iter().map(|server| server_view(server, round)).collect();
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
