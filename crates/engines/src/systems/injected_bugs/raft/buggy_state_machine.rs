//! Injected bugs in the state machine and its snapshots.

use crate::systems::injected_bugs::Bug;
use crate::systems::injected_bugs::raft::stale_caches::ValueCache;
use futures_util::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, Membership, OptionalSend, RaftSnapshotBuilder};
use schism_core::host::{Host, lock};
use schism_core::kv::{Command, Key, Op, Response, Value};
use schism_kv::kv::{ApplyResult, KvStore};
use schism_kv::raft::node::RaftClusterConfig;
use schism_kv::raft::state_machine::KvStateMachine;
use schism_kv::raft::state_types::{
    RaftAppliedState, RaftApplyEffects, RaftPersistentState, RaftStateChange, StoredSnapshot,
};
use schism_kv::raft::type_config::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, Vote};
use schism_kv::storage::write_queue::WriteQueue;
use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

/// The idle time after which a replica expires a session, for [`Bug::SessionsExpireByClock`].
const SESSION_IDLE_TIMEOUT_NS: u64 = 1_000_000_000;
/// The maximum number of sessions, for [`Bug::SessionsCapped`].
const MAX_SESSIONS: usize = 8;

/// A state machine with an injected bug.
#[derive(Clone)]
pub(crate) struct BuggyStateMachine {
    inner: KvStateMachine,
    host: Host,
    disk: Arc<Mutex<RaftPersistentState>>,
    queue: WriteQueue<RaftStateChange>,
    initial_membership: StoredMembership,
    /// The time at which each session was last used, by this node's clock.
    last_used_ns: Arc<Mutex<BTreeMap<u64, u64>>>,
    value_cache: ValueCache,
    max_sessions: NonZeroUsize,
    bug: Bug,
}

fn initial_membership(cluster_config: &RaftClusterConfig) -> StoredMembership {
    let voters = cluster_config.members.keys().copied().collect();
    StoredMembership::new(None, Membership::new_with_defaults(vec![voters], []))
}

/// Applies recovery bugs to the state loaded from disk.
///
/// * [`Bug::OldSnapshotRestored`] restores the data of the last snapshot.
/// * [`Bug::AppliedFromCommit`] marks unapplied entries as applied.
/// * [`Bug::MembershipNotSaved`] restores the initial membership.
/// * [`Bug::SessionsLostAtRestart`] drops the sessions.
pub(crate) fn recover(
    mut machine: RaftAppliedState,
    disk: &RaftPersistentState,
    cluster_config: &RaftClusterConfig,
    bug: Bug,
) -> RaftAppliedState {
    if bug == Bug::OldSnapshotRestored
        && let Some(Ok(restored)) = disk.snapshot.as_ref().map(StoredSnapshot::decode_state)
    {
        machine.store = restored.store;
    }
    if bug == Bug::AppliedFromCommit {
        machine.applied = machine.applied.max(disk.committed);
    }
    if bug == Bug::MembershipNotSaved && machine.applied.is_some() {
        machine.membership = initial_membership(cluster_config);
    }
    if bug == Bug::SessionsLostAtRestart {
        machine.store = KvStore::from_parts(machine.store.values().clone(), BTreeMap::new());
    }
    machine
}

/// Applies an entry, evaluating a compare-and-set against the values in `before`, for [`Bug::BatchComparesBefore`].
fn apply_with_stale_compare(
    machine: &mut RaftAppliedState,
    entry: Entry,
    max_sessions: NonZeroUsize,
    before: &BTreeMap<Key, Value>,
    effects: &mut RaftApplyEffects,
) -> Option<ApplyResult> {
    let EntryPayload::Normal(Command {
        op: Op::Cas { key, .. },
        ..
    }) = entry.payload
    else {
        return machine.apply(entry, max_sessions, effects);
    };
    let current = machine.store.get(key);
    set_value(&mut machine.store, key, before.get(&key).copied());
    let applied = machine.apply(entry, max_sessions, effects);
    if applied != Some(ApplyResult::Fresh(Response::Swapped)) {
        set_value(&mut machine.store, key, current);
        effects.values.push((key, current));
    }
    applied
}

fn set_value(store: &mut KvStore, key: Key, value: Option<Value>) {
    let mut values = store.values().clone();
    match value {
        Some(value) => values.insert(key, value),
        None => values.remove(&key),
    };
    *store = KvStore::from_parts(values, store.sessions().clone());
}

