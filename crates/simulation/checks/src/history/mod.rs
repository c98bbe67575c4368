//! Histories: the operations that clients observed, and the input to every client-visible check.
//!
//! One entry covers all attempts of a command. Outcomes follow Jepsen: `ok`, `fail` (definitely did not take effect)
//! and `info` (may take effect at any time after its invocation, or never). This module is independent of systems,
//! networks and faults.

mod abbreviation;
mod call;
pub mod columnar;
pub mod text_escaping;

pub use abbreviation::abbreviate;
pub use call::{Access, Call, ModelValue, Progress, Reply};
pub use columnar::ColumnarHistory;

use schism_trace::HostId;
use schism_trace::kv::{Key, Op, RequestId, Response};
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use tiny_sort::stable::sort_by_key;

/// All client operations of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct History {
    /// The operations, ordered by invocation time and then by ID.
    pub operations: Vec<Operation>,
}

/// An operation as observed by its client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The operation's ID in the workload script. Unique within a history.
    pub id: u32,
    /// The client that invoked the operation.
    pub client: u32,
    /// The request ID shared by all attempts. Its `session` identifies the client *process*, which changes after every
    /// indeterminate outcome.
    pub request_id: RequestId,
    /// The operation of the script. A key-value store receives it as it is.
    pub op: Op,
    /// The request that any other model receives for `op`, and its response.
    pub call: Option<Arc<Call>>,
    /// The scheduled start time.
    #[serde(rename = "planned_ns")]
    pub planned: ScenarioTime,
    /// The invocation time. Later than `planned` if the client was busy.
    #[serde(rename = "start_ns")]
    pub start: ScenarioTime,
    /// The time at which the client received a response or gave up. An `info` operation may still take effect later.
    #[serde(rename = "end_ns")]
    pub end: ScenarioTime,
    /// The outcome of the operation.
    pub status: OperationStatus,
    /// The number of attempts sent.
    pub attempts: u32,
}

/// The outcome of an operation: Jepsen's `ok`, `fail` or `info`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationStatus {
    /// The operation was acknowledged.
    Ok {
        /// The response to the operation of the script. A cas that did not match is `ok`, because it read a value.
        outcome: Response,
        /// The node that acknowledged the operation, if known. External histories do not record it.
        by: Option<Acknowledger>,
    },
    /// The operation definitely did not take effect: every attempt either reached no node or was rejected.
    Fail,
    /// The outcome is indeterminate.
    Info,
}

/// The node that acknowledged an operation, and the term or epoch in which it was leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acknowledger {
    /// The acknowledging node.
    pub node: HostId,
    /// The node's term, epoch or takeover count.
    pub term: u64,
}

impl Operation {
    /// Creates an operation that ran during `interval`. It has a single attempt, which started on schedule, and its own
    /// client and session, both numbered `id`.
    pub fn new(id: u32, op: Op, interval: Range<ScenarioTime>, status: OperationStatus) -> Operation {
        let request_id = RequestId {
            session: u64::from(id),
            sequence: 1,
        };
        Operation {
            id,
            client: id,
            request_id,
            op,
            call: None,
            planned: interval.start,
            start: interval.start,
            end: interval.end,
            status,
            attempts: 1,
        }
    }

    /// Returns the key that the operation accesses.
    pub fn key(&self) -> Key {
        self.call.as_ref().map_or(self.op.key(), |call| call.key)
    }

    /// Returns the name of the request, such as `put` or `enqueue`.
    pub fn kind(&self) -> &str {
        self.call.as_ref().map_or(self.op.kind(), |call| &call.kind)
    }

    /// Returns what the request does with the state of its key.
    pub fn access(&self) -> Access {
        self.call.as_ref().map_or(Access::from(self.op), |call| call.access)
    }

    /// Returns `true` if the request can change the state of its key.
    pub fn is_update(&self) -> bool {
        self.access() != Access::Read
    }

