//! Ready-made models: registers, queues, sets, counters, logs, locks and banks.
//!
//! Each object has one file with its typed [`Model`](crate::Model), its fast checker, and its reader for events from a file.
//! A fast checker decides the histories that tests usually produce; the search of [`crate::linearizability::model`] does the
//! rest, within its budget. [`Set`] and [`PnCounter`] can also be checked for eventual consistency.
//!
//! Typed histories go to [`check`](crate::check). Events from a file go to a [`NamedModel`]: see [`MODELS`] and [`guess`].

mod bank;
mod counter;
mod events;
mod list_append;
mod lock;
mod log;
mod mutex;
mod order;
mod per_key;
mod queue;
mod register;
mod set;
#[cfg(test)]
mod tests;
mod timeline;
pub(crate) mod typed;
mod versioned_register;

pub use bank::{Bank, BankAnswer, BankOp};
pub use counter::{Counter, CounterOp, PnCounter, PnCounterOp};
pub use events::{KeyFinding, NamedModel};
pub use lock::{Lock, LockAnswer, LockOp, LockState};
pub use log::{Log, LogAnswer, LogOp};
pub use per_key::PerKey;
pub use queue::{Queue, QueueAnswer, QueueOp};
pub use register::{KeyValue, Register};
pub use set::{Set, SetAnswer, SetOp};

use crate::history::formats::RawHistory;

/// The models for events from a file. Registers are not among them: see [`RawHistory::into_register`].
pub static MODELS: &[NamedModel] = &[
    versioned_register::MODEL,
    set::MODEL,
    counter::MODEL,
    queue::MODEL,
    log::MODEL,
    mutex::MODEL,
    bank::MODEL,
    list_append::MODEL,
];

/// The model that the operations of a history leave no doubt about, but for its variants.
pub fn guess(history: &RawHistory) -> Option<&'static NamedModel> {
    let operations = &history.operations;
    let fits = |model: &&NamedModel| {
        let known = |f: &str| model.operations.contains(&f);
        !operations.is_empty() && operations.iter().all(|operation| known(&operation.f)) && (model.is_sure)(operations)
    };
    let mut fitting = MODELS.iter().filter(fits);
    fitting.next().filter(|_| fitting.next().is_none())
}
