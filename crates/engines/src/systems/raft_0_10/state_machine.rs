//! The store as an openraft state machine, read from memory and persisted through a [`WriteQueue`].

use super::type_config::{
    self, Change, Disk, Effects, LogId, Machine, Members, Snapshot, SnapshotMeta, StoredSnapshot, TypeConfig,
    entry_command,
};
use crate::systems::bug_injection_hooks::NodeHooks;
use futures_core::Stream;
use openraft_0_10::storage::{EntryResponder, RaftStateMachine};
use openraft_0_10::{OptionalSend, RaftSnapshotBuilder};
use schism::host::{Host, lock};
use schism::kv::ApplyResult;
use schism::systems::storage::write_queue::WriteQueue;
use schism::trace::EventKind;
use schism_openraft::ObservedStateMachine;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

/// A running Raft node.
pub(crate) type Raft = openraft_0_10::Raft<TypeConfig, ObservedStateMachine<TypeConfig, StateMachine, Vec<u8>>>;

/// An openraft state machine backed by a [`Machine`]. Snapshots are stored in a [`Disk`].
#[derive(Clone)]
pub(crate) struct StateMachine {
    machine: Arc<Mutex<Machine>>,
    disk: Arc<Mutex<Disk>>,
    queue: WriteQueue<Change>,
    host: Host,
    hooks: NodeHooks<TypeConfig>,
}

impl StateMachine {
    /// Creates a state machine for `machine` on `host`.
    pub(crate) fn new(
        machine: Arc<Mutex<Machine>>,
        disk: Arc<Mutex<Disk>>,
        queue: WriteQueue<Change>,
        host: Host,
        hooks: NodeHooks<TypeConfig>,
    ) -> StateMachine {
        StateMachine { machine, disk, queue, host, hooks }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = (self.hooks.snapshot)(&lock(&self.machine)).map_err(io::Error::other)?;
        lock(&self.disk).snapshot = Some(snapshot.clone());
        self.queue.push(Change::Snapshot(snapshot.clone()));
        // The snapshot must be durable before openraft purges the entries that it covers.
        self.queue.flushed().await?;
        Ok(type_config::to_raft_snapshot(snapshot))
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Members)> {
        let machine = lock(&self.machine);
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        // Wait until the saved commit index is durable. After a restart, the node then reapplies these entries before
        // it serves requests, so a value that was read is never rolled back.
        self.queue.flushed().await?;
        while let Some(next) = poll_fn(|context| Pin::new(&mut entries).poll_next(context)).await {
            let (entry, responder) = next?;
            let mut effects = Effects::default();
            let applied = {
                let mut machine = lock(&self.machine);
                entry_command(&entry).iter().for_each(|command| (self.hooks.before_apply)(&mut machine, command));
                machine.apply(entry.clone(), &mut effects)
            };
            // Do not wait for this write: if it is lost, the entry is reapplied from the log.
            self.queue.push(Change::Apply(effects));
            if let (Some(command), Some(ApplyResult::Fresh(_))) = (entry_command(&entry), applied) {
                let at = type_config::log_position(&entry.log_id);
                self.host.record(EventKind::Apply {
                    request_id: command.request_id,
                    key: command.op.key(),
                    entry: Some(at),
                });
            }
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        let snapshot = StoredSnapshot { meta: meta.clone(), data };
        let machine = snapshot.decode_state().map_err(io::Error::other)?;
        lock(&self.machine).clone_from(&machine);
        lock(&self.disk).snapshot = Some(snapshot.clone());
        // The state and the snapshot become durable in one commit.
        self.queue.push(Change::ReplaceState(Box::new(machine)));
        self.queue.push(Change::Snapshot(snapshot));
        self.queue.flushed().await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(lock(&self.disk).snapshot.clone().map(type_config::to_raft_snapshot))
    }
}
