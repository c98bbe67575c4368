//! Built-in models: registers, queues, sets, counters, logs and locks.
//!
//! Each data type has one module with its typed [`Model`](schism_checks::Model), its specialized checker, and its parser for
//! events from a file. The specialized checkers decide the histories that tests usually produce. The search in
//! [`schism_checks::linearizability::sequential_model`] handles the rest, within its budget. A [`ConvergentModel`] can also
//! be checked for eventual consistency.
//!
//! Check a typed history with [`check`](crate::check), and events from a file with a [`NamedModel`]. See [`MODELS`] and
//! [`infer_model`].

mod append_only_log;
mod check_by_model_name;
pub(crate) mod check_typed_history;
mod consistency_model;
mod convergent_models;
mod counter;
pub(crate) mod eventual_consistency;
mod fallback_search;
mod fenced_lock;
mod grow_only_set;
mod model_mismatch;
mod mutex;
mod operation_intervals;
mod per_key;
pub(crate) mod queue;
mod register;
#[cfg(test)]
mod tests;
mod versioned_register;

pub use append_only_log::{Log, LogOp, LogResponse};
pub use check_by_model_name::{KeyModelVerdict, NamedModel};
pub use consistency_model::ConsistencyModel;
pub use counter::{Counter, CounterOp, PnCounter, PnCounterOp};
pub use eventual_consistency::{ConvergentModel, ReplicaCall, Update};
pub use fenced_lock::{Lock, LockOp, LockResponse, LockState};
pub use grow_only_set::{Set, SetOp, SetResponse};
pub use model_mismatch::find_model_mismatch;
pub use per_key::PerKey;
pub use queue::{Queue, QueueOp, QueueResponse};
pub use register::{KeyValue, Register};

use crate::history::formats::RawHistory;

/// The models for events from a file. For registers, use [`RawHistory::into_register`] instead.
pub static MODELS: &[NamedModel] = &[
    versioned_register::MODEL,
    grow_only_set::MODEL,
    counter::MODEL,
    queue::MODEL,
    append_only_log::MODEL,
    mutex::MODEL,
];

/// Infers the model from the operations of a history. Returns `None` unless exactly one model matches.
///
/// The history may still belong to a variant of the returned model, such as a semaphore instead of a mutex. If no
/// read was acknowledged, the model is a guess, but the verdict is inconclusive under any model.
pub fn infer_model(history: &RawHistory) -> Option<&'static NamedModel> {
    let operations = &history.operations;
    let is_match = |model: &&NamedModel| {
        let known = |f: &str| model.operations.contains(&f);
        !operations.is_empty()
            && operations.iter().all(|operation| known(&operation.f))
            && (model.is_unambiguous)(operations)
    };

    let matching: Vec<&NamedModel> = MODELS.iter().filter(is_match).collect();
    match matching[..] {
        [only] => Some(only),
        _ => None,
    }
}
