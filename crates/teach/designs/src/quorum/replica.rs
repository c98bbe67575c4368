//! The state of one replica. It holds the newest known version of each key, and records which attempt has claimed the
//! right to execute each command.

use crate::node_states::RowBackedState;
use crate::rows::{EncodedValue, RowChange};
use schism_kv::storage::journal::OpenError;
use schism_trace::kv::{Key, RequestId, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A version number that totally orders the writes to a key. A command writes at most once, so no two writes share a
/// version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Version {
    /// The highest counter that the coordinator observed, plus one.
    pub counter: u64,
    /// The request that made the write. Breaks ties between equal counters.
    pub writer: RequestId,
}

/// A value with its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionedValue {
    /// The version of the write.
    pub version: Version,
    /// The value, or `None` if the key was deleted.
    pub value: Option<Value>,
}

/// An attempt's exclusive claim to execute a command. A replica grants the claim to the first attempt that it receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommandClaim {
    /// The command's sequence number within its session.
    pub sequence: u64,
    /// A random ID that identifies the attempt.
    pub attempt: u64,
}

/// A request from one replica to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReplicaRequest {
    /// Requests the newest version of a key. For a write, also claims the command.
    Query {
        /// The key.
        key: Key,
        /// The session ID and the claim, for a write.
        claim: Option<(u64, CommandClaim)>,
    },
    /// Stores a version of a key, unless the replica has a newer one.
    Store {
        /// The key.
        key: Key,
        /// The value and its version.
        record: VersionedValue,
    },
    /// Sends all of the sender's records. The response contains all of the receiver's.
    Exchange(Vec<(Key, VersionedValue)>),
}

/// A replica's response. All state that it reports is durable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReplicaResponse {
    /// The response to a query.
    Found(QueryResult),
    /// The replica has stored this version or a newer one.
    Stored,
    /// All of the replica's records.
    AllRecords(Vec<(Key, VersionedValue)>),
}

/// A replica's result for a query of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueryResult {
    /// The newest version.
    pub record: Option<VersionedValue>,
    /// Whether the claim was granted. `true` if the query made no claim.
    pub is_claimed: bool,
}

/// The key of a database row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReplicaRowKey {
    /// A [`VersionedValue`].
    Key(Key),
    /// A [`CommandClaim`].
    Session(u64),
}

/// The state of one replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Replica {
    records: BTreeMap<Key, VersionedValue>,
    claims: BTreeMap<u64, CommandClaim>,
}

impl RowBackedState for Replica {
    type Row = ReplicaRowKey;

    fn load(rows: &[(ReplicaRowKey, EncodedValue)]) -> Result<Replica, OpenError> {
        let mut replica = Replica::default();
        for (row, encoded) in rows {
            match row {
                ReplicaRowKey::Key(key) => {
                    replica.records.insert(*key, encoded.decode("key")?);
                }
                ReplicaRowKey::Session(session) => {
                    replica.claims.insert(*session, encoded.decode("session")?);
                }
            }
        }
        Ok(replica)
    }

    fn values(&self) -> BTreeMap<Key, Value> {
        self.records
            .iter()
            .filter_map(|(key, record)| Some((*key, record.value?)))
            .collect()
    }
}

impl Replica {
    /// Returns the newest version of `key`.
    pub(crate) fn record(&self, key: Key) -> Option<VersionedValue> {
        self.records.get(&key).copied()
    }

    /// Returns the newest version of every key.
    pub(crate) fn all_records(&self) -> Vec<(Key, VersionedValue)> {
        self.records.iter().map(|(key, record)| (*key, *record)).collect()
    }

    /// Grants a claim, unless another attempt already holds it or the session has moved on to a later command. Returns
    /// whether the claim was granted, and the change to persist.
    pub(crate) fn claim(&mut self, session: u64, claim: CommandClaim) -> (bool, Option<RowChange>) {
        match self.claims.get(&session) {
            Some(known) if known.sequence >= claim.sequence => (*known == claim, None),
            _ => {
                self.claims.insert(session, claim);
                (true, Some(RowChange::set(&ReplicaRowKey::Session(session), &claim)))
            }
        }
    }

    /// Stores a version unless the replica has the same or a newer one. Returns the change to persist, if any.
    pub(crate) fn store(&mut self, key: Key, record: VersionedValue) -> Option<RowChange> {
        if self.record(key).is_some_and(|known| known.version >= record.version) {
            return None;
        }
        self.records.insert(key, record);
        Some(RowChange::set(&ReplicaRowKey::Key(key), &record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_is_granted_to_first_attempt_only() {
        let mut replica = Replica::default();
        let mut claim = |sequence, attempt| {
            let (is_granted, _change) = replica.claim(7, CommandClaim { sequence, attempt });
            is_granted
        };

        assert!(claim(1, 100));
        assert!(claim(1, 100), "a duplicated message is granted again");
        assert!(!claim(1, 200), "a second attempt is rejected");
        assert!(claim(2, 300));
        assert!(!claim(1, 100), "the session has advanced");
    }

    #[test]
    fn newest_version_wins_in_any_order() {
        let request_id = |session| RequestId { session, sequence: 1 };
        let record = |counter, session, value| VersionedValue {
            version: Version {
                counter,
                writer: request_id(session),
            },
            value,
        };
        let key = Key(1);
        let mut replica = Replica::default();

        assert!(replica.store(key, record(2, 1, Some(21))).is_some());
        assert!(replica.store(key, record(1, 9, Some(19))).is_none());
        assert!(replica.store(key, record(2, 3, None)).is_some());
        assert!(replica.store(key, record(2, 1, Some(21))).is_none());

        assert_eq!(replica.record(key), Some(record(2, 3, None)));
        assert!(replica.values().is_empty());
    }
}
