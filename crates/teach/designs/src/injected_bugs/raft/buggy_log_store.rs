//! Injected bugs in the log storage.

use crate::injected_bugs::Bug;
use crate::injected_bugs::raft::invariant_guards::{check_campaign, read_contiguous};
use crate::injected_bugs::raft::stale_caches::EntryCache;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, Membership, OptionalSend, RaftLogReader};
use schism_kv::raft::log_store::LogStore;
use schism_kv::raft::state_types::{RaftPersistentState, RaftStateChange};
use schism_kv::raft::type_config::{Entry, LogId, TypeConfig, Vote};
use schism_kv::storage::state_types::LOGS_KEPT_AFTER_SNAPSHOT;
use schism_kv::storage::write_queue::WriteQueue;
use schism_sim::host::{Host, lock};
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The delay before an unsynced vote is written back, for [`Bug::VoteNotSynced`].
const WRITEBACK_DELAY: Duration = Duration::from_secs(5);
/// The number of extra entries purged, for [`Bug::PurgePastSnapshot`].
const EXTRA_PURGED_ENTRIES: u64 = 2 * LOGS_KEPT_AFTER_SNAPSHOT;

/// Replaces a joint configuration with the new configuration alone, for [`Bug::OldMembersDropped`].
fn leave_joint(entry: &mut Entry) {
    if let EntryPayload::Membership(members) = &mut entry.payload
        && let [_, new] = members.get_joint_config().as_slice()
    {
        // Bug: the old members are ignored too early. Until a majority of them has this entry, they can still elect a
        // leader of their own.
        *members = Membership::new_with_defaults(vec![new.clone()], []);
    }
}

/// A log store with an injected bug.
#[derive(Clone)]
pub(crate) struct BuggyLogStore {
    inner: LogStore,
    host: Host,
    disk: Arc<Mutex<RaftPersistentState>>,
    queue: WriteQueue<RaftStateChange>,
    cache: EntryCache,
    /// Whether openraft is still loading its state.
    is_recovering: Arc<AtomicBool>,
    bug: Bug,
}

impl BuggyLogStore {
    /// Wraps `inner`, which uses `disk` and `queue`, and injects `bug`.
    pub(crate) fn new(
        inner: LogStore,
        host: Host,
        disk: Arc<Mutex<RaftPersistentState>>,
        queue: WriteQueue<RaftStateChange>,
        bug: Bug,
    ) -> BuggyLogStore {
        BuggyLogStore {
            inner,
            host,
            disk,
            queue,
            cache: EntryCache::default(),
            is_recovering: Arc::new(true.into()),
            bug,
        }
    }

    /// Ends the bugs that affect only what openraft reads at startup.
    pub(crate) fn finish_recovery(&self) {
        self.is_recovering.store(false, Ordering::Relaxed);
    }

    async fn save_vote_and_wait(&mut self, vote: &Vote) -> io::Result<()> {
        if self.bug == Bug::VoteRewrittenInPlace {
            // Bug: the disk holds no vote until the next commit.
            self.queue.push(RaftStateChange::Vote(Vote::new(0, 0.into())));
            self.queue.flushed().await?;
        }
        self.inner.save_vote(vote).await
    }

    /// Saves `vote` in memory, and queues it for the disk only after a delay.
    fn save_vote_later(&self, vote: Vote) {
        lock(&self.disk).vote = Some(vote);

        let host = self.host.clone();
        let queue = self.queue.clone();
        self.host.spawn(async move {
            host.sleep(WRITEBACK_DELAY).await;
            queue.push(RaftStateChange::Vote(vote));
        });
    }
}

impl RaftLogReader<TypeConfig> for BuggyLogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let mut entries = read_contiguous(&mut self.inner, range).await?;
        if !self.is_recovering.load(Ordering::Relaxed) {
            return Ok(entries);
        }

        let committed = lock(&self.disk).committed;
        for entry in &mut entries {
            let is_membership = matches!(entry.payload, EntryPayload::Membership(_));
            match self.bug {
                // Bug: the entry is hidden from openraft. In Raft, a membership entry takes effect as soon as it is
                // appended, even if it is not known to be committed.
                Bug::AppendedMembersForgotten if is_membership => entry.payload = EntryPayload::Blank,
                // Bug: an uncommitted joint configuration loses its old members.
                Bug::OldMembersDropped if Some(entry.log_id) > committed => leave_joint(entry),
                _ => {}
            }
        }
        Ok(entries)
    }

    /// Reads entries for replication.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.try_get_log_entries(start..end).await?;
        if self.bug != Bug::LogCacheKept {
            return Ok(entries);
        }

        let mut cache = lock(&self.cache);
        let mut cached_entries = Vec::with_capacity(entries.len());
        for entry in entries {
            // Bug: a truncated entry stays cached and hides its replacement.
            let cached = cache.entry(entry.log_id.index).or_insert(entry);
            cached_entries.push(cached.clone());
        }
        Ok(cached_entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.inner.read_vote().await
    }
}

impl RaftLogStorage<TypeConfig> for BuggyLogStore {
    type LogReader = BuggyLogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.inner.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> BuggyLogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        check_campaign(self.host.id(), *vote, &lock(&self.disk))?;

        match self.bug {
            Bug::VoteNotSynced => {
                self.save_vote_later(*vote);
                Ok(())
            }
            _ => self.save_vote_and_wait(vote).await,
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.inner.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        if self.bug != Bug::AcknowledgedBeforeSync {
            return self.inner.append(entries, callback).await;
        }

        let entries: Vec<Entry> = entries.into_iter().collect();
        self.queue.push(RaftStateChange::Append(entries.clone()));
        lock(&self.disk)
            .log
            .extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));

        // Bug: the entries are reported as durable before the flush completes.
        self.queue.flush(|_| ());
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.inner.truncate_after(last).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        if self.bug != Bug::PurgePastSnapshot {
            return self.inner.purge(log_id).await;
        }

        let range = log_id.index..=log_id.index + EXTRA_PURGED_ENTRIES;
        let last = lock(&self.disk)
            .log
            .range(range)
            .next_back()
            .map(|(_, entry)| entry.log_id);
        self.inner.purge(last.unwrap_or(log_id)).await
    }
}
