//! The workloads for programs in other languages, whose requests and responses are JSON values.

use super::model_workload::to_reply_with_text;
use super::{ModelWorkload, WorkloadModel};
use crate::models::{ConvergentModel, Counter, Lock, Log, PnCounter, Queue, Set};
use schism_checks::history::{Access, Call, History, ModelValue, Reply};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{FinalReads, HistoryInput, HistoryReport, LastCalls, ScriptedOperation, Workload};
use schism_checks::{CheckName, Violation};
use schism_trace::kv::Op;
use serde_json::Value as Json;
use std::time::Duration;

/// The lease of the `lock` workload. A lock whose grant was lost is free again within a fraction of a run.
const LOCK_LEASE: Duration = Duration::from_secs(1);

/// The models that system files and node programs can name, apart from the key-value store.
pub static WORKLOADS: &[NamedWorkload] = &[
    NamedWorkload {
        name: "counter",
        linearizable: || linearizable(Counter),
        eventual: Some(|| eventual(Counter)),
    },
    NamedWorkload {
        name: "set",
        linearizable: || linearizable(Set),
        eventual: Some(|| eventual(Set)),
    },
    NamedWorkload {
        name: "log",
        linearizable: || linearizable(Log),
        eventual: None,
    },
    NamedWorkload {
        name: "queue",
        linearizable: || linearizable(Queue),
        eventual: None,
    },
    NamedWorkload {
        name: "lock",
        linearizable: || {
            linearizable(Lock {
                lease: Some(LOCK_LEASE),
            })
        },
        eventual: None,
    },
];

/// A model whose requests and responses have a JSON form. It has one object.
pub trait JsonModel: WorkloadModel + Send + Sync {
    /// Returns one operation of each kind.
    fn examples(&self) -> Vec<Self::Op>;

    /// Returns the name of `op`, and its argument if it has one.
    fn encode(&self, op: &Self::Op) -> (&'static str, Option<Json>);

    /// Returns the response to `op` that `result` stands for. It is null if `op` only [updates](Access::Update), or if the
    /// store says that the object does not exist.
    ///
    /// # Errors
    /// Returns an error if no correct system returns `result`.
    fn decode(&self, op: &Self::Op, result: &Json) -> Result<Self::Ret, serde_json::Error>;
}

/// A workload whose [`Call`]s have their arguments as JSON.
pub trait JsonWorkload: Workload + Send + Sync {
    /// Returns one request of each kind.
    fn examples(&self) -> Vec<Call>;

    /// Returns the response to `call` that the JSON text `result` stands for. See [`JsonModel::decode`].
    ///
    /// # Errors
    /// Returns an error if no correct system returns `result`.
    fn decode(&self, call: &Call, result: &str) -> Result<Reply, serde_json::Error>;
}

/// The name of a model, and its workloads.
#[derive(Debug)]
pub struct NamedWorkload {
    /// The name in files and on the command line, such as `queue`.
    pub name: &'static str,
    /// Creates the workload for a system that promises linearizability.
    pub linearizable: fn() -> Box<dyn JsonWorkload>,
    /// Creates the workload for a system that promises eventual consistency, if replicas can merge the model's updates.
    pub eventual: Option<fn() -> Box<dyn JsonWorkload>>,
}

impl NamedWorkload {
    /// Returns the entry of [`WORKLOADS`] with this name.
    pub fn find(name: &str) -> Option<&'static NamedWorkload> {
        WORKLOADS.iter().find(|workload| workload.name == name)
    }
}

impl PnCounter {
    /// Returns the workload for a counter that promises eventual consistency.
    pub fn eventual_workload(self) -> Box<dyn JsonWorkload> {
        eventual(self)
    }
}

fn linearizable(model: impl JsonModel) -> Box<dyn JsonWorkload> {
    Box::new(JsonForm(ModelWorkload::linearizable(model)))
}

fn eventual(model: impl JsonModel + ConvergentModel) -> Box<dyn JsonWorkload> {
    Box::new(JsonForm(ModelWorkload::eventual(model)))
}

/// The workload of a model, with the texts of its JSON form.
struct JsonForm<M>(ModelWorkload<M>);

impl<M: JsonModel> JsonForm<M> {
    fn to_call(&self, op: M::Op) -> Call {
        let model = &self.0.model;
        let (kind, argument) = model.encode(&op);
        let call = Call::new(kind, model.access(&op), argument);
        Call {
            value: ModelValue::new(op),
            ..call
        }
    }
}

impl<M: JsonModel> Workload for JsonForm<M> {
    fn property(&self) -> CheckName {
        self.0.property()
    }

    fn request(&self, operation: ScriptedOperation<'_>) -> Option<Call> {
        Some(self.to_call(self.0.map_operation(operation)))
    }

    fn object(&self, op: Op) -> u64 {
        self.0.object(op)
    }

    fn final_reads(&self) -> FinalReads {
        self.0.final_reads()
    }

    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        self.0.check(input)
    }

    fn find_lost_updates(&self, input: &HistoryInput<'_>, has_split_brain: bool) -> Option<Vec<Violation>> {
        self.0.find_lost_updates(input, has_split_brain)
    }
}

impl<M: JsonModel> JsonWorkload for JsonForm<M> {
    fn examples(&self) -> Vec<Call> {
        let examples = self.0.model.examples();
        examples.into_iter().map(|op| self.to_call(op)).collect()
    }

    fn decode(&self, call: &Call, result: &str) -> Result<Reply, serde_json::Error> {
        let model = &self.0.model;
        let op = call.value.get().expect("this workload should have made the call");
        let result: Json = serde_json::from_str(result)?;
        let ret = model.decode(op, &result)?;

        let has_result = call.access != Access::Update;
        Ok(to_reply_with_text(model, has_result.then(|| result.to_string()), ret))
    }
}

/// Restores the [`ModelValue`]s of a deserialized `history`, which `workload` has made in the run of `seed`.
///
/// # Panics
/// Panics if another workload has made the history.
pub fn restore_values(workload: &dyn JsonWorkload, seed: u64, history: &mut History) {
    let mut last_calls = LastCalls::default();
    for operation in &mut history.operations {
        let call = last_calls.next_call(workload, seed, operation);
        let call = call.expect("a JSON workload should make calls");
        assert_eq!(call.text, operation.describe_request(), "a workload is a pure function");

        let reply = operation.reply().map(|reply| {
            let result = reply.text.as_deref().unwrap_or("null");
            workload.decode(&call, result).expect("the response was decoded before")
        });
        operation.call = Some(call);
        operation.complete(operation.end, operation.status, reply);
        last_calls.record(workload, operation);
    }
}