impl BuggyStateMachine {
    /// Wraps `inner`, which uses `disk` and `queue`, and injects `bug`.
    pub(crate) fn new(
        inner: KvStateMachine,
        host: Host,
        (disk, queue): (Arc<Mutex<RaftPersistentState>>, WriteQueue<RaftStateChange>),
        cluster_config: &RaftClusterConfig,
        bug: Bug,
    ) -> BuggyStateMachine {
        let (last_used_ns, value_cache) = (Arc::default(), ValueCache::default());
        BuggyStateMachine {
            inner,
            host,
            disk,
            queue,
            initial_membership: initial_membership(cluster_config),
            last_used_ns,
            value_cache,
            max_sessions: cluster_config.state_machine.max_sessions,
            bug,
        }
    }

    /// Returns a handle to the value cache.
    pub(crate) fn value_cache(&self) -> ValueCache {
        self.value_cache.clone()
    }

    /// Returns `true` if the injected bug drops `session` before its next command is applied.
    fn should_drop_session(&self, session: u64) -> bool {
        if self.bug != Bug::SessionsExpireByClock {
            return self.bug == Bug::RetryAppliedAgain;
        }
        let now_ns = self.host.local_ns();
        let used_ns = lock(&self.last_used_ns).insert(session, now_ns);
        used_ns.is_some_and(|used_ns| now_ns.saturating_sub(used_ns) > SESSION_IDLE_TIMEOUT_NS)
    }

    /// Applies an entry with the injected bug. `before` holds the values from before the batch, if the bug uses them.
    fn apply_entry(
        &self,
        machine: &mut RaftAppliedState,
        entry: Entry,
        before: Option<&BTreeMap<Key, Value>>,
        effects: &mut RaftApplyEffects,
    ) -> Option<ApplyResult> {
        if self.bug == Bug::AppliedIndexFirst {
            // Bug: the applied index is committed to disk before the changes that it covers.
            let last_applied = Some(entry.log_id);
            self.queue.push(RaftStateChange::Apply(RaftApplyEffects {
                last_applied,
                ..RaftApplyEffects::default()
            }));
        }
        if let EntryPayload::Normal(command) = &entry.payload
            && self.should_drop_session(command.request_id.session)
        {
            let mut sessions = machine.store.sessions().clone();
            sessions.remove(&command.request_id.session);
            machine.store = KvStore::from_parts(machine.store.values().clone(), sessions);
        }
        let applied = match before {
            Some(before) => apply_with_stale_compare(machine, entry, self.max_sessions, before, effects),
            None => machine.apply(entry, self.max_sessions, effects),
        };
        self.value_cache.update(&effects.values);
        let oldest = |sessions: &BTreeMap<u64, _>| sessions.keys().next().copied();
        if self.bug == Bug::SessionsCapped && machine.store.sessions().len() > MAX_SESSIONS {
            let mut sessions = machine.store.sessions().clone();
            oldest(&sessions).map(|session| sessions.remove(&session));
            machine.store = KvStore::from_parts(machine.store.values().clone(), sessions);
        }
        match applied {
            // Bug: a duplicate is reported as successful regardless of its stored result.
            Some(ApplyResult::Repeated(Response::Mismatch { .. })) if self.bug == Bug::FailedRetrySucceeds => {
                Some(ApplyResult::Repeated(Response::Swapped))
            }
            applied => applied,
        }
    }

