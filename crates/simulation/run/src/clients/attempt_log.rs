//! The log of the clients' attempts. The history has only the final result of each operation.

use crate::systems::client_protocol::ClientReply;
use crate::systems::{AttemptResult, Cluster, OperationAttempt};
use schism_checks::history::Operation;
use schism_sim::host::SimStateAccess;
use schism_trace::HostId;
use schism_trace::kv::Response;
use schism_trace::time::ScenarioTime;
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
        });

        let result = cluster.attempt(attempt).await;
        self.records.borrow_mut()[index].reply = Some((result.reply, client.scenario_time()));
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
