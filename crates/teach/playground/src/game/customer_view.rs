//! The data that a player's phone shows.

use super::players::EAST;
use super::purchase_ledger::{PurchaseLedger, PurchaseOutcome, seats_with_receipt};
use super::sale_round::Round;
use super::{GameState, RoundPhase, Store};
use crate::class::roster::StudentId;
use serde::Serialize;

/// The state displayed on a phone.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct CustomerView<'a> {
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
    store: Option<Store>,
    /// The number of servers that this player can reach, if they are too few for Raft to sell.
    minority: Option<usize>,
    replay: Option<ReplayView<'a>>,
}

/// The receipts that a player would have got from the other store.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ReplayView<'a> {
    store: Store,
    receipts: Vec<Receipt<'a>>,
}

#[derive(Serialize)]
#[serde(tag = "how", rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
enum OutcomeView<'a> {
    Asking,
    Yours,
    Sold { to: Option<&'a str> },
    Unknown,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Receipt<'a> {
    seat: &'a str,
    /// The owner according to the servers, once the sale has ended.
    list: Option<Option<&'a str>>,
    is_good: bool,
}

/// Returns the game as `student` sees it, or `None` if it has no place for that student.
pub(crate) fn customer_view(game: &GameState, student: StudentId) -> Option<CustomerView<'_>> {
    let player = game.players.find_student(student)?;
    let mut view = CustomerView {
        name: &player.name,
        side: if player.side == EAST { "east" } else { "west" },
        phase: game.phase,
        plays: false,
        seat: None,
        outcome: None,
        receipts: Vec::new(),
        store: None,
        minority: None,
        replay: None,
    };

    let Some(round) = &game.round else { return Some(view) };
    let Some(client) = round.client_index(player.id) else {
        return Some(view);
    };
    view.plays = true;
    view.store = Some(round.store);
    view.receipts = receipts(round, round.ledgers.first(), client);

    if round.store == Store::Raft && !round.reaches_majority(player.side) {
        view.minority = Some(round.reachable_servers(player.side));
    }

    if let Some(seat) = round.pending_seat(client).or_else(|| round.seat_on_sale()) {
        view.seat = Some(round.seat_name(seat));
        view.outcome = round.outcome(seat, client).map(|outcome| outcome_view(round, outcome));
    }

    if let [_live, replay] = &round.ledgers[..] {
        view.replay = Some(ReplayView {
            store: round.store.other(),
            receipts: receipts(round, Some(replay), client),
        });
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

/// Returns the receipts of `client` and, once the run has a `ledger`, whether each is valid.
fn receipts<'a>(round: &'a Round, ledger: Option<&PurchaseLedger>, client: u32) -> Vec<Receipt<'a>> {
    let outcomes = ledger.map_or(&round.outcomes, |ledger| &ledger.outcomes);

    let mut receipts = Vec::new();
    for seat in seats_with_receipt(outcomes, client) {
        let mut receipt = Receipt {
            seat: round.seat_name(seat),
            list: None,
            is_good: true,
        };
        if let Some(ledger) = ledger {
            let owner = ledger.owners[seat as usize];
            receipt.list = Some(owner.map(|owner| round.customer_name(owner)));
            receipt.is_good = owner == Some(client);
        }
        receipts.push(receipt);
    }
    receipts
}
