//! Wrappers that record openraft's storage calls as trace events, which the Raft invariant checks read.
//!
//! The wrappers sit outside the store, so they see every call even if the store is buggy. openraft's metrics channel is
//! unsuitable because it coalesces updates and would miss short leaderships. The wrappers work with any openraft
//! application whose node IDs are host IDs (1 for `n1`) and whose snapshots are in-memory bytes.

use super::type_config::{host_id, log_position};
use crate::host::Host;
use crate::kv::{Key, RequestId};
use crate::rng;
use crate::systems::storage_observer::{self, MembershipId, StorageObserver};
use crate::trace::postcard_encoding::hash;
use crate::trace::{EventKind, LogPosition};
use openraft::entry::RaftPayload;
use openraft::storage::{LogFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::{
    LogId, OptionalSend, RaftLogId, RaftLogReader, RaftSnapshotBuilder, RaftTypeConfig, Snapshot, SnapshotMeta,
    StorageError, StoredMembership, Vote,
};
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;

/// Application-specific information about log entries. The implementation for `()` provides none.
pub trait EntryInspector<C: RaftTypeConfig>: Clone + Send + Sync + 'static {
    /// Called when an entry is appended to this node's log.
    fn on_append(&self, _entry: &C::Entry) {}

    /// Returns the request ID and key of the client command in `entry`, if any.
    fn command(&self, _entry: &C::Entry) -> Option<(RequestId, Key)> {
        None
    }

    /// Returns `true` if snapshots at the same log position are byte-identical on every node.
    fn has_deterministic_snapshots(&self) -> bool {
        false
    }

    /// Returns `true` if the response shows that applying the entry changed the store.
    fn took_effect(&self, _response: &C::R) -> bool {
        false
    }
}

impl<C: RaftTypeConfig> EntryInspector<C> for () {}

/// Returns the client command in `entry`, or `None` for blank entries and membership changes.
fn client_command<C: RaftTypeConfig>(inspector: &impl EntryInspector<C>, entry: &C::Entry) -> Option<(RequestId, Key)> {
    let is_internal = entry.is_blank() || entry.get_membership().is_some();
    inspector.command(entry).filter(|_| !is_internal)
}

fn entry_position<E: RaftLogId<u64>>(entry: &E) -> LogPosition {
    log_position(entry.get_log_id())
}

fn observed_vote(vote: &Vote<u64>) -> storage_observer::ObservedVote {
    storage_observer::ObservedVote {
        term: vote.leader_id.term,
        candidate: host_id(vote.leader_id.node_id),
        committed: vote.committed,
    }
}

fn observed_members<N: openraft::Node>(stored: &StoredMembership<u64, N>) -> Option<MembershipId> {
    stored.log_id().as_ref().map(|log_id| (log_position(log_id), hash(stored.membership())))
}

/// A log storage whose calls are recorded.
pub struct ObservedLog<L, W = ()> {
    inner: L,
    observer: StorageObserver,
    inspector: W,
}

impl<L, W> ObservedLog<L, W> {
    /// Wraps `inner` and records its calls as events of `host`.
    pub fn new(inner: L, host: Host, inspector: W) -> Self {
        ObservedLog { inner, observer: StorageObserver::new(host).with_new_incarnation(), inspector }
    }
}

