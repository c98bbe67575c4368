//! The replicated store as openraft's state machine: read from memory, made durable through a [`WriteQueue`].

use super::durable::{Change, Disk, Effects, Machine, StoredSnapshot};
use super::types::{Entry, NodeId, StorageError, Types};
use crate::host::lock;
use crate::kv::Applied;
use crate::systems::storage::write_queue::WriteQueue;
use openraft::storage::RaftStateMachine;
use openraft::{
    EmptyNode, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageIOError, StoredMembership,
};
use std::io::Cursor;
use std::sync::{Arc, Mutex};

/// The state machine on disk is brought up to date after so many commands: each commit then has fewer tables to change.
const WRITTEN_AT_ONCE: usize = 64;

/// Rebuilds the state machine from the latest snapshot in memory. openraft then applies the log from there again.
///
/// # Errors
/// When the snapshot cannot be decoded.
pub(crate) fn restore(disk: &Mutex<Disk>) -> Result<Machine, postcard::Error> {
    let snapshot = lock(disk).snapshot.clone();
    snapshot.map_or_else(|| Ok(Machine::default()), |snapshot| snapshot.machine())
}

/// openraft's state machine over a [`Machine`]. Its snapshots go to a [`Disk`].
#[derive(Clone)]
pub struct StateMachine {
    machine: Arc<Mutex<Machine>>,
    disk: Arc<Mutex<Disk>>,
    queue: Option<WriteQueue<Change>>,
    /// What applying entries changed since the last [`Change::Apply`].
    unwritten: Arc<Mutex<Effects>>,
}

impl StateMachine {
    /// A state machine that starts from `machine`. Without a queue it is kept in memory only.
    pub fn new(machine: Machine, disk: Arc<Mutex<Disk>>, queue: Option<WriteQueue<Change>>) -> StateMachine {
        StateMachine { machine: Arc::new(Mutex::new(machine)), disk, queue, unwritten: Arc::default() }
    }

    /// The machine itself, for reads.
    pub fn machine(&self) -> Arc<Mutex<Machine>> {
        self.machine.clone()
    }

    fn apply_committed(&self, entries: impl IntoIterator<Item = Entry>) -> Vec<Option<Applied>> {
        let mut machine = lock(&self.machine);
        let mut effects = Effects::default();
        let results = entries.into_iter().map(|entry| machine.apply(entry, &mut effects)).collect();
        self.keep_effects(effects);
        results
    }

    /// Has the effects of applied entries written some time. If they are lost, the entries are applied again from the log.
    pub fn keep_effects(&self, effects: Effects) {
        let Some(queue) = &self.queue else { return };
        let mut unwritten = lock(&self.unwritten);
        unwritten.extend(effects);
        if unwritten.sessions.len() >= WRITTEN_AT_ONCE {
            queue.change(Change::Apply(std::mem::take(&mut *unwritten)));
        }
    }

    /// Takes the effects that nothing was written of yet.
    pub fn take_effects(&self) -> Effects {
        std::mem::take(&mut *lock(&self.unwritten))
    }

    /// Makes a snapshot the latest one and waits until it is durable: openraft then purges the log that it covers.
    pub async fn keep_snapshot(&self, snapshot: StoredSnapshot) -> Result<(), StorageError> {
        lock(&self.disk).snapshot = Some(snapshot.clone());
        let meta = snapshot.meta.clone();
        self.write(&meta, [Change::Snapshot(snapshot)]).await
    }

    /// Replaces the state machine by the one that a snapshot holds. Both become durable in one commit.
    pub async fn replace(&self, machine: Machine, snapshot: StoredSnapshot) -> Result<(), StorageError> {
        lock(&self.machine).clone_from(&machine);
        lock(&self.disk).snapshot = Some(snapshot.clone());
        let meta = snapshot.meta.clone();
        self.write(&meta, [Change::Machine(Box::new(machine)), Change::Snapshot(snapshot)]).await
    }

    /// Makes changes that concern a snapshot, and waits until they are durable.
    pub async fn write(
        &self,
        meta: &SnapshotMeta<NodeId, EmptyNode>,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<(), StorageError> {
        let Some(queue) = &self.queue else { return Ok(()) };
        // Before a snapshot, after which its entries are deleted from the log.
        queue.change(Change::Apply(self.take_effects()));
        changes.into_iter().for_each(|change| queue.change(change));
        let written = queue.flushed().await;
        Ok(written.map_err(|error| StorageIOError::write_snapshot(Some(meta.signature()), &error))?)
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        let snapshot = lock(&self.machine).snapshot();
        let snapshot = snapshot.map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        self.keep_snapshot(snapshot.clone()).await?;
        Ok(snapshot.into())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = StateMachine;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<NodeId>>, StoredMembership<NodeId, EmptyNode>), StorageError> {
        let machine = lock(&self.machine);
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Option<Applied>>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        Ok(self.apply_committed(entries))
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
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
        let machine = snapshot.machine();
        let machine = machine.map_err(|error| StorageIOError::read_snapshot(Some(meta.signature()), &error))?;
        self.replace(machine, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        Ok(lock(&self.disk).snapshot.clone().map(Snapshot::from))
    }
}
