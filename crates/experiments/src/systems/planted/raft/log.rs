//! Bug of the log's storage: what reaches the disk, and when.

use crate::systems::planted::Bug;
use crate::systems::planted::raft::caches::{Entries, Reader, whole};
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, LogId, Membership, OptionalSend, RaftLogReader, StorageIOError, Vote};
use schism::host::{Host, lock};
use schism::systems::raft::durable::{Change, Disk};
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::types::{Entry, NodeId, StorageError, Types};
use schism::systems::storage::durable::LOGS_KEPT;
use schism::systems::storage::write_queue::WriteQueue;
use std::fmt::Debug;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// When a vote that is not synced reaches the disk by itself, with [`Bug::VoteNotSynced`].
const WRITEBACK: Duration = Duration::from_secs(5);
/// How long an append waits for its flush, with [`Bug::FlushTimeoutIgnored`].
const FLUSH_PATIENCE: Duration = Duration::from_millis(250);
/// How long a vote waits for its flush, with [`Bug::VoteTimeoutIgnored`].
const VOTE_PATIENCE: Duration = Duration::from_millis(150);
/// How many entries a segment of the log has, with [`Bug::ClosedSegmentNotSynced`].
const SEGMENT: u64 = 64;
/// How many entries too many are purged, with [`Bug::PurgePastSnapshot`]: twice as many as should be kept.
const PURGED_BEYOND: u64 = 2 * LOGS_KEPT;

/// Takes a change of members for done, for [`Bug::OldMembersDropped`].
fn leave_joint(entry: &mut Entry) {
    if let EntryPayload::Membership(members) = &mut entry.payload
        && let [_, new] = members.get_joint_config().as_slice()
    {
        // The bug: until a majority of the old members has this entry, too, they may elect a leader of their own.
        *members = Membership::new(vec![new.clone()], ());
    }
}

/// A log storage with bugs.
pub(crate) struct BuggedLog {
    inner: LogStore,
    host: Host,
    disk: Arc<Mutex<Disk>>,
    queue: WriteQueue<Change>,
    cache: Option<Entries>,
    /// Whether openraft is still finding out where the last process ended: it has committed nothing yet.
    is_starting: bool,
    bugs: Bug,
}

impl BuggedLog {
    /// The log `inner` on this disk and queue, with bugs.
    pub(crate) fn new(
        inner: LogStore,
        host: Host,
        disk: Arc<Mutex<Disk>>,
        queue: WriteQueue<Change>,
        bugs: Bug,
    ) -> BuggedLog {
        let cache = (bugs == Bug::LogCacheKept).then(Entries::default);
        BuggedLog { inner, host, disk, queue, cache, is_starting: true, bugs }
    }
}

impl BuggedLog {
    async fn save_vote_and_wait(&mut self, vote: &Vote<NodeId>) -> Result<(), StorageError> {
        if self.bugs == Bug::VoteRewrittenInPlace {
            // The bug: until the next commit, the disk has no vote.
            self.queue.change(Change::Vote(Vote::default()));
            self.queue.flushed().await.map_err(|error| StorageIOError::write_vote(&error))?;
        }
        self.inner.save_vote(vote).await
    }

    /// Whether the bugs report an append durable before it is.
    fn hurries(&self, entries: &[Entry]) -> bool {
        let closes = |entry: &Entry| entry.log_id.index % SEGMENT == SEGMENT - 1;
        self.bugs == Bug::AcknowledgedBeforeSync
            || (self.bugs == Bug::ClosedSegmentNotSynced && entries.iter().any(closes))
    }
}

impl RaftLogReader<Types> for BuggedLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let mut entries = whole(&mut self.inner, range).await?;
        if self.is_starting && self.bugs == Bug::AppendedMembersForgotten {
            // The bug: what openraft reads now is not known to be committed, and yet in force.
            let changes = entries.iter_mut().filter(|entry| matches!(entry.payload, EntryPayload::Membership(_)));
            changes.for_each(|entry| entry.payload = EntryPayload::Blank);
        }
        if self.is_starting && self.bugs == Bug::OldMembersDropped {
            let committed = lock(&self.disk).committed;
            entries.iter_mut().filter(|entry| Some(entry.log_id) > committed).for_each(leave_joint);
        }
        Ok(entries)
    }
}

impl RaftLogStorage<Types> for BuggedLog {
    type LogReader = Reader;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError> {
        self.inner.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Reader {
        Reader::new(self.inner.get_log_reader().await, self.cache.clone())
    }

    async fn save_vote(&mut self, vote: &Vote<NodeId>) -> Result<(), StorageError> {
        if self.bugs == Bug::VoteNotSynced {
            lock(&self.disk).vote = Some(*vote);
            let (host, queue, vote) = (self.host.clone(), self.queue.clone(), *vote);
            self.host.spawn(async move {
                host.sleep(WRITEBACK).await;
                queue.change(Change::Vote(vote));
            });
            return Ok(());
        }
        if self.bugs != Bug::VoteTimeoutIgnored {
            return self.save_vote_and_wait(vote).await;
        }
        // The bug: the time-out is no error. The vote is queued, and will be durable with the flush.
        let host = self.host.clone();
        tokio::select! {
            biased;
            saved = self.save_vote_and_wait(vote) => saved,
            () = host.sleep(VOTE_PATIENCE) => Ok(()),
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<NodeId>>, StorageError> {
        self.inner.read_vote().await
    }

    async fn save_committed(&mut self, committed: Option<LogId<NodeId>>) -> Result<(), StorageError> {
        self.is_starting = false;
        self.inner.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<NodeId>>, StorageError> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let hurries = self.hurries(&entries);
        if !hurries && self.bugs != Bug::FlushTimeoutIgnored {
            return self.inner.append(entries, callback).await;
        }
        self.queue.change(Change::Append(entries.clone()));
        lock(&self.disk).log.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        if !hurries {
            let (host, queue) = (self.host.clone(), self.queue.clone());
            self.host.spawn(async move {
                // The bug: the time-out is no error.
                let result = tokio::select! {
                    biased;
                    flushed = queue.flushed() => flushed,
                    () = host.sleep(FLUSH_PATIENCE) => Ok(()),
                };
                callback.log_io_completed(result);
            });
            return Ok(());
        }
        // The bug: openraft is told that the entries are durable before the flush has ended, or with no flush of their own.
        if self.bugs == Bug::AcknowledgedBeforeSync {
            self.queue.flush(|_| ());
        }
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId<NodeId>) -> Result<(), StorageError> {
        if self.bugs != Bug::TruncationLost {
            return self.inner.truncate(log_id).await;
        }
        lock(&self.disk).log.split_off(&log_id.index);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId<NodeId>) -> Result<(), StorageError> {
        self.inner.purge(log_id).await?;
        if self.bugs == Bug::PurgePastSnapshot {
            let mut disk = lock(&self.disk);
            disk.log = disk.log.split_off(&(log_id.index + 1 + PURGED_BEYOND));
        }
        Ok(())
    }
}
