//! openraft's state machine for the key-value store. Reads are served from memory, and writes are made durable through
//! a [`WriteQueue`].

use super::state_types::{RaftAppliedState, RaftApplyEffects, RaftPersistentState, RaftStateChange, StoredSnapshot};
use super::type_config::{
    Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, entry_command, log_position,
};
use crate::kv::{ApplyResult, DEFAULT_MAX_SESSIONS};
use crate::storage::state_fields::describe_applied_state;
use crate::storage::write_queue::WriteQueue;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use schism_sim::host::{Host, lock};
use schism_trace::EventKind;
use schism_trace::kv::Command;
use std::io;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};

/// The largest number of applied commands that are written to disk together.
const MAX_APPLY_BATCH: usize = 64;

/// The options of a [`KvStateMachine`].
#[derive(Debug, Clone, Copy)]
pub struct StateMachineOptions {
    /// The number of client sessions to keep, which must be the same on every node.
    pub max_sessions: NonZeroUsize,
    /// The number of applied commands to batch before they are written to disk, so that most commits touch fewer rows.
    pub apply_batch: usize,
}

impl StateMachineOptions {
    /// Creates the options of a node that builds a snapshot every `snapshot_entries` entries. It writes its state at least
    /// once in between.
    pub fn new(snapshot_entries: u64, max_sessions: NonZeroUsize) -> StateMachineOptions {
        let apply_batch = (snapshot_entries as usize / 2).clamp(1, MAX_APPLY_BATCH);
        StateMachineOptions {
            max_sessions,
            apply_batch,
        }
    }
}

impl Default for StateMachineOptions {
    fn default() -> StateMachineOptions {
        StateMachineOptions {
            max_sessions: DEFAULT_MAX_SESSIONS,
            apply_batch: MAX_APPLY_BATCH,
        }
    }
}

/// An implementation of openraft's state machine on a [`RaftAppliedState`]. Snapshots are stored in a
/// [`RaftPersistentState`].
#[derive(Clone)]
pub struct KvStateMachine {
    host: Host,
    machine: Arc<Mutex<RaftAppliedState>>,
    persistent: Arc<Mutex<RaftPersistentState>>,
    queue: WriteQueue<RaftStateChange>,
    /// The effects of the entries applied since the last [`RaftStateChange::Apply`].
    unwritten: Arc<Mutex<RaftApplyEffects>>,
    options: StateMachineOptions,
}

impl KvStateMachine {
    /// Creates a state machine with the initial state `machine`, which writes its changes to `queue`.
    pub fn new(
        host: Host,
        machine: RaftAppliedState,
        persistent: Arc<Mutex<RaftPersistentState>>,
        queue: WriteQueue<RaftStateChange>,
    ) -> KvStateMachine {
        KvStateMachine {
            host,
            machine: Arc::new(Mutex::new(machine)),
            persistent,
            queue,
            unwritten: Arc::default(),
            options: StateMachineOptions::default(),
        }
    }

    /// Replaces the default options.
    pub fn with_options(self, options: StateMachineOptions) -> KvStateMachine {
        KvStateMachine { options, ..self }
    }

    /// Returns a shared handle to the applied state, for serving reads.
    pub fn shared_state(&self) -> Arc<Mutex<RaftAppliedState>> {
        self.machine.clone()
    }

    /// Applies each entry with `apply`, and passes the result to the client that waits for it, if any.
    ///
    /// # Errors
    /// Returns an error if the entries cannot be read.
    pub async fn apply_with(
        &self,
        mut entries: impl Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin,
        apply: impl Fn(&mut RaftAppliedState, Entry, &mut RaftApplyEffects) -> Option<ApplyResult>,
    ) -> io::Result<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            let command = entry_command(&entry);
            let position = log_position(&entry.log_id);

            let mut effects = RaftApplyEffects::default();
            let result = apply(&mut lock(&self.machine), entry, &mut effects);
            self.buffer_effects(effects);

            let was_executed = matches!(result, Some(ApplyResult::Fresh(_)));
            if was_executed && let Some(Command { request_id, op }) = command {
                self.host.record(EventKind::Apply {
                    request_id,
                    key: op.key(),
                    entry: Some(position),
                });
            }

            if let Some(responder) = responder {
                responder.send(result);
            }
        }
        Ok(())
    }

    /// Buffers the effects of applied entries for a later write. If the node crashes before that write, it reapplies
    /// the entries from the log.
    fn buffer_effects(&self, effects: RaftApplyEffects) {
        let mut unwritten = lock(&self.unwritten);
        unwritten.extend(effects);

        // Each command updates one session.
        if unwritten.sessions.len() >= self.options.apply_batch {
            self.queue.push(RaftStateChange::Apply(std::mem::take(&mut *unwritten)));
        }
    }

    /// Stores `snapshot` as the latest snapshot and waits until it is durable. The wait is needed because openraft next
    /// purges the log entries that the snapshot covers.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn save_snapshot(&self, snapshot: StoredSnapshot) -> io::Result<()> {
        lock(&self.persistent).snapshot = Some(snapshot.clone());
        self.persist_with_snapshot([RaftStateChange::Snapshot(snapshot)]).await
    }

    /// Replaces the applied state with the state from an installed snapshot. The state and the snapshot become durable
    /// in the same commit.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn replace_state(&self, machine: RaftAppliedState, snapshot: StoredSnapshot) -> io::Result<()> {
        lock(&self.machine).clone_from(&machine);
        lock(&self.persistent).snapshot = Some(snapshot.clone());

        self.persist_with_snapshot([
            RaftStateChange::ReplaceState(Box::new(machine)),
            RaftStateChange::Snapshot(snapshot),
        ])
        .await
    }

    /// Writes the changes for a snapshot and waits until they are durable.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn persist_with_snapshot(&self, changes: impl IntoIterator<Item = RaftStateChange>) -> io::Result<()> {
        // Write the buffered effects first, because their entries are purged from the log after the snapshot.
        let unwritten = std::mem::take(&mut *lock(&self.unwritten));
        self.queue.push(RaftStateChange::Apply(unwritten));
        for change in changes {
            self.queue.push(change);
        }

        self.queue.flushed().await
    }
}

impl RaftSnapshotBuilder<TypeConfig> for KvStateMachine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = lock(&self.machine).snapshot().map_err(io::Error::other)?;
        self.save_snapshot(snapshot.clone()).await?;
        describe_applied_state::<TypeConfig>(&self.host, snapshot.data.clone());
        Ok(snapshot.into())
    }
}

impl RaftStateMachine<TypeConfig> for KvStateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = KvStateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let machine = lock(&self.machine);
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        self.apply_with(entries, |state, entry, effects| {
            state.apply(entry, self.options.max_sessions, effects)
        })
        .await
    }

    async fn get_snapshot_builder(&mut self) -> KvStateMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        let snapshot = StoredSnapshot {
            meta: meta.clone(),
            data,
        };
        let machine = snapshot.decode_state().map_err(io::Error::other)?;
        self.replace_state(machine, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(lock(&self.persistent).snapshot.clone().map(Snapshot::from))
    }
}
