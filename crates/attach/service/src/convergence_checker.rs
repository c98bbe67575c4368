//! The check of an eventually consistent service: no read shows an update that was never made, and the final reads of
//! all nodes agree and include every acknowledged update.

use crate::consistency::{ExplainRead, Update};
use crate::linearizability_checker::{CallLog, CallRecord};
use crate::service_traits::WorkloadModel;
use schism_checks::history::{History, Operation, OperationStatus};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::{Certificate, CheckName, SearchBudget, Violation};
use schism_run::{ModelCheckResult, ModelChecker};
use schism_sim::host::lock;
use schism_trace::HostId;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex};

/// The node that each final read is meant for, keyed by operation ID. A client repeats a read until that node responds.
pub(crate) type FinalReads = Arc<Mutex<BTreeMap<u32, HostId>>>;

/// Checks the clients' requests and responses for eventual consistency.
pub(crate) struct ConvergenceChecker<M: WorkloadModel> {
    pub model: Arc<M>,
    pub explain_read: ExplainRead<M>,
    pub calls: CallLog<M>,
    pub final_reads: FinalReads,
}

/// An operation in the history, with its request and response.
type Call<'a, M> = (&'a Operation, &'a CallRecord<M>);

/// A final read, with the state of the replica that explains its response.
struct FinalRead<'a, State> {
    read: &'a Operation,
    node: HostId,
    state: State,
}

/// The updates that a read must include.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequiredUpdates {
    /// Before the replicas have converged, a read may be arbitrarily stale.
    None,
    /// All that were acknowledged before the read started.
    Acknowledged,
}

impl<M: WorkloadModel> ModelChecker for ConvergenceChecker<M> {
    fn property(&self) -> CheckName {
        CheckName::Service
    }

    fn check(&self, history: &History, _: SearchBudget) -> Result<ModelCheckResult, CertificateError> {
        let call_log = lock(&self.calls);
        let final_reads = lock(&self.final_reads);

        let mut calls_by_key: BTreeMap<u64, Vec<Call<'_, M>>> = BTreeMap::new();
        for operation in &history.operations {
            if operation.status != OperationStatus::Fail
                && let Some(record) = call_log.get(&operation.id)
            {
                let key = self.model.key(&record.op);
                calls_by_key.entry(key).or_default().push((operation, record));
            }
        }

        let mut violations: Vec<Violation> = calls_by_key
            .values()
            .filter_map(|calls| self.check_key(calls, &final_reads))
            .collect();
        if let Some(violation) = find_unread_node(history, &final_reads) {
            violations.push(violation);
        }

        Ok(ModelCheckResult {
            linearizable: Some(violations.is_empty()),
            violations,
        })
    }
}

impl<M: WorkloadModel> ConvergenceChecker<M> {
    /// Checks the reads of one key and returns the first violation. Every read must be explained by some of the
    /// updates. A final read must also reflect all acknowledged updates, and agree with the other final reads.
    fn check_key(&self, calls: &[Call<'_, M>], final_reads: &BTreeMap<u32, HostId>) -> Option<Violation> {
        let (reads, updates): (Vec<Call<'_, M>>, Vec<_>) =
            calls.iter().partition(|(_, record)| self.model.is_read(&record.op));

        let mut first_final = None;
        for (read, CallRecord { op, ret }) in reads {
            let Some(response) = ret else { continue };
            let Some(acknowledger) = read.acknowledger() else {
                continue;
            };
            let node = acknowledger.node;

            if let Err(reason) = self.explain(read, response, &updates, RequiredUpdates::None) {
                let explanation = format!("{node} gave an impossible response: {reason}");
                return Some(violation(CheckName::Service, explanation, &[read]));
            }
            if !final_reads.contains_key(&read.id) {
                continue;
            }

            let state = match self.explain(read, response, &updates, RequiredUpdates::Acknowledged) {
                Ok(state) => state,
                Err(reason) => {
                    let explanation = format!("the final read of {node} lacks an update: {reason}");
                    return Some(violation(CheckName::Convergence, explanation, &[read]));
                }
            };

            // The state behind the first final read must allow the response of each later one.
            let first = first_final.get_or_insert(FinalRead { read, node, state });
            let agrees = self.model.step(&first.state, op, Some(response)).is_some();
            if !agrees {
                let explanation = format!(
                    "the replicas did not converge: the final reads of {} and {node} differ",
                    first.node
                );
                return Some(violation(CheckName::Convergence, explanation, &[first.read, read]));
            }
        }
        None
    }

    /// Returns the state in which a replica gives `response` to `read`, or the reason why `updates` lead to no such
    /// state.
    fn explain(
        &self,
        read: &Operation,
        response: &M::Ret,
        updates: &[Call<'_, M>],
        required: RequiredUpdates,
    ) -> Result<M::State, Box<dyn Error>> {
        let mut observable = Vec::new();
        for (update, record) in updates {
            if update.start > read.end {
                continue;
            }

            // `explain_read` requires the updates that are passed with a response. The others are optional.
            let is_required = required == RequiredUpdates::Acknowledged && update.end < read.start;
            // A retried update may have been applied by several nodes.
            let only_node = match update.acknowledger() {
                Some(by) if update.attempts == 1 => Some(by.node),
                _ => None,
            };
            observable.push(Update {
                op: &record.op,
                response: if is_required { record.ret.as_ref() } else { None },
                node: only_node,
                start: update.start,
                end: update.end,
            });
        }

        (self.explain_read)(&self.model, &observable, response)
    }
}

/// Returns a violation if the run ended while a client was still trying to read from a node.
fn find_unread_node(history: &History, final_reads: &BTreeMap<u32, HostId>) -> Option<Violation> {
    let mut last_reads = BTreeMap::new();
    for operation in &history.operations {
        if let Some(node) = final_reads.get(&operation.id) {
            last_reads.insert(*node, operation);
        }
    }

    let (node, read) = last_reads.iter().find(|(_, read)| read.outcome().is_none())?;
    let explanation = format!("{node} did not respond to its final read");
    Some(violation(CheckName::Convergence, explanation, &[read]))
}

fn violation(check: CheckName, explanation: String, reads: &[&Operation]) -> Violation {
    Violation {
        check,
        certificate: Certificate {
            finding: explanation.into(),
            operations: reads.iter().map(|read| read.id).collect(),
            at: reads.iter().map(|read| read.start).max(),
            ..Certificate::default()
        },
    }
}
