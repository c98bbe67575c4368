//! The log of the clients' attempts. The history has only the final result of each operation.

use crate::systems::client_protocol::ClientReply;
use crate::systems::{AttemptResult, Cluster, OperationAttempt};
use schism_checks::history::{History, Operation};
use schism_sim::host::SimStateAccess;
use schism_trace::kv::Response;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// One attempt of an operation.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct AttemptRecord {
    /// The ID of the operation in the history.
    pub operation: u32,
    /// The node to which the request was sent.
    pub node: HostId,
    /// Whether the links between the client and that node worked at the start.
    pub is_linked: bool,
    /// The start of the attempt.
    pub start: ScenarioTime,
    /// The time at which the attempt times out.
    pub deadline: ScenarioTime,
    /// The reply and its arrival time, or `None` if the run ended first.
    pub reply: Option<(ClientReply, ScenarioTime)>,
    /// Whether the client gave up without having received anything from the node, as when it could not connect.
    pub is_unanswered: bool,
}

impl AttemptRecord {
    /// Returns the node that acknowledged this attempt, and its response. That need not be [`AttemptRecord::node`].
    pub(crate) fn acknowledgement(&self) -> Option<(HostId, Response)> {
        let (reply, _) = self.reply?;
        match reply {
            ClientReply::Ok {
                acknowledged_by,
                outcome,
                ..
            } => Some((acknowledged_by, outcome)),
            _ => None,
        }
    }

    /// Returns `true` if this attempt definitely had no effect.
    pub fn is_refused(&self) -> bool {
        matches!(self.reply, Some((ClientReply::Refused { .. } | ClientReply::Failed, _)))
    }

    /// Describes the reply to this attempt of `operation`, or returns `None` if the run ended first.
    pub fn describe_reply(&self, operation: &Operation) -> Option<String> {
        self.reply.map(|(reply, end)| match reply {
            ClientReply::Ok { outcome, .. } => operation.describe_response().unwrap_or_else(|| outcome.to_string()),
            ClientReply::Refused { hint: None } if self.is_unanswered => "failed without a response".into(),
            ClientReply::Refused { hint: None } => "refused".into(),
            ClientReply::Refused { hint: Some(node) } => format!("refused (try {node})"),
            ClientReply::SessionExpired { .. } => "refused (session expired)".into(),
            ClientReply::Failed => "failed".into(),
            ClientReply::Unknown if end >= self.deadline => "timed out (outcome unknown)".into(),
            ClientReply::Unknown => "unknown".into(),
        })
    }
}

/// Returns the IDs of the operations of which more than one attempt may have taken effect.
pub(crate) fn retried_operations(attempts: &[AttemptRecord]) -> BTreeSet<u32> {
    let mut attempted = BTreeSet::new();
    let mut retried = BTreeSet::new();
    for attempt in attempts.iter().filter(|attempt| !attempt.is_refused()) {
        let is_first = attempted.insert(attempt.operation);
        if !is_first {
            retried.insert(attempt.operation);
        }
    }
    retried
}

/// Returns `true` if the responses show that only some nodes accept writes: a node named another as its leader, or only one
/// node acknowledged writes in the warm-up, which tries them all.
pub(crate) fn rejects_writes_at_followers(attempts: &[AttemptRecord], history: &History) -> bool {
    let mut warm_up_nodes = HostSet::EMPTY;
    for attempt in attempts {
        let leader = match attempt.reply {
            Some((ClientReply::Refused { hint }, _)) => hint,
            _ => attempt.acknowledgement().map(|(node, _)| node),
        };
        if leader.is_some_and(|leader| leader != attempt.node) {
            return true;
        }
        if attempt.reply.is_some_and(|(_, end)| end == ScenarioTime::ZERO) {
            warm_up_nodes.insert(attempt.node);
        }
    }

    let is_warm_up_write = |write: &&Operation| write.end == ScenarioTime::ZERO && write.is_acknowledged_write();
    let warm_up_writes = history.operations.iter().filter(is_warm_up_write);
    let writers: HostSet = warm_up_writes
        .filter_map(|write| Some(write.acknowledger()?.node))
        .collect();
    writers.len() == 1 && warm_up_nodes.len() > 1
}

/// The attempts of a run, in the order in which they started.
#[derive(Default)]
pub struct AttemptLog {
    records: RefCell<Vec<AttemptRecord>>,
}

impl AttemptLog {
    /// Makes an attempt and records it.
    pub async fn attempt(&self, cluster: &dyn Cluster, attempt: OperationAttempt<'_>) -> AttemptResult {
        let client = attempt.client;
        let start = client.scenario_time();
        let is_linked = client
            .sim_state()
            .with_active_faults(|active| active.are_linked(client.id(), attempt.node));
        let index = self.records.borrow().len();
        self.records.borrow_mut().push(AttemptRecord {
            operation: attempt.operation,
            node: attempt.node,
            is_linked,
            start,
            deadline: start + attempt.timeout,
            reply: None,
            is_unanswered: false,
        });
        let recorder = client.sim_state().recorder();
        let first_event = recorder.event_count();

        let result = cluster.attempt(attempt).await;

        // Clients treat a failure to connect as a refusal, because it has no effect either.
        let is_response = |event: &Event| {
            event.host == client.id() && matches!(event.kind, EventKind::Deliver { from, .. } if from == attempt.node)
        };
        let is_unanswered = matches!(result.reply, ClientReply::Refused { .. })
            && !recorder.with_events_since(first_event, |events| events.iter().any(is_response));

        let record = &mut self.records.borrow_mut()[index];
        record.reply = Some((result.reply, client.scenario_time()));
        record.is_unanswered = is_unanswered;
        result
    }

    /// Returns `true` if `predicate` holds for an attempt that started at `from` or later.
    pub(super) fn any_since(&self, from: ScenarioTime, predicate: impl Fn(&AttemptRecord) -> bool) -> bool {
        self.records
            .borrow()
            .iter()
            .rev()
            .take_while(|attempt| attempt.start >= from)
            .any(predicate)
    }

    /// Takes the records. Call this after the run.
    pub fn take(&self) -> Vec<AttemptRecord> {
        self.records.take()
    }
}
