//! Bug of the state machine and its snapshots.

use crate::systems::planted::Bug;
use crate::systems::planted::raft::caches::Values;
use openraft::storage::RaftStateMachine;
use openraft::{
    EmptyNode, EntryPayload, LogId, Membership, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageIOError, StoredMembership, Vote,
};
use schism::host::{Host, lock};
use schism::kv::{Applied, Command, Key, Op, Response, Store, Value};
use schism::systems::raft::durable::{Change, Disk, Effects, Machine, StoredSnapshot};
use schism::systems::raft::node::Setup;
use schism::systems::raft::state_machine::StateMachine;
use schism::systems::raft::types::{Entry, NodeId, StorageError, Types};
use schism::systems::storage::write_queue::WriteQueue;
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

/// How long a session may be idle before a replica forgets it, with [`Bug::SessionsExpireByClock`].
const IDLE_NS: u64 = 1_000_000_000;
/// How many sessions a replica keeps, with [`Bug::SessionsCapped`].
const SESSIONS_KEPT: usize = 8;

/// A state machine with bugs.
#[derive(Clone)]
pub(crate) struct BuggedMachine {
    inner: StateMachine,
    host: Host,
    disk: Arc<Mutex<Disk>>,
    queue: WriteQueue<Change>,
    /// The membership with which the cluster was founded.
    first: StoredMembership<NodeId, EmptyNode>,
    /// When each session was last used, by this node's clock.
    used_ns: Arc<Mutex<BTreeMap<u64, u64>>>,
    values: Values,
    bugs: Bug,
}

/// The membership with which a cluster is founded.
fn first(setup: &Setup) -> StoredMembership<NodeId, EmptyNode> {
    let voters = setup.members.keys().copied().collect();
    StoredMembership::new(None, Membership::new(vec![voters], None))
}

/// The state machine as a starting process reads it from disk. With [`Bug::MembershipNotSaved`] it has the founding
/// membership, with [`Bug::SessionsLostAtRestart`] no sessions, with [`Bug::OldSnapshotRestored`] the content of the last
/// snapshot, and with [`Bug::AppliedFromCommit`] it claims entries that it has not applied.
pub(crate) fn found(mut machine: Machine, disk: &Disk, setup: &Setup, bugs: Bug) -> Machine {
    if bugs == Bug::OldSnapshotRestored
        && let Some(Ok(restored)) = disk.snapshot.as_ref().map(StoredSnapshot::machine)
    {
        machine.store = restored.store;
    }
    if bugs == Bug::AppliedFromCommit {
        machine.applied = machine.applied.max(disk.committed);
    }
    if bugs == Bug::MembershipNotSaved && machine.applied.is_some() {
        machine.membership = first(setup);
    }
    if bugs == Bug::SessionsLostAtRestart {
        machine.store = Store::from_parts(machine.store.values().clone(), BTreeMap::new());
    }
    machine
}

/// Applies an entry, for [`Bug::BatchComparesBefore`]: a compare-and-set finds the value that its key had `before`.
fn apply_comparing(
    machine: &mut Machine,
    entry: Entry,
    before: &BTreeMap<Key, Value>,
    effects: &mut Effects,
) -> Option<Applied> {
    let EntryPayload::Normal(Command { op: Op::Cas { key, .. }, .. }) = entry.payload else {
        return machine.apply(entry, effects);
    };
    let held = machine.store.get(key);
    set(&mut machine.store, key, before.get(&key).copied());
    let applied = machine.apply(entry, effects);
    if applied != Some(Applied::Fresh(Response::Swapped)) {
        set(&mut machine.store, key, held);
        effects.values.push((key, held));
    }
    applied
}

fn set(store: &mut Store, key: Key, value: Option<Value>) {
    let mut values = store.values().clone();
    match value {
        Some(value) => values.insert(key, value),
        None => values.remove(&key),
    };
    *store = Store::from_parts(values, store.sessions().clone());
}

