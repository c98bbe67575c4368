//! Linearizability checking for models other than the key-value store.

use super::service_traits::WorkloadModel;
use crate::check::linearizability::verify::{CertificateError, verify_model_violation};
use crate::check::{Certificate, CheckName, Invocation, ModelVerdict, SearchBudget, Violation, check};
use crate::history::{History, OperationStatus};
use crate::host::lock;
use crate::run::{ModelCheckResult, ModelChecker};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The requests and responses of a run, keyed by operation ID.
pub(super) type CallLog<O> = Arc<Mutex<BTreeMap<u32, CallRecord<O>>>>;

/// A request and its response, if there was one.
pub(super) struct CallRecord<O: WorkloadModel> {
    pub op: O::Op,
    pub ret: Option<O::Ret>,
}

/// Checks the clients' requests and responses against a model.
pub(super) struct LinearizabilityChecker<O: WorkloadModel> {
    pub model: Arc<O>,
    pub calls: CallLog<O>,
}

impl<O: WorkloadModel> ModelChecker for LinearizabilityChecker<O> {
    fn property(&self) -> CheckName {
        CheckName::Linearizability
    }

    fn accepts_prefix(&self) -> bool {
        true
    }

    fn check(&self, history: &History, budget: SearchBudget) -> Result<ModelCheckResult, CertificateError> {
        let call_log = lock(&self.calls);
        let (mut operations, mut calls) = (Vec::new(), Vec::new());
        // Operations that definitely failed or were never sent had no effect.
        for operation in history
            .operations
            .iter()
            .filter(|operation| operation.status != OperationStatus::Fail)
        {
            let Some(record) = call_log.get(&operation.id) else {
                continue;
            };
            let ret = operation.outcome().and_then(|_| record.ret.clone());
            operations.push(operation);
            calls.push(Invocation::from_operation(operation, record.op.clone(), ret));
        }
        let (linearizable, evidence) = match check(&*self.model, &calls, budget) {
            ModelVerdict::Valid => (Some(true), Vec::new()),
            ModelVerdict::Invalid(evidence) => (Some(false), evidence),
            ModelVerdict::Inconclusive(_) => (None, Vec::new()),
        };
        evidence
            .iter()
            .try_for_each(|witness| verify_model_violation(&*self.model, &calls, witness))?;
        let violations = evidence
            .into_iter()
            .map(|witness| witness.into_violation(CheckName::Linearizability, &operations));
        Ok(ModelCheckResult {
            linearizable,
            violations: violations.chain(self.check_progress(&call_log)).collect(),
        })
    }
}

impl<O: WorkloadModel> LinearizabilityChecker<O> {
    /// Returns a violation if the service responded, but never made progress.
    fn check_progress(&self, calls: &BTreeMap<u32, CallRecord<O>>) -> Option<Violation> {
        let responses = || calls.values().filter_map(|call| call.ret.as_ref());
        let first = responses()
            .next()
            .filter(|_| !responses().any(|ret| self.model.is_progress(ret)))?;
        let explanation = format!(
            "none of the {} responses made progress; the first was `{first:?}`",
            responses().count()
        );
        Some(Violation {
            check: CheckName::Liveness,
            certificate: Certificate {
                finding: explanation.into(),
                ..Certificate::default()
            },
        })
    }
}
