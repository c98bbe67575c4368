//! Who was told what, and who is in the list in the end.

use schism::history::{Operation, Status};
use schism::kv::{Op, Response};
use schism::run::Run;
use std::collections::BTreeMap;

/// What became of a purchase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Nothing yet.
    Asking,
    /// There is a receipt.
    Yours,
    /// The seat was sold already: to this client, if that is known.
    Sold(Option<u32>),
    /// There was no answer.
    Unknown,
}

/// By seat and client, both by their numbers.
pub(crate) type Endings = BTreeMap<(u32, u32), Ending>;

/// The books of a sale that is over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Books {
    /// What everybody was told.
    pub endings: Endings,
    /// Whose each seat is, by the servers' own list.
    pub list: Vec<Option<u32>>,
}

impl Ending {
    /// How an operation ended; `buyer` knows whose purchase has which number.
    pub(crate) fn of(operation: &Operation, buyer: impl Fn(u64) -> Option<u32>) -> Ending {
        match operation.status {
            Status::Ok { outcome: Response::Swapped, .. } => Ending::Yours,
            Status::Ok { outcome: Response::Mismatch { found }, .. } => Ending::Sold(found.and_then(buyer)),
            Status::Ok { .. } | Status::Fail | Status::Info => Ending::Unknown,
        }
    }
}

impl Books {
    /// The books of a run. What was never sent, because its client still waited, has no answer either.
    pub(crate) fn of(run: &Run) -> Books {
        let script = &run.plan.load.script;
        let buyer = |purchase: u64| script.iter().find(|op| u64::from(op.id) == purchase).map(|op| op.client);
        let unsent = script.iter().map(|op| ((op.op.key().0, op.client), Ending::Unknown));
        let mut books = Books { endings: unsent.collect(), list: vec![None; run.plan.load.keys as usize] };
        for operation in &run.history.operations {
            let seat = operation.key().0;
            match (operation.op, operation.outcome()) {
                (Op::Cas { .. }, _) => {
                    books.endings.insert((seat, operation.client), Ending::of(operation, buyer));
                }
                // After the sale every seat is read through every server. The last answer counts.
                (Op::Get { .. }, Some(Response::Value(value))) => {
                    if let Some(owner) = books.list.get_mut(seat as usize) {
                        *owner = value.and_then(buyer);
                    }
                }
                _ => {}
            }
        }
        books
    }
}

/// Who holds a receipt for a seat.
pub(crate) fn holders(endings: &Endings, seat: u32) -> impl Iterator<Item = u32> + '_ {
    told(endings, seat, |ending| ending == Ending::Yours)
}

/// Who was told something of that kind about a seat.
pub(crate) fn told(endings: &Endings, seat: u32, what: fn(Ending) -> bool) -> impl Iterator<Item = u32> + '_ {
    let of_seat = endings.range((seat, 0)..=(seat, u32::MAX));
    of_seat.filter(move |(_, ending)| what(**ending)).map(|((_, client), _)| *client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::run::{Options, System, run};
    use schism::scenario::find;

    #[test]
    fn only_with_a_standby_does_a_receipt_come_to_nothing() {
        let scenario = find("seat-14c").unwrap().prefer_fast();
        let books = |system| Books::of(&run(&scenario, system, 0, &Options::default()).unwrap());
        let lost = |books: &Books| {
            let seats = (0..).zip(&books.list);
            seats.filter(|(seat, owner)| holders(&books.endings, *seat).any(|holder| Some(holder) != **owner)).count()
        };
        let [pair, raft] = [System::DUAL_PRIMARY, System::RAFT].map(books);
        assert!(lost(&pair) > 0);
        assert_eq!(lost(&raft), 0);
        for books in [pair, raft] {
            assert_eq!(books.endings.len(), 12, "two want each of six seats");
            assert!(books.list.iter().all(Option::is_some), "{:?}", books.list);
        }
    }
}