impl BuggedMachine {
    /// The state machine `inner`, whose changes go to this disk and queue, with bugs.
    pub(crate) fn new(
        inner: StateMachine,
        host: Host,
        (disk, queue): (Arc<Mutex<Disk>>, WriteQueue<Change>),
        setup: &Setup,
        bugs: Bug,
    ) -> BuggedMachine {
        let (used_ns, values) = (Arc::default(), Values::default());
        BuggedMachine { inner, host, disk, queue, first: first(setup), used_ns, values, bugs }
    }

    /// The cache of values.
    pub(crate) fn values(&self) -> Values {
        self.values.clone()
    }

    /// Whether the session of a command is forgotten before the command is applied.
    fn forgets(&self, session: u64) -> bool {
        if self.bugs != Bug::SessionsExpireByClock {
            return self.bugs == Bug::RetryAppliedAgain;
        }
        let now_ns = self.host.local_ns();
        let used_ns = lock(&self.used_ns).insert(session, now_ns);
        let is_over = used_ns.is_some_and(|used_ns| now_ns.saturating_sub(used_ns) > IDLE_NS);
        is_over || self.bugs == Bug::RetryAppliedAgain
    }

    /// Applies entries as the sound state machine does, except for the sessions that it forgets.
    fn apply_committed(&self, entries: impl IntoIterator<Item = Entry>) -> Vec<Option<Applied>> {
        let machine = self.inner.machine();
        let mut machine = lock(&machine);
        let mut effects = Effects::default();
        let before = (self.bugs == Bug::BatchComparesBefore).then(|| machine.store.values().clone());
        let apply = |entry: Entry| {
            if let EntryPayload::Normal(command) = &entry.payload
                && self.forgets(command.tag.session)
            {
                let mut sessions = machine.store.sessions().clone();
                sessions.remove(&command.tag.session);
                machine.store = Store::from_parts(machine.store.values().clone(), sessions);
            }
            let applied = match &before {
                Some(before) => apply_comparing(&mut machine, entry, before, &mut effects),
                None => machine.apply(entry, &mut effects),
            };
            let oldest = |sessions: &BTreeMap<u64, _>| sessions.keys().next().copied();
            if self.bugs == Bug::SessionsCapped && machine.store.sessions().len() > SESSIONS_KEPT {
                let mut sessions = machine.store.sessions().clone();
                oldest(&sessions).map(|session| sessions.remove(&session));
                machine.store = Store::from_parts(machine.store.values().clone(), sessions);
            }
            match applied {
                // The bug: the session is asked whether it knows the command, and not what became of it.
                Some(Applied::Repeated(Response::Mismatch { .. })) if self.bugs == Bug::FailedRetrySucceeds => {
                    Some(Applied::Repeated(Response::Swapped))
                }
                applied => applied,
            }
        };
        let results = entries.into_iter().map(apply).collect();
        self.values.follow(&effects.values);
        self.inner.keep_effects(effects);
        results
    }

    /// A snapshot; with some of the bugs it lacks a part of the state.
    fn snapshot(&self) -> Result<StoredSnapshot, postcard::Error> {
        let mut machine = lock(&self.inner.machine()).clone();
        if self.bugs == Bug::SnapshotWithoutSessions {
            machine.store = Store::from_parts(machine.store.values().clone(), BTreeMap::new());
        }
        if self.bugs == Bug::MembershipNotSaved && machine.applied.is_some() {
            machine.membership = self.first.clone();
        }
        if self.bugs == Bug::SnapshotOfNewestMembers {
            let members = |entry: &Entry| match &entry.payload {
                EntryPayload::Membership(members) => Some(StoredMembership::new(Some(entry.log_id), members.clone())),
                _ => None,
            };
            let newest = lock(&self.disk).log.values().rev().find_map(members);
            machine.membership = newest.unwrap_or(machine.membership);
        }
        machine.snapshot()
    }
}

