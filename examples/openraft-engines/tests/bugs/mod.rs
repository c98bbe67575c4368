//! Engines that each wrap a correct one and add a bug.

use engines::{Batch, Durability, Engine, Fjall, Rows, Table};
use std::io;
use std::path::Path;

/// An engine that does not sync its writes to the log.
pub struct UnsyncedLog(pub Box<dyn Engine>);

impl Engine for UnsyncedLog {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, start: &[u8], end: Option<&[u8]>) -> io::Result<Rows> {
        self.0.scan(table, start, end)
    }

    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        if batch.changes.keys().any(|(table, _)| *table == Table::Log) {
            return self.0.write(batch, Durability::Buffered);
        }

        self.0.write(batch, durability)
    }
}

/// The key of the rows that [`IngestingFjall`] has yet to ingest.
const PENDING_KEY: &[u8] = b"pending rows";

/// An engine that replaces the data by clearing its keyspace and ingesting the rows in bulk.
///
/// The bug is in fjall 3.1.14. Its journal records the clearing but not the ingestion, so recovery clears the keyspace
/// again and loses the rows.
pub struct IngestingFjall(Fjall);

impl IngestingFjall {
    /// Opens the database, and finishes an interrupted replacement.
    pub fn open(dir: &Path) -> io::Result<IngestingFjall> {
        let engine = IngestingFjall(Fjall::open(dir)?);
        engine.ingest_pending_rows()?;
        Ok(engine)
    }

    fn ingest_pending_rows(&self) -> io::Result<()> {
        let Some(pending) = self.get(Table::Metadata, PENDING_KEY)? else {
            return Ok(());
        };
        let rows: Vec<(Vec<u8>, Vec<u8>)> = serde_json::from_slice(&pending)?;

        let keyspace = self.0.keyspace(Table::Data);
        keyspace.clear().map_err(io::Error::other)?;
        self.0.sync()?;

        let mut ingestion = keyspace.start_ingestion().map_err(io::Error::other)?;
        for (key, value) in rows {
            ingestion.write(key, value).map_err(io::Error::other)?;
        }
        ingestion.finish().map_err(io::Error::other)?;

        let mut batch = Batch::default();
        batch.delete(Table::Metadata, PENDING_KEY);
        self.write(batch, Durability::Synced)
    }
}

impl Engine for IngestingFjall {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, start: &[u8], end: Option<&[u8]>) -> io::Result<Rows> {
        self.0.scan(table, start, end)
    }

    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        self.0.write(batch, durability)
    }

    fn replace(&self, table: Table, rows: Rows, mut batch: Batch) -> io::Result<()> {
        assert_eq!(table, Table::Data, "only the data can be pending");

        // Clearing and ingesting are not atomic, so the rows are saved first, for `open` to finish after a crash.
        let rows: Vec<_> = rows.into_iter().collect();
        batch.put(Table::Metadata, PENDING_KEY, &rows)?;
        self.write(batch, Durability::Synced)?;

        self.ingest_pending_rows()
    }
}
