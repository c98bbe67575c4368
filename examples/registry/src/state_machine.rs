//! The registry's state machine and its snapshots.

use crate::type_config::RegistryTypeConfig;
use openraft::storage::RaftStateMachine;
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError,
    StorageIOError, StoredMembership,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The metadata and contents of a snapshot.
type StoredSnapshot = (SnapshotMeta<u64, BasicNode>, Vec<u8>);

/// The state machine that maps service names to addresses. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct RegistryStateMachine {
    state: Arc<Mutex<RegistryState>>,
    snapshot: Arc<Mutex<Option<StoredSnapshot>>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct RegistryState {
    applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
    addresses: BTreeMap<String, String>,
    /// The sequence number of each client's last executed request.
    requests: BTreeMap<u64, u64>,
}

impl RegistryStateMachine {
    /// Returns the registered address of a service.
    pub fn address(&self, name: &str) -> Option<String> {
        self.state().addresses.get(name).cloned()
    }

    fn state(&self) -> MutexGuard<'_, RegistryState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn store_snapshot(&self, meta: SnapshotMeta<u64, BasicNode>, bytes: Vec<u8>) {
        *self.snapshot.lock().unwrap_or_else(PoisonError::into_inner) = Some((meta, bytes));
    }
}

impl<C: RegistryTypeConfig> RaftSnapshotBuilder<C> for RegistryStateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<C>, StorageError<u64>> {
        let state = self.state().clone();
        let bytes = serde_json::to_vec(&state).map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        let snapshot_id = state.applied.map_or("0".to_owned(), |applied| applied.to_string());
        let meta = SnapshotMeta { last_log_id: state.applied, last_membership: state.membership.clone(), snapshot_id };
        self.store_snapshot(meta.clone(), bytes.clone());
        Ok(Snapshot { meta, snapshot: Box::new(Cursor::new(bytes)) })
    }
}

impl<C: RegistryTypeConfig> RaftStateMachine<C> for RegistryStateMachine {
    type SnapshotBuilder = RegistryStateMachine;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>), StorageError<u64>> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError<u64>>
    where
        I: IntoIterator<Item = Entry<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut state = self.state();
        let apply = |entry: Entry<C>| {
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    state.membership = StoredMembership::new(Some(entry.log_id), membership);
                }
                EntryPayload::Normal(register) => {
                    let (client, sequence) = register.request;
                    if state.requests.get(&client).is_none_or(|last| *last < sequence) {
                        state.requests.insert(client, sequence);
                        state.addresses.insert(register.name, register.address);
                    }
                }
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> RegistryStateMachine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError<u64>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError<u64>> {
        let bytes = snapshot.into_inner();
        let state: RegistryState = serde_json::from_slice(&bytes)
            .map_err(|error| StorageIOError::read_snapshot(Some(meta.signature()), &error))?;
        *self.state() = state;
        self.store_snapshot(meta.clone(), bytes);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<C>>, StorageError<u64>> {
        let stored = self.snapshot.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(stored.clone().map(|(meta, bytes)| Snapshot { meta, snapshot: Box::new(Cursor::new(bytes)) }))
    }
}
