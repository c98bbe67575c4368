//! A node's log, vote and snapshot. Reads are served from memory, and writes are made durable through a [`WriteQueue`].
//!
//! Without a queue (the `raft-memory` system), the in-memory state survives restarts, as if every completed write were
//! synced. With a queue, the state is reloaded from disk on each start.
//!
//! # The committed index
//!
//! openraft's storage contract (`RaftLogStorage::save_committed`) allows three designs: the state machine is durable
//! when `apply` returns; the committed log ID is durable; or the application guards reads after a restart. This store
//! uses the third. The committed log ID is written with the next database commit, so it may be stale after a restart.
//! This matters only for a leader that resumes its term, which openraft 0.9 allows. Such a leader serves no reads until
//! it has applied its entire recovered log, which contains every acknowledged entry (see
//! [`RaftClientService`](super::client_requests::RaftClientService)).

use super::state_types::{RaftPersistentState, RaftStateChange};
use super::type_config::{Entry, NodeId, StorageError, TypeConfig};
use crate::host::lock;
use crate::systems::storage::write_queue::WriteQueue;
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{LogId, OptionalSend, RaftLogReader, StorageIOError, Vote};
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

/// An implementation of openraft's log storage on a [`RaftPersistentState`].
#[derive(Clone)]
pub struct LogStore {
    disk: Arc<Mutex<RaftPersistentState>>,
    queue: Option<WriteQueue<RaftStateChange>>,
}

impl LogStore {
    /// Creates a log store on `disk`. Without a queue, the state is kept in memory only.
    pub fn new(disk: Arc<Mutex<RaftPersistentState>>, queue: Option<WriteQueue<RaftStateChange>>) -> LogStore {
        LogStore { disk, queue }
    }

    fn enqueue(&self, change: impl FnOnce() -> RaftStateChange) {
        if let Some(queue) = &self.queue {
            queue.push(change());
        }
    }

    /// Waits until every change made so far is durable.
    async fn flushed(&self) -> io::Result<()> {
        match &self.queue {
            Some(queue) => queue.flushed().await,
            None => Ok(()),
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        Ok(lock(&self.disk).log.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let disk = lock(&self.disk);
        let last = disk.log.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: disk.purged, last_log_id: last.or(disk.purged) })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<NodeId>) -> Result<(), StorageError> {
        lock(&self.disk).vote = Some(*vote);
        self.enqueue(|| RaftStateChange::Vote(*vote));
        // A vote must be durable before the node responds. A node that forgot its vote could vote twice in one term,
        // which could elect two leaders (Raft paper, section 5.2).
        Ok(self.flushed().await.map_err(|error| StorageIOError::write_vote(&error))?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<NodeId>>, StorageError> {
        Ok(lock(&self.disk).vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId<NodeId>>) -> Result<(), StorageError> {
        lock(&self.disk).committed = committed;
        self.enqueue(|| RaftStateChange::Committed(committed));
        // Deliberately not flushed; see the module documentation.
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<NodeId>>, StorageError> {
        Ok(lock(&self.disk).committed)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.enqueue(|| RaftStateChange::Append(entries.clone()));
        lock(&self.disk).log.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        // openraft 0.9 waits for this callback before it continues, so waiting here adds no delay. Waiting also ensures
        // that `ObservedLog` records an entry only after the entry is durable. If power fails before then, the lost
        // entry is never counted as part of the log.
        let flushed = self.flushed().await;
        let write_error = flushed.as_ref().err().map(StorageIOError::write_logs);
        callback.log_io_completed(flushed);
        match write_error {
            None => Ok(()),
            Some(error) => Err(error.into()),
        }
    }

    async fn truncate(&mut self, log_id: LogId<NodeId>) -> Result<(), StorageError> {
        lock(&self.disk).log.split_off(&log_id.index);
        self.enqueue(|| RaftStateChange::Truncate(log_id.index));
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId<NodeId>) -> Result<(), StorageError> {
        {
            let mut disk = lock(&self.disk);
            disk.log = disk.log.split_off(&(log_id.index + 1));
            disk.purged = Some(log_id);
        }
        self.enqueue(|| RaftStateChange::Purge(log_id));
        Ok(())
    }
}
