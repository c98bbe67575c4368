//! The state machine. It is persistent: each batch holds both the data and the log ID up to which it is applied.

use crate::TypeConfig;
use crate::engine::{self, Batch, Durability, Engine, Rows, Table};
use futures_util::{Stream, TryStreamExt};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder, StoredMembership};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};

type SnapshotData = Cursor<Vec<u8>>;
type Snapshot = SnapshotOf<TypeConfig, SnapshotData>;
type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// The key of the last applied log ID and membership, which are stored as a [`SnapshotMeta`].
const APPLIED_KEY: &[u8] = b"applied";
/// The key of the current snapshot, which is stored as a [`State`].
const SNAPSHOT_KEY: &[u8] = b"snapshot";

/// The contents of the store. The data of a snapshot is their JSON encoding.
pub type Values = BTreeMap<String, String>;

/// A change to one key.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Command {
    /// Sets the value of a key.
    Put {
        /// The key, which need not exist.
        key: String,
        /// The new value.
        value: String,
    },
    /// Removes a key.
    Delete {
        /// The key, which need not exist.
        key: String,
    },
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Put { key, value } => write!(f, "put {key:?} = {value:?}"),
            Command::Delete { key } => write!(f, "delete {key:?}"),
        }
    }
}

/// The result of applying a prefix of the log.
#[derive(Clone, Serialize, Deserialize)]
struct State {
    meta: SnapshotMeta,
    values: Values,
}

impl State {
    fn into_snapshot(self) -> io::Result<Snapshot> {
        Ok(Snapshot {
            meta: self.meta,
            snapshot: Cursor::new(serde_json::to_vec(&self.values)?),
        })
    }
}

/// A node's keys and values, and its current snapshot.
pub struct StateMachine {
    engine: Arc<dyn Engine>,
    /// Held while the current snapshot is replaced, because builders run concurrently with the state machine.
    snapshot_lock: Arc<Mutex<()>>,
}

impl StateMachine {
    /// Returns the state machine that `engine` holds. There must be only one for each engine.
    pub fn new(engine: Arc<dyn Engine>) -> StateMachine {
        StateMachine {
            engine,
            snapshot_lock: Arc::default(),
        }
    }

    /// Returns this node's keys and values, which may be stale.
    ///
    /// # Errors
    ///
    /// Fails if the database cannot be read.
    pub fn values(&self) -> io::Result<Values> {
        let mut values = Values::new();
        for (key, value) in self.engine.scan(Table::Data, &[], None)? {
            values.insert(serde_json::from_slice(&key)?, serde_json::from_slice(&value)?);
        }

        Ok(values)
    }

    fn applied(&self) -> io::Result<SnapshotMeta> {
        let applied = engine::read(&*self.engine, Table::Metadata, APPLIED_KEY)?;
        Ok(applied.unwrap_or_default())
    }

    fn state(&self) -> io::Result<State> {
        Ok(State {
            meta: self.applied()?,
            values: self.values()?,
        })
    }

    /// Adds the effect of `command` to `batch`, and returns the previous value.
    fn execute(&self, command: &Command, batch: &mut Batch) -> io::Result<Option<String>> {
        // Keys are encoded as JSON too, because fjall rejects an empty key.
        let (Command::Put { key, .. } | Command::Delete { key }) = command;
        let key = serde_json::to_vec(key)?;

        // The engine does not yet have the earlier commands of this batch.
        let previous = match batch.changes.get(&(Table::Data, key.clone())) {
            Some(Some(bytes)) => Some(serde_json::from_slice(bytes)?),
            Some(None) => None,
            None => engine::read(&*self.engine, Table::Data, &key)?,
        };

        match command {
            Command::Put { value, .. } => batch.put(Table::Data, &key, value)?,
            Command::Delete { .. } => batch.delete(Table::Data, &key),
        }

        Ok(previous)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>)> {
        let applied = self.applied()?;
        Ok((applied.last_log_id, applied.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin,
    {
        let mut applied = self.applied()?;
        let mut batch = Batch::default();
        let mut responses = Vec::new();

        while let Some((entry, responder)) = entries.try_next().await? {
            applied.last_log_id = Some(entry.log_id);
            let response = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(command) => self.execute(&command, &mut batch)?,
                EntryPayload::Membership(membership) => {
                    applied.last_membership = StoredMembership::new(Some(entry.log_id), membership);
                    None
                }
            };
            if let Some(responder) = responder {
                responses.push((responder, response));
            }
        }

        // openraft requires a persistent state machine to be durable before it responds.
        batch.put(Table::Metadata, APPLIED_KEY, &applied)?;
        engine::write(&self.engine, batch, Durability::Synced).await?;

        for (responder, response) in responses {
            responder.send(response);
        }

        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            state: self.state().map_err(Arc::new),
            engine: Arc::clone(&self.engine),
            snapshot_lock: Arc::clone(&self.snapshot_lock),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        let state = State {
            meta: meta.clone(),
            values: serde_json::from_slice(data.get_ref())?,
        };

        let mut rows = Rows::new();
        for (key, value) in &state.values {
            rows.insert(serde_json::to_vec(key)?, serde_json::to_vec(value)?);
        }

        let mut batch = Batch::default();
        batch.put(Table::Metadata, APPLIED_KEY, meta)?;
        batch.put(Table::Metadata, SNAPSHOT_KEY, &state)?;

        let engine = Arc::clone(&self.engine);
        let snapshot_lock = Arc::clone(&self.snapshot_lock);
        let install = move || {
            let _guard = snapshot_lock.lock().expect("an earlier save panicked");
            engine.replace(Table::Data, rows, batch)
        };
        tokio::task::spawn_blocking(install).await?
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = engine::read(&*self.engine, Table::Metadata, SNAPSHOT_KEY)?;
        current.map(State::into_snapshot).transpose()
    }
}

/// A copy of a state machine's state, which another task saves while the state machine continues to change.
#[derive(Clone)]
pub struct SnapshotBuilder {
    /// `get_snapshot_builder` cannot fail, so `build_snapshot` reports a failure to read the state.
    state: Result<State, Arc<io::Error>>,
    engine: Arc<dyn Engine>,
    snapshot_lock: Arc<Mutex<()>>,
}

impl SnapshotBuilder {
    fn save(self) -> io::Result<Snapshot> {
        let state = self.state.map_err(io::Error::other)?;
        let _guard = self.snapshot_lock.lock().expect("an earlier save panicked");

        // A build can finish after a newer snapshot was installed and the log was purged up to it.
        let current: Option<State> = engine::read(&*self.engine, Table::Metadata, SNAPSHOT_KEY)?;
        if current.is_none_or(|current| current.meta.last_log_id < state.meta.last_log_id) {
            let mut batch = Batch::default();
            batch.put(Table::Metadata, SNAPSHOT_KEY, &state)?;
            self.engine.write(batch, Durability::Synced)?;
        }

        state.into_snapshot()
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let builder = self.clone();
        tokio::task::spawn_blocking(move || builder.save()).await?
    }
}
