//! The outcome of each purchase and the final owner of each seat.

use schism::history::{Operation, OperationStatus};
use schism::kv::{Op, Response};
use schism::run::CompletedRun;
use std::collections::BTreeMap;

/// The outcome of a purchase, as seen by the customer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PurchaseOutcome {
    /// The request is in flight.
    Pending,
    /// The customer received a receipt.
    Confirmed,
    /// The seat was already sold. Holds the buyer, if known.
    AlreadySold(Option<u32>),
    /// No response arrived.
    Unknown,
}

/// Purchase outcomes, keyed by seat and client index.
pub(crate) type PurchaseOutcomes = BTreeMap<(u32, u32), PurchaseOutcome>;

/// The results of a finished sale.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PurchaseLedger {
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

impl PurchaseLedger {
    /// Builds the ledger of `run`. A purchase is never sent if its client was still waiting for an earlier response.
    /// The outcome of such a purchase is recorded as unknown.
    pub(crate) fn from_run(run: &CompletedRun) -> PurchaseLedger {
        let script = &run.plan.load.script;
        let buyer = |purchase: u64| {
            script
                .iter()
                .find(|op| u64::from(op.id) == purchase)
                .map(|op| op.client)
        };
        let unsent = script
            .iter()
            .map(|op| ((op.op.key().0, op.client), PurchaseOutcome::Unknown));
        let mut ledger = PurchaseLedger {
            outcomes: unsent.collect(),
            owners: vec![None; run.plan.load.keys as usize],
        };
        for operation in &run.history.operations {
            let seat = operation.key().0;
            match (operation.op, operation.outcome()) {
                (Op::Cas { .. }, _) => {
                    ledger.outcomes.insert(
                        (seat, operation.client),
                        PurchaseOutcome::from_operation(operation, buyer),
                    );
                }
                // After the sale, every seat is read through every server. The last read of a seat determines its
                // owner.
                (Op::Get { .. }, Some(Response::Value(value))) => {
                    if let Some(owner) = ledger.owners.get_mut(seat as usize) {
                        *owner = value.and_then(buyer);
                    }
                }
                _ => {}
            }
        }
        ledger
    }
}

/// Returns the clients that hold a receipt for `seat`.
pub(crate) fn receipt_holders(outcomes: &PurchaseOutcomes, seat: u32) -> impl Iterator<Item = u32> + '_ {
    clients_with_outcome(outcomes, seat, |outcome| outcome == PurchaseOutcome::Confirmed)
}

/// Returns the clients whose outcome for `seat` satisfies `predicate`.
pub(crate) fn clients_with_outcome(
    outcomes: &PurchaseOutcomes,
    seat: u32,
    predicate: fn(PurchaseOutcome) -> bool,
) -> impl Iterator<Item = u32> + '_ {
    let for_seat = outcomes.range((seat, 0)..=(seat, u32::MAX));
    for_seat
        .filter(move |(_, outcome)| predicate(**outcome))
        .map(|((_, client), _)| *client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::run::{RunOptions, run};
    use schism::scenario::find_built_in;
    use schism_kv::{DUAL_PRIMARY, RAFT};

    #[test]
    fn only_dual_primary_loses_confirmed_purchases() {
        let scenario = find_built_in("seat-14c").unwrap().prefer_fast();
        let ledger = |system| PurchaseLedger::from_run(&run(&scenario, system, 0, &RunOptions::default()).unwrap());
        let count_lost = |ledger: &PurchaseLedger| {
            let seats = (0..).zip(&ledger.owners);
            seats
                .filter(|(seat, owner)| receipt_holders(&ledger.outcomes, *seat).any(|holder| Some(holder) != **owner))
                .count()
        };
        let [dual_primary, raft] = [DUAL_PRIMARY, RAFT].map(ledger);
        assert!(count_lost(&dual_primary) > 0);
        assert_eq!(count_lost(&raft), 0);
        for ledger in [dual_primary, raft] {
            assert_eq!(ledger.outcomes.len(), 12, "two clients try to buy each of six seats");
            assert!(ledger.owners.iter().all(Option::is_some), "{:?}", ledger.owners);
        }
    }
}
