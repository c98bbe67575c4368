//! The interface between a run and the model of its system: which requests the clients send, and how their history is
//! checked.
//!
//! A script consists of gets, puts, deletes and compare-and-sets with unique values, which generators and the shrinker
//! understand. A [`Workload`] turns each into a request of its model, and the history records that request.

use crate::history::{Call, History, Operation, Reply};
use crate::linearizability::verify::CertificateError;
use crate::{CheckName, OperationNames, SearchBudget, Violation};
use schism_trace::kv::{Key, Op};
use schism_trace::{HostId, Trace};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The requests of one model, and the check of their responses.
pub trait Workload {
    /// Returns the property that [`Workload::check`] decides.
    fn property(&self) -> CheckName;

    /// Returns the request that a client sends for `operation`, or `None` if it sends the scripted operation itself.
    fn request(&self, operation: ScriptedOperation<'_>) -> Option<Call>;

    /// Returns the object on which the request for `op` operates. By default, there is only one.
    fn object(&self, _op: Op) -> u64 {
        0
    }

    /// Returns how the state of an object is read at the end of a run.
    fn final_reads(&self) -> FinalReads {
        FinalReads::Once
    }

    /// Checks a history, which may end before its final reads.
    ///
    /// # Errors
    /// Returns the reason why the independent verifier rejects a violation that the checker has found.
    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError>;

    /// Returns the acknowledged updates that an invalid history proves to be lost, or `None` if the model cannot tell a
    /// loss from other violations.
    fn find_lost_updates(&self, _input: &HistoryInput<'_>, _has_split_brain: bool) -> Option<Vec<Violation>> {
        None
    }

    /// Returns `true` if a brief check shows that the history so far is invalid. By default, a history is checked only
    /// at the end of its run.
    fn is_refuted(&self, _history: &History) -> bool {
        false
    }
}

/// An operation of a client's script, with all that its request may depend on.
#[derive(Debug, Clone, Copy)]
pub struct ScriptedOperation<'a> {
    /// The seed of the run.
    pub seed: u64,
    /// The ID of the operation in the history.
    pub id: u32,
    /// The operation.
    pub op: Op,
    /// The last response that this client has received from the same object.
    pub last: Option<&'a Reply>,
}

/// How the state of an object is read at the end of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FinalReads {
    /// One read returns the whole state.
    Once,
    /// A read removes what it returns, as in a queue. Reads continue until one makes no progress.
    UntilEmpty,
}

/// What the check of a history reads.
#[derive(Clone, Copy)]
pub struct HistoryInput<'a> {
    /// The operations of the clients.
    pub history: &'a History,
    /// The replica that each final read of an eventually consistent system was sent to, by operation ID.
    pub final_reads: &'a BTreeMap<u32, HostId>,
    /// The events of the run.
    pub trace: &'a Trace,
    /// The names by which the system knows the operations of a key-value store.
    pub names: OperationNames,
    /// The budget for a search.
    pub budget: SearchBudget,
    /// Whether a violation must be confirmed by the independent verifier, which can take far longer than the checker. Every
    /// verdict needs that.
    pub needs_verification: bool,
}

/// The result of [`Workload::check`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HistoryReport {
    /// Whether the history conforms to the model, or `None` if the budget ran out.
    pub is_valid: Option<bool>,
    /// The keys whose history is not linearizable, although the model requires that.
    pub non_linearizable_keys: BTreeSet<Key>,
    /// The violations that were found.
    pub violations: Vec<Violation>,
}

impl HistoryReport {
    /// Creates the result of a check that needs no search.
    pub fn from_violations(violations: Vec<Violation>) -> HistoryReport {
        HistoryReport {
            is_valid: Some(violations.is_empty()),
            non_linearizable_keys: BTreeSet::new(),
            violations,
        }
    }
}

/// The last acknowledged call of each client on each object, on which its next request may depend.
#[derive(Debug, Default)]
pub struct LastCalls(BTreeMap<(u32, u64), Arc<Call>>);

impl LastCalls {
    /// Returns the request that `workload` makes of the scripted part of `operation`, in the run of `seed`.
    pub fn next_call(&self, workload: &dyn Workload, seed: u64, operation: &Operation) -> Option<Arc<Call>> {
        let last_call = self.0.get(&(operation.client, workload.object(operation.op)));
        let scripted = ScriptedOperation {
            seed,
            id: operation.id,
            op: operation.op,
            last: last_call.and_then(|call| call.reply.as_ref()),
        };
        workload.request(scripted).map(Arc::new)
    }

    /// Remembers the call of a completed `operation`, if it was acknowledged.
    pub fn record(&mut self, workload: &dyn Workload, operation: &Operation) {
        if let Some(call) = &operation.call
            && call.reply.is_some()
        {
            self.0
                .insert((operation.client, workload.object(operation.op)), call.clone());
        }
    }
}
