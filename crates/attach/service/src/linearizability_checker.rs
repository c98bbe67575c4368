//! Linearizability checking for models other than the key-value store.

use crate::service_traits::WorkloadModel;
use schism_checks::history::{History, OperationStatus};
use schism_checks::linearizability::verify::{CertificateError, verify_model_violation};
use schism_checks::{Certificate, CheckName, Invocation, ModelVerdict, SearchBudget, Violation};
use schism_models::check;
use schism_run::{ModelCheckResult, ModelChecker};
use schism_sim::host::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The requests and responses of a run, keyed by operation ID.
pub(crate) type CallLog<O> = Arc<Mutex<BTreeMap<u32, CallRecord<O>>>>;

/// A request and its response, if there was one.
pub(crate) struct CallRecord<O: WorkloadModel> {
    pub op: O::Op,
    pub ret: Option<O::Ret>,
}

/// Checks the clients' requests and responses against a model.
pub(crate) struct LinearizabilityChecker<O: WorkloadModel> {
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

        // The lists are parallel, so that a witness among the model's `calls` can cite the history's `operations`.
        let mut operations = Vec::new();
        let mut calls = Vec::new();
        for operation in &history.operations {
            // Operations that definitely failed or were never sent had no effect.
            if operation.status == OperationStatus::Fail {
                continue;
            }
            let Some(record) = call_log.get(&operation.id) else {
                continue;
            };

            let is_acknowledged = operation.outcome().is_some();
            let ret = if is_acknowledged { record.ret.clone() } else { None };
            operations.push(operation);
            calls.push(Invocation::from_operation(operation, record.op.clone(), ret));
        }

        let (linearizable, evidence) = match check(&*self.model, &calls, budget) {
            ModelVerdict::Valid => (Some(true), Vec::new()),
            ModelVerdict::Invalid(evidence) => (Some(false), evidence),
            ModelVerdict::Inconclusive(_) => (None, Vec::new()),
        };

        let mut violations = Vec::new();
        for witness in evidence {
            verify_model_violation(&*self.model, &calls, &witness)?;
            violations.push(witness.into_violation(CheckName::Linearizability, &operations));
        }
        if let Some(violation) = self.check_progress(&call_log) {
            violations.push(violation);
        }

        Ok(ModelCheckResult {
            linearizable,
            violations,
        })
    }
}

impl<O: WorkloadModel> LinearizabilityChecker<O> {
    /// Returns a violation if the service responded, but never made progress.
    fn check_progress(&self, calls: &BTreeMap<u32, CallRecord<O>>) -> Option<Violation> {
        let responses = || calls.values().filter_map(|call| call.ret.as_ref());
        let first = responses().next()?;
        if responses().any(|ret| self.model.is_progress(ret)) {
            return None;
        }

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
