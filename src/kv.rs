//! The client protocol of both stores, and the state machine that Raft replicates: a map of byte strings, plus client
//! sessions.
//!
//! # Sessions
//!
//! A client that gets no reply cannot know whether its write has taken effect, so it sends the write again, and both copies
//! may enter the log. Each therefore carries the same [`RequestId`]. The state machine remembers the last write of each
//! session with its response, and answers a repetition from that memory (Raft dissertation, section 6.3). The sessions are
//! part of the replicated state, so this also works after a restart, a snapshot or a change of leader.
//!
//! All replicas must expire a session at the same point of the log, so expiry cannot depend on their clocks. The store keeps
//! a fixed number of sessions, and expires the one with the lowest ID to make room. A command with a lower ID than any in the
//! full table may be a retry from an expired session, and is refused.

use crate::host::NodeNumber;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;

/// The number of sessions that a store keeps by default.
pub const DEFAULT_MAX_SESSIONS: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
/// The length of the longest [`fingerprint`].
pub const MAX_FINGERPRINT_BYTES: usize = 64;

/// The ID of a command, which is the same in every retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    /// The client's session. A client sends its next command only when it has given up the previous one.
    pub session: u64,
    /// The number of the command within the session, which must increase.
    pub sequence: u64,
}

/// A client's request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The ID of the command. Without one, each copy of a write takes effect.
    pub request_id: Option<RequestId>,
    /// The key that it accesses.
    pub key: Bytes,
    /// What it does with the key.
    pub op: Op,
}

/// An operation on one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Reads the value.
    Get,
    /// Sets the value if the condition holds.
    Put(Bytes, Condition),
    /// Removes the value if the condition holds.
    Delete(Condition),
}

/// What a write requires of the current value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Nothing.
    Always,
    /// That there is none.
    Absent,
    /// That there is one.
    Present,
    /// That it has this [`fingerprint`]. This makes the write a compare-and-set.
    Matches(Bytes),
}

/// The result of an operation that has taken effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The value that a get has read, or `None` if the key is absent.
    Value(Option<Bytes>),
    /// A put or a delete has changed the key.
    Written,
    /// A put or a delete has changed nothing, because its condition did not hold.
    Mismatch {
        /// The [`fingerprint`] of the value, or `None` if the key is absent.
        found: Option<Bytes>,
    },
}

/// A node's reply to one attempt at a [`Command`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command has taken effect.
    Done {
        /// Its result.
        response: Response,
        /// The leader or primary that says so.
        node: NodeNumber,
        /// The term in which that node leads.
        term: u64,
    },
    /// This attempt has had no effect, and never will.
    Refused {
        /// The node to try instead, if it is known.
        leader: Option<NodeNumber>,
    },
    /// The command may have taken effect, or may still do so.
    Unknown,
    /// This attempt has had no effect, because its session has expired. An earlier attempt may have had one.
    SessionExpired {
        /// The highest ID of any session. The client must continue with a higher one.
        newest_session: u64,
    },
}

/// Returns a short string that identifies `value`: a value of less than 64 bytes itself, and otherwise the 64 hexadecimal
/// digits of its SHA-256 hash. Conditions and sessions hold fingerprints, so that they stay small.
pub fn fingerprint(value: &Bytes) -> Bytes {
    if value.len() < MAX_FINGERPRINT_BYTES {
        return value.clone();
    }

    let digits: String = Sha256::digest(value).iter().map(|byte| format!("{byte:02x}")).collect();
    digits.into()
}

impl Condition {
    /// Returns whether the condition holds for a key with the value `found`.
    pub fn holds(&self, found: Option<&Bytes>) -> bool {
        match self {
            Condition::Always => true,
            Condition::Absent => found.is_none(),
            Condition::Present => found.is_some(),
            Condition::Matches(expected) => found.is_some_and(|value| fingerprint(value) == *expected),
        }
    }
}

impl Op {
    /// Returns the response for a key with the value `found`.
    pub(crate) fn evaluate(&self, found: Option<&Bytes>) -> Response {
        match self {
            Op::Get => Response::Value(found.cloned()),
            Op::Put(_, condition) | Op::Delete(condition) if condition.holds(found) => Response::Written,
            Op::Put(..) | Op::Delete(_) => Response::Mismatch {
                found: found.map(fingerprint),
            },
        }
    }

    /// Returns the value of a put.
    pub(crate) fn value(&self) -> Option<&Bytes> {
        match self {
            Op::Put(value, _) => Some(value),
            Op::Get | Op::Delete(_) => None,
        }
    }
}

/// openraft shows entries in its log messages, which should not hold the values.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.op {
            Op::Get => "get",
            Op::Put(..) => "put",
            Op::Delete(_) => "delete",
        };
        write!(f, "{verb} {}", self.key.escape_ascii())
    }
}

/// The last command that was executed for a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Its sequence number.
    pub sequence: u64,
    /// Its response, which is returned again if the command is retried.
    pub response: Response,
}

impl Session {
    /// Returns the result for a command of this session that must not be executed, or `None` for a new one.
    pub(crate) fn deduplicate(&self, sequence: u64) -> Option<ApplyResult> {
        match sequence.cmp(&self.sequence) {
            std::cmp::Ordering::Less => Some(ApplyResult::Stale),
            std::cmp::Ordering::Equal => Some(ApplyResult::Repeated(self.response.clone())),
            std::cmp::Ordering::Greater => None,
        }
    }
}

/// The result of [`KvStore::apply`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
/// The maps are ordered so that equal states have equal snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvStore {
    values: BTreeMap<Bytes, Bytes>,
    sessions: BTreeMap<u64, Session>,
}

impl KvStore {
    /// Returns all key-value pairs.
    pub fn values(&self) -> &BTreeMap<Bytes, Bytes> {
        &self.values
    }