    /// Builds a snapshot, injecting the bugs that omit or alter part of the state.
    fn snapshot(&self) -> Result<StoredSnapshot, postcard::Error> {
        let mut machine = lock(&self.inner.shared_state()).clone();
        if self.bug == Bug::SnapshotWithoutSessions {
            machine.store = KvStore::from_parts(machine.store.values().clone(), BTreeMap::new());
        }
        if self.bug == Bug::MembershipNotSaved && machine.applied.is_some() {
            machine.membership = self.initial_membership.clone();
        }
        if self.bug == Bug::SnapshotOfNewestMembers {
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

impl BuggyStateMachine {
    /// Erases the disk, for [`Bug::InstallClearsFirst`]. The snapshot is not written until the next disk commit, so a
    /// crash before that commit loses all state.
    async fn clear(&self) -> io::Result<()> {
        let no_vote = Vote::new(0, 0.into());
        let start = LogId::new(no_vote.leader_id, 0);
        let blank = RaftAppliedState {
            applied: Some(start),
            membership: self.initial_membership.clone(),
            ..RaftAppliedState::default()
        };
        let empty_snapshot = blank.snapshot().map_err(io::Error::other)?;
        let log = [
            RaftStateChange::Truncate(0),
            RaftStateChange::Purge(start),
            RaftStateChange::Committed(None),
            RaftStateChange::Vote(no_vote),
        ];
        let state = [
            RaftStateChange::ReplaceState(Box::new(blank)),
            RaftStateChange::Snapshot(empty_snapshot),
        ];
        self.inner.persist_with_snapshot(log.into_iter().chain(state)).await?;
        // Queue the vote and log again for the next commit.
        let disk = lock(&self.disk);
        disk.vote
            .into_iter()
            .for_each(|vote| self.queue.push(RaftStateChange::Vote(vote)));
        disk.purged
            .into_iter()
            .for_each(|purged| self.queue.push(RaftStateChange::Purge(purged)));
        self.queue.push(RaftStateChange::Committed(disk.committed));
        self.queue
            .push(RaftStateChange::Append(disk.log.values().cloned().collect()));
        Ok(())
    }

    /// Replaces the state with a snapshot. With [`Bug::SnapshotMerged`], keys missing from the snapshot keep their old
    /// values.
    async fn install(&self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        let snapshot = StoredSnapshot {
            meta: meta.clone(),
            data,
        };
        let mut machine = snapshot.decode_state().map_err(io::Error::other)?;
        if self.bug == Bug::SnapshotMerged {
            let mut values = lock(&self.inner.shared_state()).store.values().clone();
            values.extend(machine.store.values());
            machine.store = KvStore::from_parts(values, machine.store.sessions().clone());
        }
        self.inner.replace_state(machine, snapshot).await
    }
}

impl RaftSnapshotBuilder<TypeConfig> for BuggyStateMachine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let mut snapshot = self.snapshot().map_err(io::Error::other)?;
        if self.bug == Bug::SnapshotBehindItsLabel {
            self.inner
                .persist_with_snapshot([RaftStateChange::Snapshot(snapshot.clone())])
                .await?;
            let machine = self.inner.shared_state();
            let machine = lock(&machine);
            snapshot.meta.last_log_id = machine.applied;
            snapshot.meta.last_membership = machine.membership.clone();
        }
        if self.bug == Bug::OlderSnapshotKept {
            // Bug: after this write, the snapshot becomes current even if a newer one was installed meanwhile.
            self.inner.persist_with_snapshot([]).await?;
        }
        self.inner.save_snapshot(snapshot.clone()).await?;
        Ok(snapshot.into())
    }
}

impl RaftStateMachine<TypeConfig> for BuggyStateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = BuggyStateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.inner.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let before =
            (self.bug == Bug::BatchComparesBefore).then(|| lock(&self.inner.shared_state()).store.values().clone());
        self.inner
            .apply_with(entries, |machine, entry, effects| {
                self.apply_entry(machine, entry, before.as_ref(), effects)
            })
            .await
    }

    async fn get_snapshot_builder(&mut self) -> BuggyStateMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        if self.bug == Bug::InstallClearsFirst {
            self.clear().await?;
        }
        if self.bug == Bug::FailedInstallTaken {
            if let Err(error) = self.install(meta, data).await {
                tracing::warn!("cannot install snapshot: {error}");
            }
            return Ok(());
        }
        if self.bug == Bug::OldWritesOverSnapshot {
            let older = self.inner.take_effects();
            self.install(meta, data).await?;
            // Bug: these changes are written with the next entries and overwrite the snapshot's newer values.
            self.inner.buffer_effects(RaftApplyEffects {
                last_applied: None,
                ..older
            });
            return Ok(());
        }
        let mut install = std::pin::pin!(self.install(meta, data));
        if self.bug != Bug::InstallNotSynced {
            return install.await;
        }
        // Bug: the write is not awaited. A single poll replaces the in-memory state but does not wait for the disk.
        let poll_once = |context: &mut Context<'_>| match install.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(done),
            Poll::Pending => Poll::Ready(Ok(())),
        };
        std::future::poll_fn(poll_once).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.inner.get_current_snapshot().await
    }
}
