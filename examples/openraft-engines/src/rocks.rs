//! The engine on RocksDB. A table is a key prefix, not a column family, each of which would add files at every start.

use crate::engine::{Batch, Durability, Engine, Rows, Table};
use rocksdb::{DB, IteratorMode, LogLevel, Options, ReadOptions, WriteBatch, WriteOptions};
use std::fs::File;
use std::io;
use std::path::Path;

/// RocksDB preallocates about this much for each write-ahead log. The default is 64 MiB.
const WRITE_BUFFER_BYTES: usize = 64 * 1024;

/// A RocksDB database.
pub struct Rocks {
    database: DB,
}

impl Rocks {
    /// Opens or creates the database `rocksdb` in the existing directory `dir`.
    ///
    /// # Errors
    ///
    /// Fails if the database is in use or corrupt, or cannot be read or written.
    pub fn open(dir: &Path) -> io::Result<Rocks> {
        let mut options = Options::default();
        // An interrupted creation starts again, because a database exists only once it has the file `CURRENT`.
        options.create_if_missing(true);

        // These options only make the start cheap.
        options.set_write_buffer_size(WRITE_BUFFER_BYTES);
        options.set_manifest_preallocation_size(0);
        options.set_max_file_opening_threads(1);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options.set_log_level(LogLevel::Error);
        options.set_keep_log_file_num(1);

        // Recovery copies the write-ahead log to a new, synced file, so everything that it finds becomes durable.
        let database = DB::open(&options, dir.join("rocksdb")).map_err(io::Error::other)?;

        // RocksDB does not sync the name of its own directory.
        File::open(dir)?.sync_all()?;
        Ok(Rocks { database })
    }
}

impl Engine for Rocks {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.database.get(prefixed(table, key)).map_err(io::Error::other)
    }

    fn scan(&self, table: Table, start: &[u8], end: Option<&[u8]>) -> io::Result<Rows> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(prefixed(table, start));
        match end {
            Some(end) => options.set_iterate_upper_bound(prefixed(table, end)),
            None => options.set_iterate_upper_bound([table as u8 + 1]),
        }

        let mut rows = Rows::new();
        for row in self.database.iterator_opt(IteratorMode::Start, options) {
            let (key, value) = row.map_err(io::Error::other)?;
            rows.insert(key[1..].to_vec(), value.into_vec());
        }

        Ok(rows)
    }

    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        let mut writes = WriteBatch::default();
        for ((table, key), value) in batch.changes {
            match value {
                Some(value) => writes.put(prefixed(table, &key), value),
                None => writes.delete(prefixed(table, &key)),
            }
        }

        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Synced);
        self.database.write_opt(writes, &options).map_err(io::Error::other)
    }
}

fn prefixed(table: Table, key: &[u8]) -> Vec<u8> {
    [&[table as u8], key].concat()
}
