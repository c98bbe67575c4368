//! Maelstrom's workloads but that of the store: what clients ask in each, and the model of what they may be told. The first
//! answer of each kind that the model does not allow is the evidence.
//!
//! One file each, or one for two that are alike; [`model`] joins them with their names.

mod counters;
mod echo;
mod leader;
mod sets;
#[cfg(test)]
mod tests;
mod transactions;
mod unique_ids;

use crate::cluster::NodesCluster;
use crate::cluster::program::Service;
use crate::cluster::workload::{Exchange, Workload};
use schism::check::{Budget, Certificate, CheckName, Evidence, Invocation, Violation, seconds};
use schism::history::transaction::Consistency;
use schism::history::{History, Operation, Status};
use schism::run::{Judge, Judged};
use schism::trace::HostId;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What the nodes are asked, and which answers are right; `None`: a store is judged as all stores are.
pub(crate) fn model(service: Service) -> Option<Arc<dyn Model>> {
    Some(match service {
        Service::LinKv => return None,
        Service::Echo => Arc::new(echo::Echo),
        Service::UniqueIds => Arc::new(unique_ids::UniqueIds),
        Service::Broadcast => Arc::new(sets::BROADCAST),
        Service::GSet => Arc::new(sets::G_SET),
        Service::GCounter => Arc::new(counters::Counter { shrinks: false }),
        Service::PnCounter => Arc::new(counters::Counter { shrinks: true }),
        Service::TxnListAppend => Arc::new(transactions::ListAppend),
        Service::Leader => Arc::new(leader::Leader),
    })
}

/// A workload with a model of its right answers.
pub(crate) trait Model: Workload {
    /// What is wrong with what was said, in the order of the history: the first of each kind.
    fn wrong(&self, turns: &[Turn], known: &Known) -> Vec<Violation>;
}

/// What is known beside the answers.
pub(crate) struct Known {
    /// Which nodes have said that they lead, by term.
    pub leaders: BTreeMap<u64, BTreeSet<HostId>>,
    /// What transactions are held to.
    pub promised: Consistency,
}

/// Judges what clients asked the nodes of a cluster.
pub(crate) struct ServiceJudge {
    /// Knows what was asked and answered.
    pub cluster: NodesCluster,
    /// Knows what is right.
    pub model: Arc<dyn Model>,
    /// What transactions are held to.
    pub consistency: Consistency,
}

impl Judge for ServiceJudge {
    fn judge(&self, history: &History, _budget: Budget) -> Judged {
        let known = Known { leaders: self.cluster.leaders(), promised: self.consistency };
        let violations = self.model.wrong(&turns(history, &self.cluster.exchanges()), &known);
        Judged { linearizable: Some(violations.is_empty()), violations }
    }
}

/// An operation with what was said in it.
pub(crate) struct Turn<'a> {
    /// The operation.
    pub operation: &'a Operation,
    said: &'a Exchange,
}

fn turns<'a>(history: &'a History, exchanges: &'a BTreeMap<u32, Exchange>) -> Vec<Turn<'a>> {
    let of = |operation: &'a Operation| Some(Turn { operation, said: exchanges.get(&operation.id)? });
    history.operations.iter().filter_map(of).collect()
}

impl Turn<'_> {
    /// The request's type.
    fn kind(&self) -> &str {
        self.said.request["type"].as_str().unwrap_or_default()
    }

    /// A field of the request.
    fn request(&self, field: &str) -> &Value {
        &self.said.request[field]
    }

    /// The node that answered.
    fn node(&self) -> Option<HostId> {
        Some(self.said.answer.as_ref()?.0)
    }

    /// A field of the answer, if one came. Its form was checked when it did.
    fn answer<T: DeserializeOwned>(&self, field: &str) -> Option<T> {
        let fields: BTreeMap<&str, &RawValue> = serde_json::from_str(&self.said.answer.as_ref()?.1).ok()?;
        serde_json::from_str(fields.get(field)?.get()).ok()
    }

    fn is_acknowledged(&self) -> bool {
        matches!(self.operation.status, Status::Ok { .. })
    }

    /// Whether it may have been carried out.
    fn may_be_done(&self) -> bool {
        self.operation.status != Status::Fail
    }

    /// Who asked, and when the answer came.
    fn who(&self) -> String {
        format!("client {} at {}", self.operation.client, seconds(self.operation.end_ns))
    }
}

fn violation(sentence: String, turns: &[&Turn]) -> Violation {
    let ended = turns.iter().map(|turn| turn.operation.end_ns).filter(|end_ns| *end_ns < u64::MAX);
    let at_ns = ended.max();
    let operations = turns.iter().map(|turn| turn.operation.id).collect();
    let certificate = Certificate { sentence, operations, at_ns, ..Certificate::default() };
    Violation { check: CheckName::Service, certificate }
}

/// The eventual-consistency check of a model, given a history and its final reads.
type EventualCheck<Op, Ret> = fn(&[Invocation<Op, Ret>], &[(usize, String)]) -> Vec<Evidence>;

/// Checks `turns` for eventual consistency. `typed` gives the request of a turn and its response, or `None` to leave it out.
fn eventual<Op, Ret>(
    turns: &[Turn],
    typed: impl Fn(&Turn) -> Option<(Op, Option<Ret>)>,
    check: EventualCheck<Op, Ret>,
) -> Vec<Violation> {
    // A node's final read is the last one that it answered, if that began after every update had.
    let updates = turns.iter().filter(|turn| turn.kind() != "read");
    let updated_ns = updates.map(|turn| turn.operation.start_ns).max().unwrap_or(0);
    let (mut operations, mut history, mut final_reads) = (Vec::new(), Vec::new(), BTreeMap::new());
    for turn in turns {
        let Some((op, ret)) = typed(turn) else { continue };
        if let Some(node) = turn.node().filter(|_| ret.is_some() && turn.operation.start_ns > updated_ns) {
            final_reads.insert(node, (history.len(), node.to_string()));
        }
        operations.push(turn.operation);
        history.push(Invocation::from_operation(turn.operation, op, ret));
    }
    let evidence = check(&history, &final_reads.into_values().collect::<Vec<_>>());
    evidence.into_iter().map(|found| found.into_violation(CheckName::Service, &operations)).collect()
}
