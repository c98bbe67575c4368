//! The Maelstrom workloads other than `lin-kv`, each with a checker for its responses. A checker reports the first
//! violation of each kind.
//!
//! Each file holds one workload, or two similar ones. [`find_checked_workload`] looks them up by service.

mod broadcast_and_set;
#[cfg(test)]
mod checker_tests;
mod counters;
mod echo;
mod leader_election;
mod unique_ids;

use crate::cluster::NodesCluster;
use crate::cluster::node_program::NodeService;
use crate::cluster::workload_trait::{NodeWorkload, RequestExchange};
use schism_checks::history::{History, Operation, OperationStatus};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::{Certificate, CheckName, Invocation, SearchBudget, Violation, ViolationEvidence, format_seconds};
use schism_run::{ModelCheckResult, ModelChecker};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the workload and checker for `service`, or `None` for `lin-kv`, which uses the standard key-value checks.
pub(crate) fn find_checked_workload(service: NodeService) -> Option<Arc<dyn CheckedWorkload>> {
    Some(match service {
        NodeService::LinKv => return None,
        NodeService::Echo => Arc::new(echo::EchoWorkload),
        NodeService::UniqueIds => Arc::new(unique_ids::UniqueIdsWorkload),
        NodeService::Broadcast => Arc::new(broadcast_and_set::BROADCAST),
        NodeService::GSet => Arc::new(broadcast_and_set::G_SET),
        NodeService::GCounter => Arc::new(counters::CounterWorkload {
            allows_decrement: false,
        }),
        NodeService::PnCounter => Arc::new(counters::CounterWorkload { allows_decrement: true }),
        NodeService::Leader => Arc::new(leader_election::LeaderWorkload),
    })
}

/// A workload that can check its own responses.
pub(crate) trait CheckedWorkload: NodeWorkload {
    /// Returns the first violation of each kind, in history order.
    fn check(&self, calls: &[RecordedCall], context: &CheckContext) -> Vec<Violation>;
}

/// The information that a checker needs in addition to the responses.
pub(crate) struct CheckContext {
    /// The nodes that have reported being leader, by term.
    pub leaders: BTreeMap<u64, BTreeSet<HostId>>,
    /// The name of the node that answered each final read, by operation ID.
    pub final_reads: BTreeMap<u32, String>,
}

/// Checks the responses of a cluster's nodes against their workload.
pub(crate) struct WorkloadChecker {
    /// The cluster that recorded the requests and responses.
    pub cluster: NodesCluster,
    /// The workload that checks them.
    pub workload: Arc<dyn CheckedWorkload>,
}

impl ModelChecker for WorkloadChecker {
    fn property(&self) -> CheckName {
        CheckName::Service
    }

    fn check(&self, history: &History, _budget: SearchBudget) -> Result<ModelCheckResult, CertificateError> {
        let context = CheckContext {
            leaders: self.cluster.leaders(),
            final_reads: self.cluster.final_reads(),
        };
        let mut violations = self
            .workload
            .check(&recorded_calls(history, &self.cluster.exchanges()), &context);
        // This verdict covers only the workload's own model, not the unanswered reads below.
        let linearizable = Some(violations.is_empty());

        for (read, node) in self.cluster.unanswered_final_reads() {
            let explanation = format!("{node} did not respond to its final read");
            let certificate = Certificate {
                finding: explanation.into(),
                operations: vec![read],
                ..Certificate::default()
            };
            violations.push(Violation {
                check: CheckName::Convergence,
                certificate,
            });
        }

        Ok(ModelCheckResult {
            linearizable,
            violations,
        })
    }
}

/// An operation of the history together with its request and response.
pub(crate) struct RecordedCall<'a> {
    /// The operation in the history.
    pub operation: &'a Operation,
    exchange: &'a RequestExchange,
}

fn recorded_calls<'a>(history: &'a History, exchanges: &'a BTreeMap<u32, RequestExchange>) -> Vec<RecordedCall<'a>> {
    let to_call = |operation: &'a Operation| {
        Some(RecordedCall {
            operation,
            exchange: exchanges.get(&operation.id)?,
        })
    };
    history.operations.iter().filter_map(to_call).collect()
}

