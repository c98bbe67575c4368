//! The outcome of each purchase and the final owner of each seat.

use schism_checks::history::{Operation, OperationStatus};
use schism_run::CompletedRun;
use schism_trace::kv::{Op, Response};
use std::collections::BTreeMap;

/// The outcome of a purchase, as seen by the customer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PurchaseOutcome {
    /// The request is in flight.
    Pending,
    /// The customer received a receipt.
    Confirmed,
    /// The seat was already sold. Holds the buyer, if known.
    AlreadySold(Option<u32>),
    /// No response arrived.
    Unknown,
}

/// A client's request for a seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeatRequest {
    /// The index of the seat.
    pub seat: u32,
    /// The index of the client.
    pub client: u32,
}

impl SeatRequest {
    pub(crate) fn from_operation(operation: &Operation) -> SeatRequest {
        SeatRequest {
            seat: operation.key().0,
            client: operation.client,
        }
    }
}

/// Purchase outcomes, ordered by seat.
pub type PurchaseOutcomes = BTreeMap<SeatRequest, PurchaseOutcome>;

/// The results of a finished sale.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurchaseLedger {
    /// The outcome that each customer saw.
    pub outcomes: PurchaseOutcomes,
    /// The owner of each seat, according to the servers.
    pub owners: Vec<Option<u32>>,
}

impl PurchaseOutcome {
    /// Returns the outcome of `operation`. `buyer` maps a purchase ID to its client.
    pub(crate) fn from_operation(operation: &Operation, buyer: impl Fn(u64) -> Option<u32>) -> PurchaseOutcome {
        match operation.status {
            OperationStatus::Ok {
                outcome: Response::Swapped,
                ..
            } => PurchaseOutcome::Confirmed,
            OperationStatus::Ok {
                outcome: Response::Mismatch { found },
                ..
            } => PurchaseOutcome::AlreadySold(found.and_then(buyer)),
            OperationStatus::Ok { .. } | OperationStatus::Fail | OperationStatus::Info => PurchaseOutcome::Unknown,
        }
    }
}

/// Returns the client that made the purchase with the given ID.
fn buyer_of(run: &CompletedRun, purchase_id: u64) -> Option<u32> {
    let purchase = run.plan.load.script.iter().find(|op| u64::from(op.id) == purchase_id)?;
    Some(purchase.client)
}

/// Returns the outcome of each scripted purchase, which is unknown unless the history has one.
fn customer_outcomes(run: &CompletedRun) -> PurchaseOutcomes {
    let mut outcomes = PurchaseOutcomes::new();
    for scripted in &run.plan.load.script {
        let request = SeatRequest {
            seat: scripted.op.key().0,
            client: scripted.client,
        };
        outcomes.insert(request, PurchaseOutcome::Unknown);
    }

    for operation in &run.history.operations {
        if matches!(operation.op, Op::Cas { .. }) {
            let outcome = PurchaseOutcome::from_operation(operation, |id| buyer_of(run, id));
            outcomes.insert(SeatRequest::from_operation(operation), outcome);
        }
    }
    outcomes
}

/// Returns the owner of each seat. After the sale, every seat is read through every server. The last read of a seat
/// gives the ID of the purchase that took it.
fn final_owners(run: &CompletedRun) -> Vec<Option<u32>> {
    let mut owners = vec![None; run.plan.load.keys as usize];
    for operation in &run.history.operations {
        let (Op::Get { .. }, Some(Response::Value(purchase_id))) = (operation.op, operation.outcome()) else {
            continue;
        };
        let seat = operation.key().0 as usize;
        if let Some(owner) = owners.get_mut(seat) {
            *owner = purchase_id.and_then(|id| buyer_of(run, id));
        }
    }
    owners
}

impl PurchaseLedger {
    /// Builds the ledger of `run`. A purchase is never sent if its client was still waiting for an earlier response.
    /// The outcome of such a purchase is recorded as unknown.
    pub fn from_run(run: &CompletedRun) -> PurchaseLedger {
        PurchaseLedger {
            outcomes: customer_outcomes(run),
            owners: final_owners(run),
        }
    }
}

/// Returns the seats for which `client` holds a receipt.
pub(crate) fn seats_with_receipt(outcomes: &PurchaseOutcomes, client: u32) -> impl Iterator<Item = u32> + '_ {
    outcomes
        .iter()
        .filter(move |(request, outcome)| request.client == client && **outcome == PurchaseOutcome::Confirmed)
        .map(|(request, _)| request.seat)
}

/// Returns the clients that hold a receipt for `seat`.
pub fn receipt_holders(outcomes: &PurchaseOutcomes, seat: u32) -> impl Iterator<Item = u32> + '_ {
    clients_with_outcome(outcomes, seat, |outcome| outcome == PurchaseOutcome::Confirmed)
}

/// Returns the clients whose outcome for `seat` satisfies `predicate`.
pub(crate) fn clients_with_outcome(
    outcomes: &PurchaseOutcomes,
    seat: u32,
    predicate: fn(PurchaseOutcome) -> bool,
) -> impl Iterator<Item = u32> + '_ {
    let for_seat = outcomes.range(SeatRequest { seat, client: 0 }..=SeatRequest { seat, client: u32::MAX });
    for_seat
        .filter(move |(_, outcome)| predicate(**outcome))
        .map(|(request, _)| request.client)
}
