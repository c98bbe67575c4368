//! The workload of any [`WorkloadModel`].

use super::WorkloadModel;
use crate::models::check_typed_history::{KeyOutcome, OperationTexts, check_key};
use crate::models::eventual_consistency::{self, Anomaly};
use crate::models::{ConvergentModel, ReplicaCall};
use schism_checks::history::{Call, History, ModelValue, Operation, OperationStatus, Progress, Reply};
use schism_checks::linearizability::verify::{CertificateError, verify_model_violation};
use schism_checks::workload::{FinalReads, HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_checks::{Certificate, CheckName, Invocation, Violation};
use schism_trace::kv::{Key, Op};
use std::any::Any;
use std::collections::BTreeMap;

/// The workload of the model `M`.
pub struct ModelWorkload<M> {
    /// The model.
    pub model: M,
    property: CheckName,
    check: fn(&M, &HistoryInput<'_>) -> Result<HistoryReport, CertificateError>,
}

impl<M: WorkloadModel> ModelWorkload<M> {
    /// Creates the workload of a system that promises linearizability.
    pub fn linearizable(model: M) -> ModelWorkload<M> {
        ModelWorkload {
            model,
            property: CheckName::Linearizability,
            check: check_linearizability,
        }
    }

    /// Creates the workload of a system that promises eventual consistency.
    pub fn eventual(model: M) -> ModelWorkload<M>
    where
        M: ConvergentModel,
    {
        ModelWorkload {
            model,
            property: CheckName::Service,
            check: |model, input| Ok(check_eventual_consistency(model, input)),
        }
    }

    /// Returns the operation of the model for a scripted one.
    pub(super) fn map_operation(&self, scripted: ScriptedOperation<'_>) -> M::Op {
        let last = scripted.last.and_then(|reply| reply.value.get());
        self.model.map_operation_after(&scripted.op, last)
    }
}

impl<M: WorkloadModel> Workload for ModelWorkload<M> {
    fn property(&self) -> CheckName {
        self.property
    }

    fn request(&self, operation: ScriptedOperation<'_>) -> Option<Call> {
        (!M::IS_KEY_VALUE).then(|| to_call(&self.model, self.map_operation(operation)))
    }

    fn object(&self, op: Op) -> u64 {
        self.model.key(&self.model.map_operation(&op))
    }

    fn final_reads(&self) -> FinalReads {
        M::FINAL_READS
    }

    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        let mut report = (self.check)(&self.model, input)?;
        report.violations.extend(check_progress(input.history));
        Ok(report)
    }

    fn find_lost_updates(&self, input: &HistoryInput<'_>, _: bool) -> Option<Vec<Violation>> {
        let mut violations = Vec::new();
        for operations in group_by_key(&self.model, input.history).values() {
            let calls: Vec<_> = operations.iter().copied().map(to_invocation::<M>).collect();
            violations.extend(self.model.find_lost_updates(&calls, operations)?);
        }
        Some(violations)
    }
}

/// Returns the entry in a history for the request `op`.
pub fn to_call<M: WorkloadModel>(model: &M, op: M::Op) -> Call {
    Call {
        kind: model.kind(&op),
        key: Key(model.key(&op) as u32),
        access: model.access(&op),
        argument: None,
        text: format!("{op:?}"),
        value: ModelValue::new(op),
        reply: None,
    }
}

/// Returns the entry in a history for the response `ret`.
pub fn to_reply<M: WorkloadModel>(model: &M, ret: M::Ret) -> Reply {
    to_reply_with_text(model, Some(format!("{ret:?}")), ret)
}

pub(super) fn to_reply_with_text<M: WorkloadModel>(model: &M, text: Option<String>, ret: M::Ret) -> Reply {
    let progress = if model.is_progress(&ret) {
        Progress::Made
    } else {
        Progress::None
    };
    Reply {
        text,
        progress,
        value: ModelValue::new(ret),
    }
}

/// Returns the request in the type of its model: the value of `call` or, without one, the scripted `op` itself.
///
/// # Panics
/// Panics if the request belongs to another model.
pub fn request_of<'a, M: WorkloadModel>(op: &'a Op, call: Option<&'a Call>) -> &'a M::Op {
    let request = match call {
        Some(call) => call.value.get(),
        None => (op as &dyn Any).downcast_ref(),
    };
    request.expect("a request should have the type of its model")
}

/// Returns the response to `operation` in the type of its model, if it was acknowledged.
///
/// # Panics
/// Panics if the response belongs to another model.
pub fn response_of<M: WorkloadModel>(operation: &Operation) -> Option<&M::Ret> {
    let OperationStatus::Ok { outcome, .. } = &operation.status else {
        return None;
    };
    let response = match operation.reply() {
        Some(reply) => reply.value.get(),
        None => (outcome as &dyn Any).downcast_ref(),
    };
    Some(response.expect("a response should have the type of its model"))
}

fn to_invocation<M: WorkloadModel>(operation: &Operation) -> Invocation<&M::Op, &M::Ret> {
    let request = request_of::<M>(&operation.op, operation.call.as_deref());
    Invocation::from_operation(operation, request, response_of::<M>(operation))
}

/// Returns the operations that may have taken effect, by key.
fn group_by_key<'a, M: WorkloadModel>(model: &M, history: &'a History) -> BTreeMap<u64, Vec<&'a Operation>> {
    let mut by_key: BTreeMap<u64, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        if operation.status != OperationStatus::Fail {
            let key = model.key(to_invocation::<M>(operation).op);
            by_key.entry(key).or_default().push(operation);
        }
    }
    by_key
}

