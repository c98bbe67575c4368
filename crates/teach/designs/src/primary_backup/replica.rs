//! The replicated state of a node: values, sessions and its position in the update history.
//!
//! The primary executes commands and replicates their effects.

use crate::node_states::RowBackedState;
use crate::rows::{EncodedValue, RowChange};
use schism_kv::storage::journal::OpenError;
use schism_trace::kv::{Command, Key, RequestId, Response, Value};
use schism_trace::postcard_encoding::{decode, encode, hash};
use schism_trace::time::WallTime;
use schism_trace::{EncodedState, HostId, StateFields};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A period during which one node is primary. Each epoch belongs to a single node, which never resumes it after a
/// restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Epoch {
    /// A number higher than any round that the primary had seen.
    pub round: u64,
    /// The primary of the epoch.
    pub node: HostId,
}

impl Epoch {
    /// The epoch before any node was primary.
    pub const NONE: Epoch = Epoch {
        round: 0,
        node: HostId::WORLD,
    };
}

/// A position in the update history. An epoch has only one primary, so equal positions hold equal updates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatePosition {
    /// The epoch in which the update was made.
    pub epoch: Epoch,
    /// The number of updates up to and including this one.
    pub index: u64,
}

/// The effect of one command, which the primary replicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The position of the update in the history.
    pub position: UpdatePosition,
    /// The ID of the command.
    pub request_id: RequestId,
    /// The key that the command accessed.
    pub key: Key,
    /// The new value of the key: `Some(None)` for a deletion, or `None` if the key is unchanged.
    pub write: Option<Option<Value>>,
    /// The response to the command.
    pub outcome: Response,
    /// The primary's wall-clock time. No decision depends on it.
    pub timestamp: WallTime,
}

/// The last write to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The value, or `None` if the key was deleted.
    pub value: Option<Value>,
    /// The primary's wall-clock time of the write.
    pub timestamp: WallTime,
    /// The ID of the command that performed the write.
    pub request_id: RequestId,
}

/// The last command of a client session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientSession {
    /// Its sequence number.
    pub last: u64,
    /// Its response, which is returned again if the command is retried.
    pub outcome: Response,
}

/// The last command of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionRecord {
    /// The sequence number and response of the command.
    pub session: ClientSession,
    /// The key that the command accessed.
    pub key: Key,
}

/// The replication progress of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaProgress {
    /// The highest epoch that this node has accepted. The node rejects all lower epochs.
    pub promised: Epoch,
    /// The latest epoch with which this node has synchronized. The node has every update that the primary of that epoch
    /// had when the epoch started.
    pub synced_epoch: Epoch,
    /// The position of the last update.
    pub position: UpdatePosition,
}

/// The durable state of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The replication progress.
    pub progress: ReplicaProgress,
    records: BTreeMap<Key, KeyRecord>,
    sessions: BTreeMap<u64, SessionRecord>,
}

/// The result of executing a command on the primary.
pub enum ExecutionResult {
    /// The command is new and produces this update.
    Fresh(Update),
    /// The command is a retry of its session's last command, with this cached response.
    Duplicate(Response),
    /// The command is older than its session's last command.
    Stale,
}

/// The key of a row on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowKey {
    /// The row that holds the [`ReplicaProgress`].
    Progress,
    /// The row that holds a key's [`KeyRecord`].
    Key(Key),
    /// The row that holds a session's last command.
    Session(u64),
}

impl Default for Replica {
    fn default() -> Replica {
        let position = UpdatePosition {
            epoch: Epoch::NONE,
            index: 0,
        };
        let progress = ReplicaProgress {
            promised: Epoch::NONE,
            synced_epoch: Epoch::NONE,
            position,
        };
        Replica {
            progress,
            records: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }
    }
}

impl RowBackedState for Replica {
    type Row = RowKey;