impl<C: RaftTypeConfig<NodeId = u64>, L: RaftLogReader<C>, W: EntryInspector<C>> RaftLogReader<C>
    for ObservedLog<L, W>
{
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<C::Entry>, StorageError<u64>> {
        self.observer.observe_read(entry_position, self.inner.try_get_log_entries(range)).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<C::Entry>, StorageError<u64>> {
        self.observer.observe_read(entry_position, self.inner.limited_get_log_entries(start, end)).await
    }
}

impl<C: RaftTypeConfig<NodeId = u64>, L: RaftLogStorage<C>, W: EntryInspector<C>> RaftLogStorage<C>
    for ObservedLog<L, W>
{
    type LogReader = ObservedLog<L::LogReader, W>;

    async fn get_log_state(&mut self) -> Result<LogState<C>, StorageError<u64>> {
        let state = self.inner.get_log_state().await?;
        self.observer.on_log_loaded(state.last_log_id.as_ref().map(log_position));
        Ok(state)
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        let inner = self.inner.get_log_reader().await;
        ObservedLog { inner, observer: self.observer.clone(), inspector: self.inspector.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), StorageError<u64>> {
        self.inner.save_vote(vote).await?;
        self.observer.on_vote_saved(observed_vote(vote));
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, StorageError<u64>> {
        let vote = self.inner.read_vote().await?;
        self.observer.on_vote_read(vote.as_ref().map(observed_vote));
        vote.iter().for_each(|vote| self.observer.on_vote_restored(observed_vote(vote)));
        Ok(vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId<u64>>) -> Result<(), StorageError<u64>> {
        self.inner.save_committed(committed).await?;
        committed.iter().for_each(|log_id| self.observer.on_committed(log_position(log_id)));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<u64>>, StorageError<u64>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> Result<(), StorageError<u64>>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<C::Entry> = entries.into_iter().collect();
        // The inspector is told about each command before the append, because an entry may become durable even if the
        // append fails. In contrast, the trace records an entry only if the append succeeds.
        entries.iter().for_each(|entry| self.inspector.on_append(entry));
        let appended: Vec<_> = entries
            .iter()
            .map(|entry| {
                let command = client_command(&self.inspector, entry).map(|(request_id, _)| request_id);
                (entry_position(entry), hash(entry), command, entry.get_membership().cloned())
            })
            .collect();
        appended.first().into_iter().for_each(|(first, ..)| self.observer.invalidate_from(first.index));
        self.inner.append(entries, callback).await?;
        for (at, payload, command, members) in appended {
            self.observer.on_entry_accepted(at, payload);
            self.observer.on_entry_durable(at, payload, command);
            if let Some(members) = members {
                self.observer.on_membership_appended(at, members.get_joint_config(), members.learner_ids());
            }
        }
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId<u64>) -> Result<(), StorageError<u64>> {
        self.observer.on_truncated(log_id.index);
        self.observer.invalidate_from(log_id.index);
        self.inner.truncate(log_id).await
    }

    async fn purge(&mut self, log_id: LogId<u64>) -> Result<(), StorageError<u64>> {
        self.observer.on_purged(log_position(&log_id));
        self.inner.purge(log_id).await
    }
}

/// A state machine (or its snapshot builder) whose calls are recorded.
pub struct ObservedStateMachine<M, W = ()> {
    inner: M,
    host: Host,
    observer: StorageObserver,
    inspector: W,
}

impl<M, W> ObservedStateMachine<M, W> {
    /// Wraps `inner` and records its calls as events of `host`.
    pub fn new(inner: M, host: Host, inspector: W) -> Self {
        ObservedStateMachine { inner, observer: StorageObserver::new(host.clone()), host, inspector }
    }
}

impl<C, M, W> RaftSnapshotBuilder<C> for ObservedStateMachine<M, W>
where
    C: RaftTypeConfig<NodeId = u64, SnapshotData = Cursor<Vec<u8>>>,
    M: RaftSnapshotBuilder<C>,
    W: EntryInspector<C>,
{
    async fn build_snapshot(&mut self) -> Result<Snapshot<C>, StorageError<u64>> {
        let snapshot = self.inner.build_snapshot().await?;
        let upto = snapshot.meta.last_log_id.as_ref().map(log_position);
        self.observer.on_snapshot_read(upto, observed_members(&snapshot.meta.last_membership));
        let payload =
            self.inspector.has_deterministic_snapshots().then(|| rng::hash_bytes(0, snapshot.snapshot.get_ref()));
        self.observer.on_snapshot_built(upto, payload);
        Ok(snapshot)
    }
}

impl<C, M, W> RaftStateMachine<C> for ObservedStateMachine<M, W>
where
    C: RaftTypeConfig<NodeId = u64, SnapshotData = Cursor<Vec<u8>>>,
    M: RaftStateMachine<C>,
    W: EntryInspector<C>,
{
    type SnapshotBuilder = ObservedStateMachine<M::SnapshotBuilder, W>;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, C::Node>), StorageError<u64>> {
        let state = self.inner.applied_state().await?;
        let upto = state.0.as_ref().map(log_position);
        self.observer.on_membership_read(upto, observed_members(&state.1));
        self.observer.on_state_restored(upto);
        Ok(state)
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<C::R>, StorageError<u64>>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<C::Entry> = entries.into_iter().collect();
        let applied: Vec<_> = entries
            .iter()
            .map(|entry| (entry_position(entry), hash(entry), client_command(&self.inspector, entry)))
            .collect();
        let members: Vec<_> =
            entries.iter().filter_map(|entry| Some((entry_position(entry), hash(entry.get_membership()?)))).collect();
        let responses = self.inner.apply(entries).await?;
        members.into_iter().for_each(|members| self.observer.on_membership_applied(members));
        for ((at, payload, command), response) in applied.into_iter().zip(&responses) {
            self.observer.on_entry_applied(at, payload, command.map(|(request_id, _)| request_id));
            if let Some((request_id, key)) = command.filter(|_| self.inspector.took_effect(response)) {
                self.host.record(EventKind::Apply { request_id, key, entry: Some(at) });
            }
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let inner = self.inner.get_snapshot_builder().await;
        ObservedStateMachine::new(inner, self.host.clone(), self.inspector.clone())
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError<u64>> {
        self.inner.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, C::Node>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError<u64>> {
        let payload = rng::hash_bytes(0, snapshot.get_ref());
        self.inner.install_snapshot(meta, snapshot).await?;
        observed_members(&meta.last_membership)
            .into_iter()
            .for_each(|members| self.observer.on_membership_applied(members));
        self.observer.on_snapshot_installed(meta.last_log_id.as_ref().map(log_position), payload);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<C>>, StorageError<u64>> {
        let snapshot = self.inner.get_current_snapshot().await?;
        if let Some(Snapshot { meta, .. }) = &snapshot {
            self.observer
                .on_snapshot_read(meta.last_log_id.as_ref().map(log_position), observed_members(&meta.last_membership));
        }
        Ok(snapshot)
    }
}
