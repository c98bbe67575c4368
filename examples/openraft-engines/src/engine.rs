//! The interface to a storage engine.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Keys and their values.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// An ordered map in a database. The discriminants are part of the format on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// The log entries, by index.
    Log = 0,
    /// The vote, the last purged and the last applied log ID, the membership and the current snapshot.
    Metadata = 1,
    /// The application's keys and values.
    Data = 2,
}

/// What a write must survive once it has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// A crash of the process, but not a power loss.
    Buffered,
    /// A power loss. All earlier writes then survive it too.
    Synced,
}

/// Changes that take effect together.
#[derive(Debug, Default)]
pub struct Batch {
    /// The new value of each key, or `None` to delete it. It is a map because fjall gives all changes of a batch the
    /// same sequence number, which cannot order two changes to one key.
    pub changes: BTreeMap<(Table, Vec<u8>), Option<Vec<u8>>>,
}

impl Batch {
    /// Sets `key` to the JSON encoding of `value`.
    ///
    /// # Errors
    ///
    /// Fails if `value` cannot be encoded.
    pub fn put(&mut self, table: Table, key: &[u8], value: &impl Serialize) -> io::Result<()> {
        let value = serde_json::to_vec(value)?;
        self.changes.insert((table, key.to_vec()), Some(value));
        Ok(())
    }

    /// Deletes `key`, which need not exist.
    pub fn delete(&mut self, table: Table, key: &[u8]) {
        self.changes.insert((table, key.to_vec()), None);
    }
}

/// A database whose tables share one write-ahead log. Everything in it is durable when it has just been opened.
///
/// Any method can block, and fails if the disk does. A failed write may still take effect, and is never retried:
/// openraft stops the node.
pub trait Engine: Send + Sync {
    /// Returns the value of `key`.
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// Returns the rows from `start` up to but excluding `end`, as they were at one point in time.
    fn scan(&self, table: Table, start: &[u8], end: Option<&[u8]>) -> io::Result<Rows>;

    /// Writes `batch` atomically. Its keys must not be empty.
    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()>;

    /// Replaces the contents of `table` with `rows`, and writes `batch` to the other tables, atomically and durably.
    /// Nothing else may use `table` during the call.
    fn replace(&self, table: Table, rows: Rows, mut batch: Batch) -> io::Result<()> {
        for key in self.scan(table, &[], None)?.keys() {
            batch.delete(table, key);
        }
        for (key, value) in rows {
            batch.changes.insert((table, key), Some(value));
        }

        self.write(batch, Durability::Synced)
    }
}

/// Reads a value that [`Batch::put`] has encoded.
pub(crate) fn read<T: DeserializeOwned>(engine: &dyn Engine, table: Table, key: &[u8]) -> io::Result<Option<T>> {
    match engine.get(table, key)? {
        Some(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        None => Ok(None),
    }
}

/// Writes `batch` on another thread, so that a sync does not delay the other tasks.
pub(crate) async fn write(engine: &Arc<dyn Engine>, batch: Batch, durability: Durability) -> io::Result<()> {
    let engine = Arc::clone(engine);
    tokio::task::spawn_blocking(move || engine.write(batch, durability)).await?
}
