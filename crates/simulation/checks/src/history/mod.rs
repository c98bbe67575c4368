//! Histories: the operations that clients observed, and the input to every client-visible check.
//!
//! One entry covers all attempts of a command. Outcomes follow Jepsen: `ok`, `fail` (definitely did not take effect)
//! and `info` (may take effect at any time after its invocation, or never). This module is independent of systems,
//! networks and faults.

pub mod columnar;
pub mod text_escaping;

pub use columnar::ColumnarHistory;

use schism_trace::HostId;
use schism_trace::kv::{Key, Op, RequestId, Response};
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use tiny_sort::stable::sort_by_key;

/// All client operations of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct History {
    /// The operations, ordered by invocation time and then by ID.
    pub operations: Vec<Operation>,
}

/// An operation as observed by its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The operation's ID in the workload script. Unique within a history.
    pub id: u32,
    /// The client that invoked the operation.
    pub client: u32,
    /// The request ID shared by all attempts. Its `session` identifies the client *process*, which changes after every
    /// indeterminate outcome.
    pub request_id: RequestId,
    /// The requested operation.
    pub op: Op,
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
        /// The response. A cas that did not match is `ok`, because it read a value.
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
            planned: interval.start,
            start: interval.start,
            end: interval.end,
            status,
            attempts: 1,
        }
    }

    /// Returns the key that the operation accesses.
    pub fn key(&self) -> Key {
        self.op.key()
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

    /// Returns `true` for an acknowledged put, delete or successful cas.
    pub fn is_acknowledged_write(&self) -> bool {
        matches!(
            (self.op, self.outcome()),
            (Op::Put { .. } | Op::Delete { .. }, Some(_)) | (Op::Cas { .. }, Some(Response::Swapped))
        )
    }

    /// Returns the value that the operation observed: the result of a get, the expected value of a successful cas, or
    /// the value found by a failed cas.
    ///
    /// Returns `Some(None)` if the key was absent, and `None` if the operation observed nothing.
    pub fn observed_value(&self) -> Option<Option<u64>> {
        match (self.op, self.outcome()?) {
            (_, Response::Value(value)) => Some(value),
            (Op::Cas { expected, .. }, Response::Swapped) => Some(expected),
            (_, Response::Mismatch { found }) => Some(found),
            _ => None,
        }
    }
}

impl History {
    /// Sorts the operations by invocation time and then by ID.
    pub fn sort(&mut self) {
        sort_by_key(&mut self.operations, |operation| (operation.start, operation.id));
    }
}
