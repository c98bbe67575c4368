//! Operations of the key-value store, and their responses.
//!
//! Values are unsigned integers. The built-in workloads write each value at most once per run, which makes their
//! histories checkable in near-linear time. This module is independent of networking, replication and time.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A key of the store, shown as `k7`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Key(pub u32);

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "k{}", self.0)
    }
}

/// A stored value. Absence is `None`, never a reserved number.
pub type Value = u64;

/// One operation on one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Read the current value.
    Get {
        /// The key read.
        key: Key,
    },
    /// Set the value.
    Put {
        /// The key written.
        key: Key,
        /// The new value.
        value: Value,
    },
    /// Remove the value, without reporting whether one existed.
    Delete {
        /// The key removed.
        key: Key,
    },
    /// Sets the key to `new` if and only if its current value is `expected`. If `expected` is `None`, the key must be
    /// absent.
    Cas {
        /// The key compared and written.
        key: Key,
        /// The value the key must hold.
        expected: Option<Value>,
        /// The value to set.
        new: Value,
    },
}

impl Op {
    /// Returns the key that the operation accesses.
    pub fn key(&self) -> Key {
        match *self {
            Op::Get { key } | Op::Put { key, .. } | Op::Delete { key } | Op::Cas { key, .. } => key,
        }
    }

    /// Returns the name of the operation, such as `put`.
    #[doc(hidden)]
    pub fn kind(&self) -> &'static str {
        match self {
            Op::Get { .. } => "get",
            Op::Put { .. } => "put",
            Op::Delete { .. } => "delete",
            Op::Cas { .. } => "cas",
        }
    }

    /// Returns the same operation on `key`.
    #[doc(hidden)]
    pub fn with_key(self, key: Key) -> Op {
        match self {
            Op::Get { .. } => Op::Get { key },
            Op::Put { value, .. } => Op::Put { key, value },
            Op::Delete { .. } => Op::Delete { key },
            Op::Cas { expected, new, .. } => Op::Cas { key, expected, new },
        }
    }

    /// Evaluates the operation on a key that holds `found`. Returns the response, and the key's new content if the
    /// operation writes.
    pub fn evaluate(&self, found: Option<Value>) -> (Response, Option<Option<Value>>) {
        match *self {
            Op::Get { .. } => (Response::Value(found), None),
            Op::Put { value, .. } => (Response::Done, Some(Some(value))),
            Op::Delete { .. } => (Response::Done, Some(None)),
            Op::Cas { expected, new, .. } if found == expected => (Response::Swapped, Some(Some(new))),
            Op::Cas { .. } => (Response::Mismatch { found }, None),
        }
    }

    /// Returns whether the operation can modify the store.
    pub fn is_write(&self) -> bool {
        !matches!(self, Op::Get { .. })
    }

    /// Returns the value that the operation writes if it takes effect.
    #[doc(hidden)]
    pub fn written_value(&self) -> Option<Value> {
        match *self {
            Op::Put { value, .. } => Some(value),
            Op::Cas { new, .. } => Some(new),
            Op::Get { .. } | Op::Delete { .. } => None,
        }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Op::Get { key } => write!(f, "get {key}"),
            Op::Put { key, value } => write!(f, "put {key}={value}"),
            Op::Delete { key } => write!(f, "delete {key}"),
            Op::Cas {
                key,
                expected: Some(expected),
                new,
            } => write!(f, "cas {key} {expected}->{new}"),
            Op::Cas {
                key,
                expected: None,
                new,
            } => write!(f, "cas {key} absent->{new}"),
        }
    }
}

/// The result of an operation that took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The value returned by a get, or `None` from a store that cannot compare and swap an absent key.
    Value(Option<Value>),
    /// A put or delete completed.
    Done,
    /// A compare-and-swap succeeded.
    Swapped,
    /// A compare-and-swap failed and reported the current value.
    Mismatch {
        /// The value the key held.
        found: Option<Value>,
    },
    /// A compare-and-swap failed without reporting the current value.
    Unmatched,
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Response::Value(Some(value)) => write!(f, "{value}"),
            Response::Value(None) => f.write_str("absent"),
            Response::Done => f.write_str("done"),
            Response::Swapped => f.write_str("swapped"),
            Response::Mismatch { found: Some(value) } => write!(f, "mismatch, found {value}"),
            Response::Mismatch { found: None } => f.write_str("mismatch, found absent"),
            Response::Unmatched => f.write_str("mismatch"),
        }
    }
}

/// The idempotency key of a command: a client session and a sequence number.
///
/// All retries of a command carry the same ID (Raft dissertation, section 6.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The client process that issued the command; each process has one session.
    pub session: u64,
    /// The sequence number within the session, starting at 1.
    pub sequence: u64,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}#{}", self.session, self.sequence)
    }
}

/// An operation and its request ID. Commands are the unit of replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The session and sequence number.
    pub request_id: RequestId,
    /// The operation.
    pub op: Op,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.request_id, self.op)
    }
}
