//! A node's log, vote and commit index, read from memory and persisted through a [`WriteQueue`].
//!
//! openraft 0.10 does not wait for entries to be written. Instead, it counts a node towards a majority only once that
//! node's entries are durable. An append therefore returns immediately, and the queue invokes the append's callback
//! when the write completes. Saving a vote, in contrast, waits for the disk.
//!
//! The state machine can lose applied entries in a crash, so the commit index is made durable before an entry is
//! applied. This is one of the approaches that `RaftLogStorage::save_committed` allows.

use super::type_config::{Change, Disk, Entry, LogId, TypeConfig, Vote};
use crate::systems::bug_injection_hooks::NodeHooks;
use openraft_0_10::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft_0_10::{OptionalSend, RaftLogReader};
use schism::host::lock;
use schism::systems::storage::write_queue::WriteQueue;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

/// An openraft log store backed by a [`Disk`].
#[derive(Clone)]
pub(crate) struct LogStore {
    disk: Arc<Mutex<Disk>>,
    queue: WriteQueue<Change>,
    hooks: NodeHooks<TypeConfig>,
}

impl LogStore {
    /// Creates a log store that writes `disk` through `queue`.
    pub(crate) fn new(disk: Arc<Mutex<Disk>>, queue: WriteQueue<Change>, hooks: NodeHooks<TypeConfig>) -> LogStore {
        LogStore { disk, queue, hooks }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        Ok(lock(&self.disk).log.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(lock(&self.disk).vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let disk = lock(&self.disk);
        Ok(LogState { last_purged_log_id: disk.purged, last_log_id: disk.last_position() })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        lock(&self.disk).vote = Some(*vote);
        self.queue.push(Change::Vote(*vote));
        // A vote must be durable before it is granted. A node that forgot its vote could vote twice in one term and
        // elect two leaders (Raft paper, section 5.2).
        self.queue.flushed().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        lock(&self.disk).committed = committed;
        self.queue.push(Change::Committed(committed));
        // Do not flush here: the state machine waits for the commit index to be durable. See the module documentation.
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(lock(&self.disk).committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.queue.push(Change::Append(entries.clone()));
        lock(&self.disk).log.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        if self.hooks.waits_for_disk {
            self.queue.flush(|flushed| callback.io_completed(flushed));
        } else {
            self.queue.flush(|_| ());
            callback.io_completed(Ok(()));
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        // Flush first, so that the trace records pending appends before their truncation.
        self.queue.flushed().await?;
        let from = last.map_or(0, |last| last.index + 1);
        lock(&self.disk).log.split_off(&from);
        self.queue.push(Change::Truncate(from));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        {
            let mut disk = lock(&self.disk);
            disk.log = disk.log.split_off(&(upto.index + 1));
            disk.purged = Some(upto);
        }
        self.queue.push(Change::Purge(upto));
        Ok(())
    }
}
