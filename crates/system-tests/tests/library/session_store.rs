//! The state of the services under test: a key-value map that applies each command once.

use schism_trace::kv::{Command, Key, Response, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The result of [`KvStore::apply`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ApplyResult {
    /// The command was executed.
    Fresh(Response),
    /// The command is a retry of the session's last command, which had this response.
    Repeated(Response),
    /// The command is older than the session's last command.
    Stale,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct KvStore {
    values: BTreeMap<Key, Value>,
    /// The sequence number and the response of each session's last command.
    sessions: BTreeMap<u64, (u64, Response)>,
}

impl KvStore {
    pub(crate) fn get(&self, key: Key) -> Option<Value> {
        self.values.get(&key).copied()
    }

    pub(crate) fn values(&self) -> &BTreeMap<Key, Value> {
        &self.values
    }

    pub(crate) fn apply(&mut self, Command { request_id, op }: &Command) -> ApplyResult {
        match self.sessions.get(&request_id.session) {
            Some((last, response)) if *last == request_id.sequence => return ApplyResult::Repeated(*response),
            Some((last, _)) if *last > request_id.sequence => return ApplyResult::Stale,
            _ => {}
        }

        let (response, written) = op.evaluate(self.get(op.key()));
        match written {
            Some(Some(value)) => self.values.insert(op.key(), value),
            Some(None) => self.values.remove(&op.key()),
            None => None,
        };
        self.sessions
            .insert(request_id.session, (request_id.sequence, response));
        ApplyResult::Fresh(response)
    }
}
