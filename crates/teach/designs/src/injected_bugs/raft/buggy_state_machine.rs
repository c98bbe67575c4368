//! Injected bugs in the state machine and its snapshots.

use crate::injected_bugs::Bug;
use crate::injected_bugs::raft::stale_caches::ValueCache;
use futures_util::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use schism_kv::kv::{ApplyResult, KvStore};
use schism_kv::raft::node::RaftClusterConfig;
use schism_kv::raft::state_machine::KvStateMachine;
use schism_kv::raft::state_types::{RaftAppliedState, RaftApplyEffects, RaftStateChange, StoredSnapshot};
use schism_kv::raft::type_config::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use schism_sim::host::{Host, lock};
use schism_trace::time::LocalTime;
use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The idle time after which a replica expires a session, for [`Bug::SessionsExpireByClock`].
const SESSION_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A state machine with an injected bug.
#[derive(Clone)]
pub(crate) struct BuggyStateMachine {
    inner: KvStateMachine,
    host: Host,
    /// The time at which each session was last used, by this node's clock.
    last_used: Arc<Mutex<BTreeMap<u64, LocalTime>>>,
    value_cache: ValueCache,
    max_sessions: NonZeroUsize,
    bug: Bug,
}

impl BuggyStateMachine {
    /// Wraps `inner` and injects `bug`.
    pub(crate) fn new(
        inner: KvStateMachine,
        host: Host,
        cluster_config: &RaftClusterConfig,
        bug: Bug,
    ) -> BuggyStateMachine {
        BuggyStateMachine {
            inner,
            host,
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
            let mut sessions = store.sessions().clone();
            sessions.remove(&session);
            *store = KvStore::from_parts(store.values().clone(), sessions);
        }
    }

    /// Applies an entry with the injected bug.
    fn apply_entry(
        &self,
        machine: &mut RaftAppliedState,
        entry: Entry,
        effects: &mut RaftApplyEffects,
    ) -> Option<ApplyResult> {
        if let EntryPayload::Normal(command) = &entry.payload {
            self.expire_session(&mut machine.store, command.request_id.session);
        }

        let applied = machine.apply(entry, self.max_sessions, effects);
        self.value_cache.update(&effects.values);
        applied
    }

    /// Builds a snapshot. With [`Bug::SnapshotWithoutSessions`], it has only the values.
    fn snapshot(&self) -> Result<StoredSnapshot, postcard::Error> {
        let mut machine = lock(&self.inner.shared_state()).clone();
        if self.bug == Bug::SnapshotWithoutSessions {
            machine.store = KvStore::from_parts(machine.store.values().clone(), BTreeMap::new());
        }
        machine.snapshot()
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
        self.inner
            .apply_with(entries, |machine, entry, effects| {
                self.apply_entry(machine, entry, effects)
            })
            .await
    }

    async fn get_snapshot_builder(&mut self) -> BuggyStateMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        match self.install(meta, data).await {
            // Bug: the snapshot counts as installed although it is not on the disk.
            Err(error) if self.bug == Bug::FailedInstallTaken => {
                tracing::warn!("cannot install snapshot: {error}");
                Ok(())
            }
            result => result,
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.inner.get_current_snapshot().await
    }
}
