//! A log storage wrapper that records calls in the trace.

use crate::flush_callback::flush_callback;
use crate::{SupportedTypeConfig, entry_position, log_position, optional_position};
use openraft_0_10::entry::RaftEntry;
use openraft_0_10::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft_0_10::type_config::alias::{LogIdOf, VoteOf};
use openraft_0_10::vote::RaftVote;
use openraft_0_10::{Config, OptionalSend, RaftLogReader};
use schism::host::Host;
use schism::kv::RequestId;
use schism::systems::storage_observer::{ObservedVote, StorageObserver, host_id};
use schism::trace::postcard_encoding::hash;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

/// A wrapper around a log storage or log reader that records calls in the trace.
pub struct ObservedLog<C: SupportedTypeConfig, L> {
    inner: L,
    observer: StorageObserver,
    /// The host whose disk faults apply to writes, or `None` if the inner storage is already subject to those faults.
    disk: Option<Host>,
    has_started: bool,
    /// Whether a restarted leader resumes leadership in the same term.
    restores_leader: bool,
    request_id_of: fn(&C::Entry) -> Option<RequestId>,
}

impl<C: SupportedTypeConfig, L> ObservedLog<C, L> {
    /// Wraps `inner` and records the log operations of a node with configuration `config` on `host`.
    ///
    /// Every write is subject to the host's disk faults: it is delayed if the disk is slow, and fails if the disk is
    /// full or faulty.
    pub fn new(inner: L, host: Host, config: &Config) -> Self {
        let restores_leader = config.enable_leader_restore.unwrap_or(true);
        let observer = StorageObserver::new(host.clone()).with_new_incarnation();
        ObservedLog { inner, observer, disk: Some(host), has_started: false, restores_leader, request_id_of: |_| None }
    }

    /// Disables disk faults in this wrapper. Use this for a log stored on [`Host::disk`], which is already subject to
    /// disk faults.
    pub fn without_disk_faults(self) -> Self {
        ObservedLog { disk: None, ..self }
    }

    /// Sets the function that extracts the client's request ID from a log entry.
    pub fn with_request_ids(self, request_id_of: fn(&C::Entry) -> Option<RequestId>) -> Self {
        ObservedLog { request_id_of, ..self }
    }

    async fn apply_disk_faults(&self, writes: usize) -> io::Result<()> {
        match &self.disk {
            Some(host) => host.disk_operation(writes as u32).await,
            None => Ok(()),
        }
    }
}

fn convert_vote<C: SupportedTypeConfig>(vote: &VoteOf<C>) -> ObservedVote {
    let leader = vote.leader_id();
    ObservedVote { term: leader.term, candidate: host_id(leader.node_id), committed: vote.is_committed() }
}

impl<C: SupportedTypeConfig, L: RaftLogReader<C>> RaftLogReader<C> for ObservedLog<C, L> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<C::Entry>> {
        self.observer.observe_read(entry_position::<C>, self.inner.try_get_log_entries(range)).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<C::Entry>> {
        self.observer.observe_read(entry_position::<C>, self.inner.limited_get_log_entries(start, end)).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        let vote = self.inner.read_vote().await?;
        let found = vote.as_ref().map(convert_vote::<C>);
        self.observer.on_vote_read(found);
        // If restoring the leader is disabled, openraft treats the saved vote as uncommitted, that is, not granted by a
        // quorum.
        let resumed = found.map(|vote| ObservedVote { committed: vote.committed && self.restores_leader, ..vote });
        resumed.into_iter().for_each(|vote| self.observer.on_vote_restored(vote));
        Ok(vote)
    }
}

impl<C: SupportedTypeConfig, L: RaftLogStorage<C>> RaftLogStorage<C> for ObservedLog<C, L> {
    type LogReader = ObservedLog<C, L::LogReader>;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let state = self.inner.get_log_state().await?;
        // openraft calls this twice during startup.
        if !std::mem::replace(&mut self.has_started, true) {
            self.observer.on_log_loaded(optional_position::<C>(&state.last_log_id));
        }
        Ok(state)
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        let inner = self.inner.get_log_reader().await;
        let ObservedLog { restores_leader, request_id_of, .. } = *self;
        let (observer, disk) = (self.observer.clone(), self.disk.clone());
        ObservedLog { inner, observer, disk, has_started: true, restores_leader, request_id_of }
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        self.apply_disk_faults(1).await?;
        self.inner.save_vote(vote).await?;
        self.observer.on_vote_saved(convert_vote::<C>(vote));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        // openraft makes saving the commit index optional, so disk faults must not fail this call.
        self.inner.save_committed(committed).await?;
        optional_position::<C>(&committed).into_iter().for_each(|upto| self.observer.on_committed(upto));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<C::Entry> = entries.into_iter().collect();
        self.apply_disk_faults(entries.len()).await?;
        entries.first().into_iter().for_each(|first| self.observer.invalidate_from(entry_position::<C>(first).index));
        let appended: Vec<_> = entries
            .iter()
            .map(|entry| (entry_position::<C>(entry), hash(entry), (self.request_id_of)(entry)))
            .collect();
        for (entry, (position, payload, _)) in entries.iter().zip(&appended) {
            self.observer.on_entry_accepted(*position, *payload);
            // A membership takes effect when it is appended, not when it becomes durable.
            if let Some(members) = entry.get_membership() {
                self.observer.on_membership_appended(*position, members.get_joint_config(), members.learner_ids());
            }
        }
        let observer = self.observer.clone();
        let callback = flush_callback(move |result| {
            // Skip entries that were removed by a power loss or truncated by another leader before the flush.
            let appended =
                appended.into_iter().filter(|(position, ..)| result.is_ok() && observer.contains_entry(*position));
            appended.for_each(|(position, payload, command)| observer.on_entry_durable(position, payload, command));
            callback.io_completed(result);
        });
        self.inner.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.apply_disk_faults(1).await?;
        self.inner.truncate_after(last).await?;
        let from = last.map_or(0, |last| last.index + 1);
        self.observer.on_truncated(from);
        self.observer.invalidate_from(from);
        Ok(())
    }

    async fn purge(&mut self, upto: LogIdOf<C>) -> io::Result<()> {
        self.apply_disk_faults(1).await?;
        self.observer.on_purged(log_position(&upto));
        self.inner.purge(upto).await
    }
}
