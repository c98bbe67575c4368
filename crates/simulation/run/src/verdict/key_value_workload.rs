//! The workload of a linearizable key-value store, which receives the operations of the script as they are.

use super::findings::NonLinearizable;
use schism_checks::history::{Call, History};
use schism_checks::linearizability::verify::{CertificateError, verify_violations};
use schism_checks::workload::{HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_checks::{Certificate, CheckName, SearchBudget, Violation, linearizability, lost_write};
use schism_trace::kv::Op;
use std::collections::BTreeSet;

/// The search steps of a check during the run. The final check decides a history that needs more.
const MAX_INTERIM_STEPS: u64 = 10_000;

/// The workload of a linearizable key-value store.
#[derive(Debug, Clone, Copy)]
pub struct KeyValueWorkload;

impl Workload for KeyValueWorkload {
    fn property(&self) -> CheckName {
        CheckName::Linearizability
    }

    fn request(&self, _: ScriptedOperation<'_>) -> Option<Call> {
        None
    }

    fn object(&self, op: Op) -> u64 {
        op.key().0.into()
    }

    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        let report = linearizability::check(input.history, input.budget);
        if input.needs_verification {
            verify_violations(input.history, &report)?;
        }

        let mut non_linearizable_keys = BTreeSet::new();
        let mut violations = Vec::new();
        for witness in report.witnesses() {
            non_linearizable_keys.insert(witness.key);
            violations.push(linearizability_violation(witness, input.history));
        }
        Ok(HistoryReport {
            is_valid: report.is_linearizable(),
            non_linearizable_keys,
            violations,
        })
    }

    fn find_lost_updates(&self, input: &HistoryInput<'_>, has_split_brain: bool) -> Option<Vec<Violation>> {
        let mut missing_writes = lost_write::check(input.history, input.names);
        if missing_writes.is_empty() {
            return Some(missing_writes);
        }

        let evidence = lost_write::LossEvidence::new(input.history, input.trace);
        missing_writes.retain(|missing| evidence.proves_loss(missing, has_split_brain));
        // A write that is never seen again may be lost even if nothing proves it.
        (!missing_writes.is_empty()).then_some(missing_writes)
    }

    fn is_refuted(&self, history: &History) -> bool {
        let budget = SearchBudget {
            steps: MAX_INTERIM_STEPS,
            ..SearchBudget::default()
        };
        linearizability::check(history, budget).is_linearizable() == Some(false)
    }
}

fn linearizability_violation(witness: &linearizability::Witness, history: &History) -> Violation {
    Violation {
        check: CheckName::Linearizability,
        certificate: Certificate {
            finding: NonLinearizable::new(witness, history).into(),
            operations: witness.operations.clone(),
            at: Some(witness.at),
            ..Certificate::default()
        },
    }
}
