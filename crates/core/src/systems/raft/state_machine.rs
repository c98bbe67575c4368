//! openraft's state machine for the key-value store. Reads are served from memory, and writes are made durable through
//! a [`WriteQueue`].

use super::state_types::{RaftAppliedState, RaftApplyEffects, RaftPersistentState, RaftStateChange, StoredSnapshot};
use super::type_config::{Entry, NodeId, StorageError, TypeConfig};
use crate::host::lock;
use crate::kv::ApplyResult;
use crate::systems::storage::write_queue::WriteQueue;
use openraft::storage::RaftStateMachine;
use openraft::{
    EmptyNode, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageIOError, StoredMembership,
};
use std::io::Cursor;
use std::sync::{Arc, Mutex};

/// The number of applied commands to batch before writing the state machine to disk, so that most commits touch fewer
/// tables.
const APPLY_BATCH_SIZE: usize = 64;

/// Rebuilds the state machine from the latest in-memory snapshot. openraft then reapplies the log from that point.
///
/// # Errors
/// Returns an error if the snapshot cannot be decoded.
pub(crate) fn restore(disk: &Mutex<RaftPersistentState>) -> Result<RaftAppliedState, postcard::Error> {
    let snapshot = lock(disk).snapshot.clone();
    snapshot.map_or_else(|| Ok(RaftAppliedState::default()), |snapshot| snapshot.decode_state())
}

/// An implementation of openraft's state machine on a [`RaftAppliedState`]. Snapshots are stored in a
/// [`RaftPersistentState`].
#[derive(Clone)]
pub struct KvStateMachine {
    machine: Arc<Mutex<RaftAppliedState>>,
    disk: Arc<Mutex<RaftPersistentState>>,
    queue: Option<WriteQueue<RaftStateChange>>,
    /// The effects of the entries applied since the last [`RaftStateChange::Apply`].
    unwritten: Arc<Mutex<RaftApplyEffects>>,
}

impl KvStateMachine {
    /// Creates a state machine with the initial state `machine`. Without a queue, the state is kept in memory only.
    pub fn new(
        machine: RaftAppliedState,
        disk: Arc<Mutex<RaftPersistentState>>,
        queue: Option<WriteQueue<RaftStateChange>>,
    ) -> KvStateMachine {
        KvStateMachine { machine: Arc::new(Mutex::new(machine)), disk, queue, unwritten: Arc::default() }
    }

    /// Returns a shared handle to the applied state, for serving reads.
    pub fn shared_state(&self) -> Arc<Mutex<RaftAppliedState>> {
        self.machine.clone()
    }

    fn apply_committed(&self, entries: impl IntoIterator<Item = Entry>) -> Vec<Option<ApplyResult>> {
        let mut machine = lock(&self.machine);
        let mut effects = RaftApplyEffects::default();
        let results = entries.into_iter().map(|entry| machine.apply(entry, &mut effects)).collect();
        self.buffer_effects(effects);
        results
    }

    /// Buffers the effects of applied entries for a later write. If the node crashes before that write, it reapplies
    /// the entries from the log.
    pub fn buffer_effects(&self, effects: RaftApplyEffects) {
        let Some(queue) = &self.queue else { return };
        let mut unwritten = lock(&self.unwritten);
        unwritten.extend(effects);
        if unwritten.sessions.len() >= APPLY_BATCH_SIZE {
            queue.push(RaftStateChange::Apply(std::mem::take(&mut *unwritten)));
        }
    }

    /// Takes the buffered effects that have not been queued for writing.
    pub fn take_effects(&self) -> RaftApplyEffects {
        std::mem::take(&mut *lock(&self.unwritten))
    }

    /// Stores `snapshot` as the latest snapshot and waits until it is durable. The wait is needed because openraft next
    /// purges the log entries that the snapshot covers.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn save_snapshot(&self, snapshot: StoredSnapshot) -> Result<(), StorageError> {
        lock(&self.disk).snapshot = Some(snapshot.clone());
        let meta = snapshot.meta.clone();
        self.persist_with_snapshot(&meta, [RaftStateChange::Snapshot(snapshot)]).await
    }

    /// Replaces the applied state with the state from an installed snapshot. The state and the snapshot become durable
    /// in the same commit.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn replace_state(&self, machine: RaftAppliedState, snapshot: StoredSnapshot) -> Result<(), StorageError> {
        lock(&self.machine).clone_from(&machine);
        lock(&self.disk).snapshot = Some(snapshot.clone());
        let meta = snapshot.meta.clone();
        self.persist_with_snapshot(
            &meta,
            [RaftStateChange::ReplaceState(Box::new(machine)), RaftStateChange::Snapshot(snapshot)],
        )
        .await
    }

    /// Writes the changes for the snapshot `meta` and waits until they are durable.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn persist_with_snapshot(
        &self,
        meta: &SnapshotMeta<NodeId, EmptyNode>,
        changes: impl IntoIterator<Item = RaftStateChange>,
    ) -> Result<(), StorageError> {
        let Some(queue) = &self.queue else { return Ok(()) };
        // Write the buffered effects first, because their entries are purged from the log after the snapshot.
        queue.push(RaftStateChange::Apply(self.take_effects()));
        changes.into_iter().for_each(|change| queue.push(change));
        let written = queue.flushed().await;
        Ok(written.map_err(|error| StorageIOError::write_snapshot(Some(meta.signature()), &error))?)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for KvStateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let snapshot = lock(&self.machine).snapshot();
        let snapshot = snapshot.map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        self.save_snapshot(snapshot.clone()).await?;
        Ok(snapshot.into())
    }
}

impl RaftStateMachine<TypeConfig> for KvStateMachine {
    type SnapshotBuilder = KvStateMachine;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<NodeId>>, StoredMembership<NodeId, EmptyNode>), StorageError> {
        let machine = lock(&self.machine);
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Option<ApplyResult>>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        Ok(self.apply_committed(entries))
    }

    async fn get_snapshot_builder(&mut self) -> KvStateMachine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, EmptyNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let snapshot = StoredSnapshot { meta: meta.clone(), data: snapshot.into_inner() };
        let machine = snapshot.decode_state();
        let machine = machine.map_err(|error| StorageIOError::read_snapshot(Some(meta.signature()), &error))?;
        self.replace_state(machine, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        Ok(lock(&self.disk).snapshot.clone().map(Snapshot::from))
    }
}
