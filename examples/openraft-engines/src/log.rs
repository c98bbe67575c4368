//! The log store. It does not save the committed log ID, because the state machine is durable after each `apply`.

use crate::TypeConfig;
use crate::engine::{self, Batch, Durability, Engine, Rows, Table};
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{LogIdOptionExt, RaftLogReader};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

type Entry = EntryOf<TypeConfig>;
type LogId = LogIdOf<TypeConfig>;
type Vote = VoteOf<TypeConfig>;

const VOTE_KEY: &[u8] = b"vote";
const PURGED_KEY: &[u8] = b"purged";

/// Returns the key of an entry. It is big-endian, so that keys sort in the order of their indexes.
fn entry_key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

/// A node's vote and log entries. Clones share them.
#[derive(Clone)]
pub struct LogStore {
    engine: Arc<dyn Engine>,
}

impl LogStore {
    /// Returns the log that `engine` holds.
    pub fn new(engine: Arc<dyn Engine>) -> LogStore {
        LogStore { engine }
    }

    fn scan(&self, indexes: impl RangeBounds<u64>) -> io::Result<Rows> {
        let start = match indexes.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match indexes.end_bound() {
            Bound::Included(index) => index.saturating_add(1),
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        if start >= end {
            return Ok(Rows::new());
        }

        self.engine.scan(Table::Log, &entry_key(start), Some(&entry_key(end)))
    }

    /// Returns a batch that deletes the entries at `indexes`.
    fn prepare_deletion(&self, indexes: impl RangeBounds<u64>) -> io::Result<Batch> {
        let mut batch = Batch::default();
        for key in self.scan(indexes)?.keys() {
            batch.delete(Table::Log, key);
        }

        Ok(batch)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for bytes in self.scan(range)?.values() {
            entries.push(serde_json::from_slice(bytes)?);
        }

        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        engine::read(&*self.engine, Table::Metadata, VOTE_KEY)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let last_purged_log_id = engine::read(&*self.engine, Table::Metadata, PURGED_KEY)?;

        // A full scan is acceptable, because openraft calls this only at startup.
        let last_log_id = match self.scan(..)?.last_key_value() {
            Some((_, bytes)) => Some(serde_json::from_slice::<Entry>(bytes)?.log_id),
            None => last_purged_log_id,
        };

        Ok(LogState {
            last_purged_log_id,
            last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.put(Table::Metadata, VOTE_KEY, vote)?;
        engine::write(&self.engine, batch, Durability::Synced).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        let mut batch = Batch::default();
        for entry in entries {
            batch.put(Table::Log, &entry_key(entry.log_id.index), &entry)?;
        }

        // The callback lets the entries count towards a quorum, so they must be durable first.
        engine::write(&self.engine, batch, Durability::Synced).await?;
        callback.io_completed(Ok(()));

        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let batch = self.prepare_deletion(last.next_index()..)?;
        engine::write(&self.engine, batch, Durability::Synced).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut batch = self.prepare_deletion(..=last.index)?;
        batch.put(Table::Metadata, PURGED_KEY, &last)?;

        // The state that covers these entries is already durable, and a power loss that undoes the purge is harmless.
        engine::write(&self.engine, batch, Durability::Buffered).await
    }
}