    /// Returns all sessions, by their IDs.
    pub fn sessions(&self) -> &BTreeMap<u64, Session> {
        &self.sessions
    }

    /// Executes a command, unless its session shows that it may have been executed before.
    ///
    /// # Panics
    /// May panic if `max_sessions` is not the same in every call, and on every replica.
    pub fn apply(&mut self, command: &Command, max_sessions: NonZeroUsize) -> ApplyResult {
        let Some(request_id) = command.request_id else {
            return ApplyResult::Fresh(self.execute(command));
        };

        let session = self.sessions.get(&request_id.session);
        if let Some(result) = session.and_then(|session| session.deduplicate(request_id.sequence)) {
            return result;
        }

        // A full table evicts its lowest session ID. A session below all remaining ones may thus have been evicted, and
        // its command may be a retry that can no longer be recognized.
        let is_full = self.sessions.len() >= max_sessions.get();
        let oldest_session = self.sessions.keys().next();
        let may_have_expired = is_full && oldest_session.is_some_and(|oldest| request_id.session < *oldest);
        if may_have_expired && let Some((&newest_session, _)) = self.sessions.last_key_value() {
            return ApplyResult::SessionExpired { newest_session };
        }

        let response = self.execute(command);
        let session = Session {
            sequence: request_id.sequence,
            response: response.clone(),
        };
        self.sessions.insert(request_id.session, session);

        if self.sessions.len() > max_sessions.get() {
            self.sessions.pop_first();
        }
        assert!(self.sessions.len() <= max_sessions.get());
        ApplyResult::Fresh(response)
    }

    fn execute(&mut self, command: &Command) -> Response {
        let response = command.op.evaluate(self.values.get(&command.key));
        if response == Response::Written {
            match command.op.value() {
                Some(value) => self.values.insert(command.key.clone(), value.clone()),
                None => self.values.remove(&command.key),
            };
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ApplyResult::{Fresh, Repeated};

    const KEY: Bytes = Bytes::from_static(b"seat");

    fn put(value: &'static str) -> Op {
        Op::Put(value.into(), Condition::Always)
    }

    fn mismatch(found: Option<&'static str>) -> Response {
        Response::Mismatch {
            found: found.map(Bytes::from),
        }
    }

    /// Applies `op` to a store that keeps two sessions.
    fn apply(store: &mut KvStore, request_id: Option<RequestId>, op: Op) -> ApplyResult {
        let command = Command {
            request_id,
            key: KEY,
            op,
        };
        store.apply(&command, NonZeroUsize::new(2).unwrap())
    }

    fn id(session: u64, sequence: u64) -> Option<RequestId> {
        Some(RequestId { session, sequence })
    }

    #[test]
    fn retry_from_an_expired_session_is_refused() {
        let mut store = KvStore::default();
        for (session, name) in [(1, "Ana"), (2, "Ben"), (3, "Eva")] {
            assert_eq!(apply(&mut store, id(session, 1), put(name)), Fresh(Response::Written));
        }

        assert_eq!(
            apply(&mut store, id(1, 1), put("Ana")),
            ApplyResult::SessionExpired { newest_session: 3 }
        );
        assert_eq!(apply(&mut store, id(2, 1), put("Ben")), Repeated(Response::Written));
        assert_eq!(store.values()[&KEY], "Eva");
        assert_eq!(store.sessions().len(), 2);
    }

    #[test]
    fn retry_returns_cached_response_without_reapplying() {
        let mut store = KvStore::default();
        let buy = Op::Put("Ana".into(), Condition::Absent);

        assert_eq!(apply(&mut store, id(1, 1), buy.clone()), Fresh(Response::Written));
        assert_eq!(apply(&mut store, id(2, 1), put("Ben")), Fresh(Response::Written));

        assert_eq!(apply(&mut store, id(1, 1), buy), Repeated(Response::Written));
        assert_eq!(store.values()[&KEY], "Ben", "the retry must not write again");
    }

    #[test]
    fn command_without_an_id_is_applied_each_time() {
        let mut store = KvStore::default();
        let buy = Op::Put("Ana".into(), Condition::Absent);

        assert_eq!(apply(&mut store, None, buy.clone()), Fresh(Response::Written));
        assert_eq!(apply(&mut store, None, buy), Fresh(mismatch(Some("Ana"))));
        assert!(store.sessions().is_empty());
    }

    #[test]
    fn older_sequence_number_is_rejected() {
        let mut store = KvStore::default();
        apply(&mut store, id(1, 1), put("Ana"));
        apply(&mut store, id(1, 2), put("Ben"));

        assert_eq!(apply(&mut store, id(1, 1), put("Ana")), ApplyResult::Stale);
        assert_eq!(store.values()[&KEY], "Ben");
    }

    #[test]
    fn write_whose_condition_fails_returns_what_it_found() {
        let mut store = KvStore::default();
        let delete_if = |value: &'static str| Op::Delete(Condition::Matches(value.into()));
        apply(&mut store, None, put("Ana"));

        assert_eq!(apply(&mut store, None, delete_if("Ben")), Fresh(mismatch(Some("Ana"))));
        assert_eq!(apply(&mut store, None, delete_if("Ana")), Fresh(Response::Written));
        assert_eq!(
            apply(&mut store, None, Op::Delete(Condition::Present)),
            Fresh(mismatch(None))
        );
    }

    #[test]
    fn value_that_equals_a_fingerprint_has_another_one() {
        let long_value = Bytes::from(vec![7; 1000]);
        let hash = fingerprint(&long_value);

        assert!(Condition::Matches(hash.clone()).holds(Some(&long_value)));
        assert!(!Condition::Matches(hash.clone()).holds(Some(&hash)));
    }
}
