//! The workload of each model: the requests that clients send for the operations of a script, and the check of their
//! history. A Rust service, a system file and a node program all use these, and only encode and decode.
//!
//! * [`WorkloadModel`] maps the operations of a script to those of a model, and `built_in` implements it.
//! * [`ModelWorkload`] is the workload of any such model, with linearizability or eventual consistency.
//! * [`JsonModel`] gives a model a form for programs in other languages, and [`WORKLOADS`] a name.

mod built_in;
mod json;
mod model_workload;
#[cfg(test)]
mod tests;

pub use json::{JsonModel, JsonWorkload, NamedWorkload, WORKLOADS, restore_values};
pub use model_workload::{ModelWorkload, request_of, response_of, to_call, to_reply};

use schism_checks::history::{Access, Operation};
use schism_checks::workload::FinalReads;
use schism_checks::{Invocation, Model, Violation};
use schism_trace::kv::{self, Response};
use std::fmt::Debug;

/// A sequential model, together with a mapping from scripted key-value operations to the model's operations.
///
/// The other types in `schism::model` include built-in implementations.
pub trait WorkloadModel: Model<Op: Clone + Debug + Send + Sync, Ret: Clone + Debug + Send + Sync> + 'static {
    /// Maps a scripted operation to an operation of this model. Must be a pure function.
    ///
    /// A script consists of get, put, delete and CAS operations with unique values. For example, a queue could
    /// interpret `put k1=7` as "enqueue 7 in queue 1". Every run also ends with gets: one per client, and one per key
    /// and node.
    fn map_operation(&self, op: &kv::Op) -> Self::Op;

    /// Like [`WorkloadModel::map_operation`], but with access to the client's previous response.
    ///
    /// `last` is the client's most recent response for the same [key](Model::key), if any. Use it, for example, to release
    /// a lock with its token or to send the version that was last read. Called once per operation, before the first
    /// attempt. The default implementation ignores `last`.
    fn map_operation_after(&self, op: &kv::Op, _last: Option<&Self::Ret>) -> Self::Op {
        self.map_operation(op)
    }

    /// Returns what `op` does with the state. A fault is exercised only if one operation can reveal that another was
    /// handled wrongly. By default, the response to any update depends on the state.
    fn access(&self, op: &Self::Op) -> Access {
        if self.is_read(op) {
            Access::Read
        } else {
            Access::ReadAndUpdate
        }
    }

    /// Converts a response to its key-value equivalent. The default implementation returns `Response::Done`.
    ///
    /// Clients use the result to track the last value that they observed, which becomes the expected value of their
    /// next scripted CAS.
    fn to_kv_response(&self, _ret: &Self::Ret) -> Response {
        Response::Done
    }

    /// Returns `false` for a response that a service could give to every such request without violating the model, such as
    /// "the lock is busy" or "the queue is empty". A run in which all responses are of this kind fails the liveness check.
    fn is_progress(&self, _ret: &Self::Ret) -> bool {
        true
    }

    /// How the state is read at the end of a run. If a scripted get removes what it returns, as in a queue, gets must
    /// continue until a response is not [progress](WorkloadModel::is_progress).
    const FINAL_READS: FinalReads = FinalReads::Once;

    /// Returns the name of the kind of `op`. The default is the first word of its `Debug` text.
    #[doc(hidden)]
    fn kind(&self, op: &Self::Op) -> String {
        let text = format!("{op:?}");
        let name: String = text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
        // The text of a number or a tuple has no name.
        let is_name = name.starts_with(char::is_alphabetic);
        if is_name { name } else { "request".to_owned() }
    }

    /// Returns the acknowledged updates that the history of one key proves to be lost, or `None` if the model cannot tell a
    /// loss from other violations. `operations` has the entry in the history for each of `calls`.
    #[doc(hidden)]
    fn find_lost_updates(
        &self,
        _calls: &[Invocation<&Self::Op, &Self::Ret>],
        _operations: &[&Operation],
    ) -> Option<Vec<Violation>> {
        None
    }

    /// Whether the requests are the operations of the script themselves.
    #[doc(hidden)]
    const IS_KEY_VALUE: bool = false;
}