    /// Returns the response to [`Operation::call`], if there is one.
    pub fn reply(&self) -> Option<&Reply> {
        self.call.as_ref()?.reply.as_ref()
    }

    /// Returns whether the request has achieved anything, or `None` if it was not acknowledged.
    pub fn progress(&self) -> Option<Progress> {
        if self.call.is_some() {
            return self.reply().map(|reply| reply.progress);
        }

        Some(match (self.op, self.outcome()?) {
            (_, Response::Mismatch { .. } | Response::Unmatched) => Progress::Contended,
            // The store cannot compare an absent key.
            (Op::Cas { .. }, Response::Value(_)) => Progress::None,
            _ => Progress::Made,
        })
    }

    /// Describes the request, such as `put k0=3` or `enqueue 7`.
    pub fn describe_request(&self) -> String {
        match &self.call {
            Some(call) => call.text.clone(),
            None => self.op.to_string(),
        }
    }

    /// Describes the response, or returns `None` if the request was not acknowledged.
    pub fn describe_response(&self) -> Option<String> {
        let outcome = self.outcome()?;
        Some(match self.reply() {
            Some(reply) => reply.text.as_deref().unwrap_or("ok").to_owned(),
            None => outcome.to_string(),
        })
    }

    /// Records the result of the operation at `end`. `reply` is the response to [`Operation::call`].
    ///
    /// # Panics
    /// Panics unless exactly the calls that are acknowledged have a reply.
    pub fn complete(&mut self, end: ScenarioTime, status: OperationStatus, reply: Option<Reply>) {
        self.end = end;
        self.status = status;

        let needs_reply = self.call.is_some() && self.outcome().is_some();
        assert_eq!(
            reply.is_some(),
            needs_reply,
            "exactly the acknowledged calls have a reply"
        );
        if let Some(call) = &mut self.call {
            Arc::make_mut(call).reply = reply;
        }
    }

    /// Returns the response, if the operation was acknowledged.
    pub fn outcome(&self) -> Option<Response> {
        match self.status {
            OperationStatus::Ok { outcome, .. } => Some(outcome),
            OperationStatus::Fail | OperationStatus::Info => None,
        }
    }

    /// Returns the node that acknowledged the operation, if there is one and it is known.
    pub fn acknowledger(&self) -> Option<Acknowledger> {
        match self.status {
            OperationStatus::Ok { by, .. } => by,
            OperationStatus::Fail | OperationStatus::Info => None,
        }
    }

    /// Returns `true` for an acknowledged update that took effect, such as a put, a successful cas or an enqueue.
    pub fn is_acknowledged_write(&self) -> bool {
        self.is_update() && self.progress() == Some(Progress::Made)
    }

    /// Returns `true` if the request was acknowledged, and not turned down because of another client.
    pub fn is_served(&self) -> bool {
        matches!(self.progress(), Some(Progress::Made | Progress::None))
    }

    /// Returns the value that the operation observed: the result of a get, the expected value of a successful cas, or
    /// the value found by a failed cas.
    ///
    /// Returns `Some(None)` if the key was absent, and `None` if the operation observed no value of a key-value store.
    pub fn observed_value(&self) -> Option<Option<u64>> {
        if self.call.is_some() {
            return None;
        }
        match (self.op, self.outcome()?) {
            (_, Response::Value(value)) => Some(value),
            (Op::Cas { expected, .. }, Response::Swapped) => Some(expected),
            (_, Response::Mismatch { found }) => Some(found),
            _ => None,
        }
    }
}

impl History {
    /// Returns `true` if all requests are those of a key-value store.
    pub fn is_key_value(&self) -> bool {
        self.operations.iter().all(|operation| operation.call.is_none())
    }

    /// Sorts the operations by invocation time and then by ID.
    pub fn sort(&mut self) {
        sort_by_key(&mut self.operations, |operation| (operation.start, operation.id));
    }
}