fn check_linearizability<M: WorkloadModel>(
    model: &M,
    input: &HistoryInput<'_>,
) -> Result<HistoryReport, CertificateError> {
    let mut report = HistoryReport::default();
    let mut is_decided = true;
    for operations in group_by_key(model, input.history).values() {
        let borrowed = operations.iter().copied().map(to_invocation::<M>);
        let calls: Vec<_> = borrowed
            .map(|call| call.with_call(call.op.clone(), call.ret.cloned()))
            .collect();

        let texts = |index: usize| OperationTexts {
            request: operations[index].describe_request(),
            response: operations[index].describe_response(),
        };

        match check_key(model, &calls, input.budget, &texts) {
            KeyOutcome::Valid => {}
            KeyOutcome::BudgetExhausted => is_decided = false,
            KeyOutcome::Invalid(witness) => {
                report.non_linearizable_keys.insert(operations[0].key());
                if input.needs_verification {
                    verify_model_violation(model, &calls, &witness)?;
                }
                let violation = witness.into_violation(CheckName::Linearizability, operations);
                report.violations.push(violation);
            }
        }
    }

    report.is_valid = if report.violations.is_empty() {
        is_decided.then_some(true)
    } else {
        Some(false)
    };
    Ok(report)
}

fn check_eventual_consistency<M: WorkloadModel + ConvergentModel>(
    model: &M,
    input: &HistoryInput<'_>,
) -> HistoryReport {
    let mut violations = Vec::new();
    for operations in group_by_key(model, input.history).values() {
        let mut calls = Vec::new();
        for operation in operations {
            // A retried update may have been applied by several nodes.
            let only_node = match operation.acknowledger() {
                Some(by) if operation.attempts == 1 => Some(by.node),
                _ => None,
            };
            calls.push(ReplicaCall {
                invocation: to_invocation::<M>(operation),
                node: only_node,
                is_final_read: input.final_reads.contains_key(&operation.id),
            });
        }

        let responder = |index: usize| {
            let acknowledger = operations[index].acknowledger();
            acknowledger.expect("a run knows who served a read").node.to_string()
        };
        if let Some((anomaly, evidence)) = eventual_consistency::check(model, &calls, &responder) {
            let check = match anomaly {
                Anomaly::ImpossibleRead => CheckName::Service,
                Anomaly::Divergence => CheckName::Convergence,
                Anomaly::LostUpdate => CheckName::LostWrite,
            };
            violations.push(evidence.into_violation(check, operations));
        }
    }

    violations.extend(find_unread_replica(input));
    HistoryReport::from_violations(violations)
}

/// Returns a violation if the client has given up on the final read of a replica.
fn find_unread_replica(input: &HistoryInput<'_>) -> Option<Violation> {
    let mut last_reads = BTreeMap::new();
    for operation in &input.history.operations {
        if let Some(node) = input.final_reads.get(&operation.id) {
            last_reads.insert(*node, operation);
        }
    }

    let (node, read) = last_reads.iter().find(|(_, read)| read.outcome().is_none())?;
    let certificate = Certificate {
        finding: format!("{node} did not respond to its final read").into(),
        operations: vec![read.id],
        at: Some(read.start),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::Convergence,
        certificate,
    })
}

/// Returns a violation if the service responded, but never made progress.
fn check_progress(history: &History) -> Option<Violation> {
    let replies = || history.operations.iter().filter_map(Operation::reply);
    let first = replies().next()?;
    if replies().any(|reply| reply.progress == Progress::Made) {
        return None;
    }

    let explanation = format!(
        "none of the {} responses made progress; the first was `{}`",
        replies().count(),
        first.text.as_deref().unwrap_or("ok")
    );
    Some(Violation {
        check: CheckName::Liveness,
        certificate: Certificate {
            finding: explanation.into(),
            ..Certificate::default()
        },
    })
}
