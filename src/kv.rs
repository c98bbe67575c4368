//! The replicated state machine: a key-value map, plus client sessions that give retries exactly-once semantics.
//!
//! # Session expiry
//!
//! All replicas must expire a session at the same point of the log, so expiry cannot depend on their clocks (Raft
//! dissertation, section 6.3). The store keeps a fixed number of sessions, and expires the one with the lowest ID to make
//! room. A command with a lower ID than any in the full table may be a retry from an expired session, and is refused.

use schism_trace::kv::{Command, Key, Op, Response, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroUsize;

/// The number of sessions that a store keeps by default.
pub const DEFAULT_MAX_SESSIONS: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// The last command applied for a client session, and its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientSession {
    /// Sequence number of the last command applied.
    pub last: u64,
    /// The response, which is returned again if the command is retried.
    pub outcome: Response,
}

/// The result of [`KvStore::apply`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyResult {
    /// The command was executed.
    Fresh(Response),
    /// The command is a retry of the session's last command. The cached response is returned, and nothing is executed.
    Repeated(Response),
    /// The command is older than the session's last command. It is rejected because its response is no longer known.
    Stale,
    /// The command is rejected because its session has expired. It may have been executed before that.
    SessionExpired {
        /// The highest ID of any session.
        newest_session: u64,
    },
}

/// A key-value map with client sessions.
///
/// The maps are ordered because their iteration order affects snapshots, and therefore messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvStore {
    values: BTreeMap<Key, Value>,
    sessions: BTreeMap<u64, ClientSession>,
}

impl KvStore {
    /// Returns the value of `key`, or `None` if it is absent.
    pub fn get(&self, key: Key) -> Option<Value> {
        self.values.get(&key).copied()
    }

    /// Returns all key-value pairs.
    pub fn values(&self) -> &BTreeMap<Key, Value> {
        &self.values
    }

    /// Creates a store from existing values and sessions.
    pub fn from_parts(values: BTreeMap<Key, Value>, sessions: BTreeMap<u64, ClientSession>) -> KvStore {
        KvStore { values, sessions }
    }

    /// Returns all sessions, keyed by session ID.
    pub fn sessions(&self) -> &BTreeMap<u64, ClientSession> {
        &self.sessions
    }

    /// Returns the state of a session, or `None` if it has not issued a command.
    pub fn session(&self, session: u64) -> Option<&ClientSession> {
        self.sessions.get(&session)
    }

    /// Returns the lowest ID of any session that has not expired.
    pub fn oldest_session(&self) -> Option<u64> {
        self.sessions.keys().next().copied()
    }

    /// Applies a command exactly once. A sequence number at or below the session's last one never modifies the map.
    ///
    /// `max_sessions` must be the same in every call, and on every replica.
    pub fn apply(&mut self, command: &Command, max_sessions: NonZeroUsize) -> ApplyResult {
        let request_id = command.request_id;
        match self.sessions.get(&request_id.session) {
            Some(session) if session.last == request_id.sequence => return ApplyResult::Repeated(session.outcome),
            Some(session) if session.last > request_id.sequence => return ApplyResult::Stale,
            _ => {}
        }

        // A full table evicts its lowest session ID. A session below all remaining ones may thus have been evicted, and
        // its command may be a retry that can no longer be recognized.
        let is_full = self.sessions.len() >= max_sessions.get();
        let may_have_expired = is_full && self.oldest_session().is_some_and(|oldest| request_id.session < oldest);
        if may_have_expired && let Some((&newest_session, _)) = self.sessions.last_key_value() {
            return ApplyResult::SessionExpired { newest_session };
        }

        let outcome = self.execute(&command.op);
        let session = ClientSession {
            last: request_id.sequence,
            outcome,
        };
        self.sessions.insert(request_id.session, session);

        if self.sessions.len() > max_sessions.get() {
            self.sessions.pop_first();
        }
        ApplyResult::Fresh(outcome)
    }

    fn execute(&mut self, op: &Op) -> Response {
        let (response, written) = op.evaluate(self.get(op.key()));
        match written {
            Some(Some(value)) => self.values.insert(op.key(), value),
            Some(None) => self.values.remove(&op.key()),
            None => None,
        };
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::kv::RequestId;

    fn command(session: u64, sequence: u64, op: Op) -> Command {
        Command {
            request_id: RequestId { session, sequence },
            op,
        }
    }

    /// Applies `command` to a store that keeps two sessions.
    fn apply(store: &mut KvStore, command: &Command) -> ApplyResult {
        store.apply(command, NonZeroUsize::new(2).unwrap())
    }

    #[test]
    fn retry_from_an_expired_session_is_refused() {
        let mut store = KvStore::default();
        let key = Key(1);
        let put = |session| command(session, 1, Op::Put { key, value: session });
        for session in 1..=3 {
            assert_eq!(apply(&mut store, &put(session)), ApplyResult::Fresh(Response::Done));
        }

        assert_eq!(
            apply(&mut store, &put(1)),
            ApplyResult::SessionExpired { newest_session: 3 }
        );
        assert_eq!(apply(&mut store, &put(2)), ApplyResult::Repeated(Response::Done));
        assert_eq!(store.get(key), Some(3));
        assert_eq!(store.sessions().len(), 2);
    }

    #[test]
    fn retry_returns_cached_response_without_reapplying() {
        let mut store = KvStore::default();
        let key = Key(1);
        let [retrying_session, other_session] = [1, 2];
        let sequence = 1;
        let overwrite = command(other_session, sequence, Op::Put { key, value: 20 });
        let cas = command(
            retrying_session,
            sequence,
            Op::Cas {
                key,
                expected: None,
                new: 10,
            },
        );

        assert_eq!(apply(&mut store, &cas), ApplyResult::Fresh(Response::Swapped));
        assert_eq!(apply(&mut store, &overwrite), ApplyResult::Fresh(Response::Done));

        assert_eq!(apply(&mut store, &cas), ApplyResult::Repeated(Response::Swapped));
        assert_eq!(store.get(key), Some(20), "the retry must not write again");
    }

    #[test]
    fn older_sequence_number_is_rejected() {
        let mut store = KvStore::default();
        let key = Key(1);
        apply(&mut store, &command(1, 1, Op::Put { key, value: 1 }));
        apply(&mut store, &command(1, 2, Op::Put { key, value: 2 }));

        assert_eq!(
            apply(&mut store, &command(1, 1, Op::Put { key, value: 1 })),
            ApplyResult::Stale
        );
        assert_eq!(store.get(key), Some(2));
    }

    #[test]
    fn failed_cas_returns_current_value() {
        let mut store = KvStore::default();
        let key = Key(1);
        let cas_from = |value| Op::Cas {
            key,
            expected: Some(value),
            new: 6,
        };

        apply(&mut store, &command(1, 1, Op::Put { key, value: 5 }));
        let missed = apply(&mut store, &command(1, 2, cas_from(4)));
        assert_eq!(missed, ApplyResult::Fresh(Response::Mismatch { found: Some(5) }));

        apply(&mut store, &command(1, 3, Op::Delete { key }));
        let missed = apply(&mut store, &command(1, 4, cas_from(5)));
        assert_eq!(missed, ApplyResult::Fresh(Response::Mismatch { found: None }));
    }
}