impl BuggedMachine {
    /// Deletes all that is on the disk, for [`Bug::InstallClearsFirst`]: a process that starts before the next commit, which has
    /// the snapshot, remembers nothing.
    async fn clear(&self, meta: &SnapshotMeta<NodeId, EmptyNode>) -> Result<(), StorageError> {
        let start = LogId::default();
        let blank = Machine { applied: Some(start), membership: self.first.clone(), ..Machine::default() };
        let nothing = blank.snapshot().map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        let log = [Change::Truncate(0), Change::Purge(start), Change::Committed(None), Change::Vote(Vote::default())];
        let state = [Change::Machine(Box::new(blank)), Change::Snapshot(nothing)];
        self.inner.write(meta, log.into_iter().chain(state)).await?;
        // What stays of them goes into the next commit.
        let disk = lock(&self.disk);
        disk.vote.into_iter().for_each(|vote| self.queue.change(Change::Vote(vote)));
        disk.purged.into_iter().for_each(|purged| self.queue.change(Change::Purge(purged)));
        self.queue.change(Change::Committed(disk.committed));
        self.queue.change(Change::Append(disk.log.values().cloned().collect()));
        Ok(())
    }

    /// Replaces the state by that of a snapshot; with [`Bug::SnapshotMerged`], only the values that it has.
    async fn install(
        &self,
        meta: &SnapshotMeta<NodeId, EmptyNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let snapshot = StoredSnapshot { meta: meta.clone(), data: snapshot.into_inner() };
        let machine = snapshot.machine();
        let mut machine = machine.map_err(|error| StorageIOError::read_snapshot(Some(meta.signature()), &error))?;
        if self.bugs == Bug::SnapshotMerged {
            let mut values = lock(&self.inner.machine()).store.values().clone();
            values.extend(machine.store.values());
            machine.store = Store::from_parts(values, machine.store.sessions().clone());
        }
        self.inner.replace(machine, snapshot).await
    }
}

impl RaftSnapshotBuilder<Types> for BuggedMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        let snapshot = self.snapshot();
        let mut snapshot = snapshot.map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        if self.bugs == Bug::SnapshotBehindItsLabel {
            let meta = snapshot.meta.clone();
            self.inner.write(&meta, [Change::Snapshot(snapshot.clone())]).await?;
            let machine = self.inner.machine();
            let machine = lock(&machine);
            snapshot.meta.last_log_id = machine.applied;
            snapshot.meta.last_membership = machine.membership.clone();
        }
        if self.bugs == Bug::OlderSnapshotKept {
            // The bug: it is written, and then becomes the latest, whatever has been installed meanwhile.
            self.inner.write(&snapshot.meta, []).await?;
        }
        self.inner.keep_snapshot(snapshot.clone()).await?;
        Ok(snapshot.into())
    }
}

impl RaftStateMachine<Types> for BuggedMachine {
    type SnapshotBuilder = BuggedMachine;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<NodeId>>, StoredMembership<NodeId, EmptyNode>), StorageError> {
        self.inner.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Option<Applied>>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        if self.bugs == Bug::AppliedIndexFirst {
            // The bug: the next commit has this, and a later one has what the entries changed.
            let upto = entries.last().map(|entry| entry.log_id);
            self.queue.change(Change::Apply(Effects { upto, ..Effects::default() }));
        }
        Ok(self.apply_committed(entries))
    }

    async fn get_snapshot_builder(&mut self) -> BuggedMachine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        self.inner.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, EmptyNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        if self.bugs == Bug::InstallClearsFirst {
            self.clear(meta).await?;
        }
        if self.bugs == Bug::FailedInstallTaken {
            if let Err(error) = self.install(meta, snapshot).await {
                tracing::warn!("a snapshot was not installed: {error}");
            }
            return Ok(());
        }
        if self.bugs == Bug::OldWritesOverSnapshot {
            let older = self.inner.take_effects();
            self.install(meta, snapshot).await?;
            // The bug: these go to the disk with the next entries, and what the snapshot has of the same keys is newer.
            self.inner.keep_effects(Effects { upto: None, ..older });
            return Ok(());
        }
        let mut install = std::pin::pin!(self.install(meta, snapshot));
        if self.bugs != Bug::InstallNotSynced {
            return install.await;
        }
        // The bug: nobody waits for the disk. Until it does, the install takes no time: the state in memory is replaced.
        let begun = |context: &mut Context<'_>| match install.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(done),
            Poll::Pending => Poll::Ready(Ok(())),
        };
        std::future::poll_fn(begun).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        self.inner.get_current_snapshot().await
    }
}
