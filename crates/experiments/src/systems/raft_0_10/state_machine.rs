//! The replicated store as openraft's state machine: read from memory, made durable through a [`WriteQueue`].

use super::types::{
    self, Change, Disk, Effects, LogId, Machine, Members, Snapshot, SnapshotMeta, StoredSnapshot, Types, command,
};
use crate::systems::rules::Rules;
use futures_core::Stream;
use openraft_0_10::storage::{EntryResponder, RaftStateMachine};
use openraft_0_10::{OptionalSend, RaftSnapshotBuilder};
use schism::host::{Host, lock};
use schism::kv::Applied;
use schism::systems::storage::write_queue::WriteQueue;
use schism::trace::What;
use schism_openraft::ObservedMachine;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

/// A running Raft node.
pub(crate) type Raft = openraft_0_10::Raft<Types, ObservedMachine<Types, StateMachine, Vec<u8>>>;

/// openraft's state machine over a [`Machine`]. Its snapshots go to a [`Disk`].
#[derive(Clone)]
pub(crate) struct StateMachine {
    machine: Arc<Mutex<Machine>>,
    disk: Arc<Mutex<Disk>>,
    queue: WriteQueue<Change>,
    host: Host,
    rules: Rules<Types>,
}

impl StateMachine {
    /// A state machine over `machine`, on `host`.
    pub(crate) fn new(
        machine: Arc<Mutex<Machine>>,
        disk: Arc<Mutex<Disk>>,
        queue: WriteQueue<Change>,
        host: Host,
        rules: Rules<Types>,
    ) -> StateMachine {
        StateMachine { machine, disk, queue, host, rules }
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = (self.rules.snapshot)(&lock(&self.machine)).map_err(io::Error::other)?;
        lock(&self.disk).snapshot = Some(snapshot.clone());
        self.queue.change(Change::Snapshot(snapshot.clone()));
        // openraft then purges the log that it covers.
        self.queue.flushed().await?;
        Ok(types::snapshot(snapshot))
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Members)> {
        let machine = lock(&self.machine);
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        // openraft has saved that these entries are committed. Once that is durable, the next process of this node
        // applies them again before it serves, so that what a reader saw is not taken back.
        self.queue.flushed().await?;
        while let Some(next) = poll_fn(|context| Pin::new(&mut entries).poll_next(context)).await {
            let (entry, responder) = next?;
            let mut effects = Effects::default();
            let applied = {
                let mut machine = lock(&self.machine);
                command(&entry).iter().for_each(|command| (self.rules.prepare)(&mut machine, command));
                machine.apply(entry.clone(), &mut effects)
            };
            // Not awaited: if this is lost, the entry is applied again from the log.
            self.queue.change(Change::Apply(effects));
            if let (Some(command), Some(Applied::Fresh(_))) = (command(&entry), applied) {
                let at = types::position(&entry.log_id);
                self.host.record(What::Apply { tag: command.tag, key: command.op.key(), entry: Some(at) });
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
        let machine = snapshot.machine().map_err(io::Error::other)?;
        lock(&self.machine).clone_from(&machine);
        lock(&self.disk).snapshot = Some(snapshot.clone());
        // Both become durable in one commit.
        self.queue.change(Change::Machine(Box::new(machine)));
        self.queue.change(Change::Snapshot(snapshot));
        self.queue.flushed().await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(lock(&self.disk).snapshot.clone().map(types::snapshot))
    }
}
