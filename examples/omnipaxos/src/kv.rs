//! The replicated state machine, with its commands and responses.

use omnipaxos::macros::Entry;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A client's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvRequest {
    /// Reads a key.
    Get { key: u32 },
    /// Sets a key.
    Put { key: u32, value: u64 },
    /// Removes a key.
    Delete { key: u32 },
    /// Sets a key if it has the expected value.
    Cas { key: u32, expected: Option<u64>, new: u64 },
}

/// The response to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvResponse {
    /// The value of the key, if any.
    Value(Option<u64>),
    /// The key was set or removed.
    Done,
    /// The key had the expected value and was updated.
    Swapped,
    /// The key had this unexpected value and was not updated.
    Mismatch(Option<u64>),
}

/// An entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Entry, Serialize, Deserialize)]
pub struct Command {
    /// The client's session and sequence number, which identify the request for deduplication.
    pub request_id: (u64, u64),
    /// The operation to execute.
    pub operation: KvRequest,
}

/// The key-value state machine.
#[derive(Debug, Default)]
pub struct KvStore {
    values: BTreeMap<u32, u64>,
    /// The sequence number and response of each session's last request.
    sessions: BTreeMap<u64, (u64, KvResponse)>,
}

impl KvStore {
    /// Executes a command, or returns the cached response if it was already executed.
    pub fn apply(&mut self, command: &Command) -> KvResponse {
        let (session, sequence) = command.request_id;
        // A client has one request in flight at a time, so the response to an older request is never used.
        if let Some((_, response)) = self.sessions.get(&session).filter(|(last, _)| *last >= sequence) {
            return *response;
        }
        let response = self.execute(command.operation);
        self.sessions.insert(session, (sequence, response));
        response
    }

    /// Returns this node's local value of a key.
    pub fn get(&self, key: u32) -> Option<u64> {
        self.values.get(&key).copied()
    }

    fn execute(&mut self, op: KvRequest) -> KvResponse {
        match op {
            KvRequest::Get { key } => KvResponse::Value(self.get(key)),
            KvRequest::Put { key, value } => {
                self.values.insert(key, value);
                KvResponse::Done
            }
            KvRequest::Delete { key } => {
                self.values.remove(&key);
                KvResponse::Done
            }
            KvRequest::Cas { key, expected, new } => {
                let found = self.get(key);
                if found != expected {
                    return KvResponse::Mismatch(found);
                }
                self.values.insert(key, new);
                KvResponse::Swapped
            }
        }
    }
}
