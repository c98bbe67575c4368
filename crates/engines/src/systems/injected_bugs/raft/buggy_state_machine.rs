//! Injected bugs in the state machine and its snapshots.

use crate::systems::injected_bugs::Bug;
use crate::systems::injected_bugs::lost_sessions::{forget_all_sessions, forget_session};
use crate::systems::injected_bugs::raft::stale_caches::ValueCache;
use futures_util::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, Membership, OptionalSend, RaftSnapshotBuilder};
use schism_core::host::{Host, lock};
use schism_core::kv::{Command, Key, Op, Response, Value};
use schism_core::trace::time::LocalTime;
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
use std::time::Duration;

/// The idle time after which a replica expires a session, for [`Bug::SessionsExpireByClock`].
const SESSION_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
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
    last_used: Arc<Mutex<BTreeMap<u64, LocalTime>>>,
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
    match bug {
        Bug::OldSnapshotRestored => {
            if let Some(Ok(restored)) = disk.snapshot.as_ref().map(StoredSnapshot::decode_state) {
                machine.store = restored.store;
            }
        }
        Bug::AppliedFromCommit => machine.applied = machine.applied.max(disk.committed),
        Bug::MembershipNotSaved if machine.applied.is_some() => machine.membership = initial_membership(cluster_config),
        Bug::SessionsLostAtRestart => forget_all_sessions(&mut machine.store),
        _ => {}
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

    // Unless the swap has overwritten the stale value, put the current one back.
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
        disk: Arc<Mutex<RaftPersistentState>>,
        queue: WriteQueue<RaftStateChange>,
        cluster_config: &RaftClusterConfig,
        bug: Bug,
    ) -> BuggyStateMachine {
        BuggyStateMachine {
            inner,
            host,
            disk,
            queue,
            initial_membership: initial_membership(cluster_config),
            last_used: Arc::default(),
            value_cache: ValueCache::default(),
            max_sessions: cluster_config.state_machine.max_sessions,
            bug,
        }
    }

    /// Returns a handle to the value cache.
    pub(crate) fn value_cache(&self) -> ValueCache {
        self.value_cache.clone()
    }

    /// Drops `session` before its next command is applied, if the injected bug does that.
    fn expire_session(&self, store: &mut KvStore, session: u64) {
        let is_expired = match self.bug {
            Bug::RetryAppliedAgain => true,
            Bug::SessionsExpireByClock => {
                let now = self.host.local_time();
                let last_used = lock(&self.last_used).insert(session, now);
                last_used.is_some_and(|last_used| now > last_used + SESSION_IDLE_TIMEOUT)
            }
            _ => false,
        };
        if is_expired {
            forget_session(store, session);
        }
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
        if let EntryPayload::Normal(command) = &entry.payload {
            self.expire_session(&mut machine.store, command.request_id.session);
        }

        let applied = match before {
            Some(before) => apply_with_stale_compare(machine, entry, self.max_sessions, before, effects),
            None => machine.apply(entry, self.max_sessions, effects),
        };
        self.value_cache.update(&effects.values);

        // Bug: the session with the lowest ID is evicted, although its client may still retry.
        let sessions = machine.store.sessions();
        if self.bug == Bug::SessionsCapped
            && sessions.len() > MAX_SESSIONS
            && let Some(&oldest) = sessions.keys().next()
        {
            forget_session(&mut machine.store, oldest);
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
        match self.bug {
            Bug::SnapshotWithoutSessions => forget_all_sessions(&mut machine.store),
            Bug::MembershipNotSaved if machine.applied.is_some() => {
                machine.membership = self.initial_membership.clone()
            }
            Bug::SnapshotOfNewestMembers => machine.membership = self.newest_membership().unwrap_or(machine.membership),
            _ => {}
        }
        machine.snapshot()
    }

    /// Returns the last membership in the log, even if it is uncommitted.
    fn newest_membership(&self) -> Option<StoredMembership> {
        let disk = lock(&self.disk);
        disk.log.values().rev().find_map(|entry| match &entry.payload {
            EntryPayload::Membership(members) => Some(StoredMembership::new(Some(entry.log_id), members.clone())),
            _ => None,
        })
    }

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

        let changes = [
            RaftStateChange::Truncate(0),
            RaftStateChange::Purge(start),
            RaftStateChange::Committed(None),
            RaftStateChange::Vote(no_vote),
            RaftStateChange::ReplaceState(Box::new(blank)),
            RaftStateChange::Snapshot(empty_snapshot),
        ];
        self.inner.persist_with_snapshot(changes).await?;

        self.queue_vote_and_log();
        Ok(())
    }

    /// Queues the vote and the log, as they are in memory, for the next disk commit.
    fn queue_vote_and_log(&self) {
        let disk = lock(&self.disk);
        if let Some(vote) = disk.vote {
            self.queue.push(RaftStateChange::Vote(vote));
        }
        if let Some(purged) = disk.purged {
            self.queue.push(RaftStateChange::Purge(purged));
        }
        self.queue.push(RaftStateChange::Committed(disk.committed));
        self.queue
            .push(RaftStateChange::Append(disk.log.values().cloned().collect()));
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

    async fn install_without_sync(&self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        let mut install = std::pin::pin!(self.install(meta, data));

        // Bug: the write is not awaited. A single poll replaces the in-memory state but does not wait for the disk.
        let poll_once = |context: &mut Context<'_>| match install.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(done),
            Poll::Pending => Poll::Ready(Ok(())),
        };
        std::future::poll_fn(poll_once).await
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

            // Bug: the label includes the entries that were applied during this write.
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
        match self.bug {
            Bug::InstallClearsFirst => {
                self.clear().await?;
                self.install(meta, data).await
            }
            Bug::FailedInstallTaken => {
                if let Err(error) = self.install(meta, data).await {
                    tracing::warn!("cannot install snapshot: {error}");
                }
                Ok(())
            }
            Bug::OldWritesOverSnapshot => {
                let older = self.inner.take_effects();
                self.install(meta, data).await?;

                // Bug: these changes are written with the next entries and overwrite the snapshot's newer values.
                self.inner.buffer_effects(RaftApplyEffects {
                    last_applied: None,
                    ..older
                });
                Ok(())
            }
            Bug::InstallNotSynced => self.install_without_sync(meta, data).await,
            _ => self.install(meta, data).await,
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.inner.get_current_snapshot().await
    }
}