    fn load(rows: &[(RowKey, EncodedValue)]) -> Result<Replica, OpenError> {
        let mut replica = Replica::default();
        for (row, encoded) in rows {
            match row {
                RowKey::Progress => replica.progress = encoded.decode("progress")?,
                RowKey::Key(key) => {
                    replica.records.insert(*key, encoded.decode("key")?);
                }
                RowKey::Session(session) => {
                    replica.sessions.insert(*session, encoded.decode("session")?);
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
    /// Returns the changes that replace a disk's contents with this state.
    pub fn snapshot_changes(&self) -> Vec<RowChange> {
        let mut changes = vec![RowChange::Clear, self.progress_change()];
        for (key, record) in &self.records {
            changes.push(RowChange::set(&RowKey::Key(*key), record));
        }
        for (id, session) in &self.sessions {
            changes.push(RowChange::set(&RowKey::Session(*id), session));
        }
        changes
    }

    /// Returns the value of a key.
    pub fn get(&self, key: Key) -> Option<Value> {
        self.records.get(&key).and_then(|record| record.value)
    }

    /// Evaluates a write command as if it were the next update in `epoch`, without changing the state.
    pub fn execute(&self, command: &Command, epoch: Epoch, timestamp: WallTime) -> ExecutionResult {
        let request_id = command.request_id;
        if let Some(SessionRecord { session, .. }) = self.sessions.get(&request_id.session) {
            if request_id.sequence == session.last {
                return ExecutionResult::Duplicate(session.outcome);
            }
            if request_id.sequence < session.last {
                return ExecutionResult::Stale;
            }
        }

        let key = command.op.key();
        let (outcome, write) = command.op.evaluate(self.get(key));
        let position = UpdatePosition {
            epoch,
            index: self.progress.position.index + 1,
        };
        ExecutionResult::Fresh(Update {
            position,
            request_id,
            key,
            write,
            outcome,
            timestamp,
        })
    }

    /// Applies the next update and returns the changes to write to disk.
    pub fn apply(&mut self, update: &Update) -> Vec<RowChange> {
        self.progress.position = update.position;

        let session = ClientSession {
            last: update.request_id.sequence,
            outcome: update.outcome,
        };
        let last = SessionRecord {
            session,
            key: update.key,
        };
        self.sessions.insert(update.request_id.session, last);

        let session_change = RowChange::set(&RowKey::Session(update.request_id.session), &last);
        match self.write(update) {
            Some(key_change) => vec![session_change, self.progress_change(), key_change],
            None => vec![session_change, self.progress_change()],
        }
    }

    /// Writes an update's value, regardless of its position, and returns the change to write to disk.
    pub fn write(&mut self, update: &Update) -> Option<RowChange> {
        let record = KeyRecord {
            value: update.write?,
            timestamp: update.timestamp,
            request_id: update.request_id,
        };
        self.records.insert(update.key, record);
        Some(RowChange::set(&RowKey::Key(update.key), &record))
    }

    /// Returns the commands whose effects this state is known to include. These are the last command of each session
    /// and the last command on each key.
    pub fn commands(&self) -> impl Iterator<Item = (RequestId, Key)> + '_ {
        let of_sessions = self.sessions.iter().map(|(&session, record)| {
            let sequence = record.session.last;
            (RequestId { session, sequence }, record.key)
        });
        let of_keys = self.records.iter().map(|(key, record)| (record.request_id, *key));
        of_sessions.chain(of_keys)
    }

    /// Returns a hash of the values and sessions, which is equal on all nodes with the same updates.
    pub fn digest(&self) -> u64 {
        hash(&(&self.records, &self.sessions))
    }

    /// Returns what [`Replica::digest`] covers, for a report that compares two replicas.
    pub(crate) fn encode_state(&self) -> EncodedState {
        let decode = |bytes: &[u8]| {
            let (records, sessions): (BTreeMap<Key, KeyRecord>, BTreeMap<u64, SessionRecord>) = decode(bytes)?;
            let mut fields = StateFields::new();
            for (key, record) in records {
                let value = record.value.map_or("deleted".into(), |value| value.to_string());
                fields.insert(key.to_string(), value);
                fields.insert(format!("the writer of {key}"), record.request_id.to_string());
                fields.insert(format!("the timestamp of {key}"), format!("{:?}", record.timestamp));
            }
            for (id, SessionRecord { session, key }) in sessions {
                let last_command = format!("at command {} on {key} ({})", session.last, session.outcome);
                fields.insert(format!("session {id}"), last_command);
            }
            Some(fields)
        };
        let bytes = encode(&(&self.records, &self.sessions));
        EncodedState { bytes, decode }
    }

    /// Returns the change that writes the progress to disk.
    pub(crate) fn progress_change(&self) -> RowChange {
        RowChange::set(&RowKey::Progress, &self.progress)
    }
}