impl RecordedCall<'_> {
    /// Returns a field of the request.
    fn request_field(&self, field: &str) -> &Value {
        &self.exchange.request[field]
    }

    /// Returns the node that responded.
    fn node(&self) -> Option<HostId> {
        let (node, _) = self.exchange.response.as_ref()?;
        Some(*node)
    }

    /// Returns a field of the response, if there was a response. The field's type was validated on receipt.
    fn response<T: DeserializeOwned>(&self, field: &str) -> Option<T> {
        let (_, body) = self.exchange.response.as_ref()?;
        let fields: BTreeMap<&str, &RawValue> = serde_json::from_str(body).ok()?;
        serde_json::from_str(fields.get(field)?.get()).ok()
    }

    fn is_acknowledged(&self) -> bool {
        matches!(self.operation.status, OperationStatus::Ok { .. })
    }

    /// Returns `true` unless the operation definitely failed.
    fn may_have_taken_effect(&self) -> bool {
        self.operation.status != OperationStatus::Fail
    }

    /// Describes the client and the time of the response.
    fn describe_client(&self) -> String {
        format!(
            "client {} at {}",
            self.operation.client,
            format_seconds(self.operation.end)
        )
    }
}

fn service_violation(message: String, calls: &[&RecordedCall]) -> Violation {
    let end_times = calls
        .iter()
        .map(|call| call.operation.end)
        .filter(|end| *end < ScenarioTime::NEVER);
    let at = end_times.max();
    let operations = calls.iter().map(|call| call.operation.id).collect();
    let certificate = Certificate {
        finding: message.into(),
        operations,
        at,
        ..Certificate::default()
    };
    Violation {
        check: CheckName::Service,
        certificate,
    }
}

/// The eventual-consistency check of a model, given a history and its final reads.
type EventualCheck<Op, Ret> = fn(&[Invocation<Op, Ret>], &[(usize, String)]) -> Vec<ViolationEvidence>;

/// When an operation took place, relative to the final reads.
enum Phase {
    /// It ended before they started.
    Settled,
    /// It was in flight during them, so they need not show its effect.
    InFlight,
    /// It started after them, as part of the liveness check.
    Liveness,
}

/// The time from the start of the first final read to the end of the last.
struct FinalReadPeriod {
    start: ScenarioTime,
    end: ScenarioTime,
}

impl FinalReadPeriod {
    fn new(calls: &[RecordedCall], context: &CheckContext) -> FinalReadPeriod {
        let reads: Vec<&Operation> = calls
            .iter()
            .map(|call| call.operation)
            .filter(|operation| context.final_reads.contains_key(&operation.id))
            .collect();
        FinalReadPeriod {
            start: reads.iter().map(|read| read.start).min().unwrap_or(ScenarioTime::NEVER),
            end: reads.iter().map(|read| read.end).max().unwrap_or(ScenarioTime::NEVER),
        }
    }

    fn phase_of(&self, operation: &Operation) -> Phase {
        if operation.start >= self.end {
            Phase::Liveness
        } else if operation.end > self.start {
            Phase::InFlight
        } else {
            Phase::Settled
        }
    }
}

/// Checks `calls` for eventual consistency. `parse_call` returns the typed request and response of a call, or `None` to
/// omit the call.
fn check_eventual_consistency<Op, Ret>(
    calls: &[RecordedCall],
    context: &CheckContext,
    parse_call: impl Fn(&RecordedCall) -> Option<(Op, Option<Ret>)>,
    check: EventualCheck<Op, Ret>,
) -> Vec<Violation> {
    let final_read_period = FinalReadPeriod::new(calls, context);

    // The checker refers to calls by their index in `history`. `operations` has the same indices.
    let mut operations = Vec::new();
    let mut history = Vec::new();
    for call in calls {
        let Some((op, response)) = parse_call(call) else {
            continue;
        };

        let is_final_read = context.final_reads.contains_key(&call.operation.id);
        let checked_response = match final_read_period.phase_of(call.operation) {
            _ if is_final_read => response,
            Phase::Settled => response,
            // A final read need not show this update, so treat it as unanswered.
            Phase::InFlight => None,
            // The requests of the liveness check follow the final reads.
            Phase::Liveness => continue,
        };
        operations.push(call.operation);
        history.push(Invocation::from_operation(call.operation, op, checked_response));
    }

    let mut final_reads = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        if let Some(node) = context.final_reads.get(&operation.id) {
            final_reads.push((index, node.clone()));
        }
    }

    let evidence = check(&history, &final_reads);
    evidence
        .into_iter()
        .map(|item| item.into_violation(CheckName::Service, &operations))
        .collect()
}
