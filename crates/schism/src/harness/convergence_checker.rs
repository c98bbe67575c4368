//! The check of an eventually consistent service: no read shows an update that was never made, and the final reads of
//! all nodes agree and include every acknowledged update.

use super::consistency::{ExplainRead, Update};
use super::linearizability_checker::{CallLog, CallRecord};
use super::service_traits::WorkloadModel;
use crate::check::linearizability::verify::CertificateError;
use crate::check::{Certificate, CheckName, SearchBudget, Violation};
use crate::history::{History, Operation, OperationStatus};
use crate::host::lock;
use crate::run::{ModelCheckResult, ModelChecker};
use crate::trace::HostId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The node that each final read is meant for, keyed by operation ID. A client repeats a read until that node responds.
pub(super) type FinalReads = Arc<Mutex<BTreeMap<u32, HostId>>>;

/// Checks the clients' requests and responses for eventual consistency.
pub(super) struct ConvergenceChecker<M: WorkloadModel> {
    pub model: Arc<M>,
    pub explain_read: ExplainRead<M>,
    pub calls: CallLog<M>,
    pub final_reads: FinalReads,
}

/// An operation in the history, with its request and response.
type Call<'a, M> = (&'a Operation, &'a CallRecord<M>);

impl<M: WorkloadModel> ModelChecker for ConvergenceChecker<M> {
    fn property(&self) -> CheckName {
        CheckName::Service
    }

    fn check(&self, history: &History, _: SearchBudget) -> Result<ModelCheckResult, CertificateError> {
        let (call_log, final_reads) = (lock(&self.calls), lock(&self.final_reads));
        let mut keys: BTreeMap<u64, Vec<Call<'_, M>>> = BTreeMap::new();
        for operation in history
            .operations
            .iter()
            .filter(|operation| operation.status != OperationStatus::Fail)
        {
            let Some(record) = call_log.get(&operation.id) else {
                continue;
            };
            keys.entry(self.model.key(&record.op))
                .or_default()
                .push((operation, record));
        }
        let mut violations: Vec<Violation> = keys
            .values()
            .filter_map(|calls| self.check_key(calls, &final_reads))
            .collect();
        violations.extend(find_unread_node(history, &final_reads));
        Ok(ModelCheckResult {
            linearizable: Some(violations.is_empty()),
            violations,
        })
    }
}

impl<M: WorkloadModel> ConvergenceChecker<M> {
    /// Checks the reads of one key and returns the first violation.
    fn check_key(&self, calls: &[Call<'_, M>], final_reads: &BTreeMap<u32, HostId>) -> Option<Violation> {
        let (reads, updates): (Vec<Call<'_, M>>, Vec<_>) =
            calls.iter().partition(|(_, record)| self.model.is_read(&record.op));
        let mut first_final = None;
        for (read, CallRecord { op, ret }) in reads {
            let (Some(response), Some(by)) = (ret, read.acknowledger()) else {
                continue;
            };
            let explain = |is_final: bool| {
                let invoked = updates.iter().filter(|(update, _)| update.start_ns <= read.end_ns);
                let updates = invoked.map(|(update, record)| Update {
                    op: &record.op,
                    response: record
                        .ret
                        .as_ref()
                        .filter(|_| is_final && update.end_ns < read.start_ns),
                    node: update.acknowledger().filter(|_| update.attempts == 1).map(|by| by.node),
                    times_ns: (update.start_ns, update.end_ns),
                });
                (self.explain_read)(&self.model, &updates.collect::<Vec<_>>(), response)
            };
            let node = by.node;
            if let Err(reason) = explain(false) {
                let explanation = format!("{node} gave an impossible response: {reason}");
                return Some(violation(CheckName::Service, explanation, &[read]));
            }
            let state = match final_reads.contains_key(&read.id).then(|| explain(true)) {
                None => continue,
                Some(Ok(state)) => state,
                Some(Err(reason)) => {
                    let explanation = format!("the final read of {node} lacks an update: {reason}");
                    return Some(violation(CheckName::Convergence, explanation, &[read]));
                }
            };
            let (first_read, first_node, first_state) = &*first_final.get_or_insert((read, node, state));
            if self.model.step(first_state, op, Some(response)).is_none() {
                let explanation =
                    format!("the replicas did not converge: the final reads of {first_node} and {node} differ");
                return Some(violation(CheckName::Convergence, explanation, &[first_read, read]));
            }
        }
        None
    }
}

/// Returns a violation if the run ended while a client was still trying to read from a node.
fn find_unread_node(history: &History, final_reads: &BTreeMap<u32, HostId>) -> Option<Violation> {
    let last_reads: BTreeMap<HostId, &Operation> = history
        .operations
        .iter()
        .filter_map(|read| Some((*final_reads.get(&read.id)?, read)))
        .collect();
    let (node, read) = last_reads.iter().find(|(_, read)| read.outcome().is_none())?;
    Some(violation(
        CheckName::Convergence,
        format!("{node} did not respond to its final read"),
        &[read],
    ))
}

fn violation(check: CheckName, explanation: String, reads: &[&Operation]) -> Violation {
    let (operations, at_ns) = (
        reads.iter().map(|read| read.id).collect(),
        reads.iter().map(|read| read.start_ns).max(),
    );
    Violation {
        check,
        certificate: Certificate {
            finding: explanation.into(),
            operations,
            at_ns,
            ..Certificate::default()
        },
    }
}
