//! The engine on fjall. Each table is a keyspace.

use crate::engine::{Batch, Durability, Engine, Rows, Table};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode, Readable};
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Bound;
use std::path::Path;

/// A fjall database.
pub struct Fjall {
    database: Database,
    log: Keyspace,
    metadata: Keyspace,
    data: Keyspace,
}

impl Fjall {
    /// Opens or creates the database `fjall` in the existing directory `dir`.
    ///
    /// The database must not be in use. This is not checked until its journal has been replaced.
    ///
    /// # Errors
    ///
    /// Fails if the database is corrupt, or cannot be read or written.
    pub fn open(dir: &Path) -> io::Result<Fjall> {
        let path = dir.join("fjall");
        if path.try_exists()? {
            rewrite_journals(&path)?;
        } else {
            create(&path)?;
        }

        // The previous process may have stopped between renaming the database and syncing its directory.
        File::open(dir)?.sync_all()?;
        Fjall::open_database(&path).map_err(io::Error::other)
    }

    /// Returns the keyspace that holds `table`.
    pub fn keyspace(&self, table: Table) -> &Keyspace {
        match table {
            Table::Log => &self.log,
            Table::Metadata => &self.metadata,
            Table::Data => &self.data,
        }
    }

    /// Makes all earlier writes durable, including those made through [`Fjall::keyspace`].
    ///
    /// # Errors
    ///
    /// Fails if the journal cannot be written or synced.
    pub fn sync(&self) -> io::Result<()> {
        self.database.persist(PersistMode::SyncAll).map_err(io::Error::other)
    }

    fn open_database(path: &Path) -> fjall::Result<Fjall> {
        let database = Database::builder(path).worker_threads(1).open()?;
        Ok(Fjall {
            log: database.keyspace("log", KeyspaceCreateOptions::default)?,
            metadata: database.keyspace("metadata", KeyspaceCreateOptions::default)?,
            data: database.keyspace("data", KeyspaceCreateOptions::default)?,
            database,
        })
    }
}

impl Engine for Fjall {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let snapshot = self.database.snapshot();
        let value = snapshot.get(self.keyspace(table), key).map_err(io::Error::other)?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn scan(&self, table: Table, start: &[u8], end: Option<&[u8]>) -> io::Result<Rows> {
        let range = (Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded));

        // `Keyspace::range` could return a part of a concurrent batch.
        let snapshot = self.database.snapshot();
        let mut rows = Rows::new();
        for row in snapshot.range::<&[u8], _>(self.keyspace(table), range) {
            let (key, value) = row.into_inner().map_err(io::Error::other)?;
            rows.insert(key.to_vec(), value.to_vec());
        }

        Ok(rows)
    }

    fn write(&self, batch: Batch, durability: Durability) -> io::Result<()> {
        let mut writes = self.database.batch();
        for ((table, key), value) in batch.changes {
            match value {
                Some(value) => writes.insert(self.keyspace(table), key, value),
                None => writes.remove(self.keyspace(table), key),
            }
        }

        let mode = match durability {
            Durability::Buffered => PersistMode::Buffer,
            Durability::Synced => PersistMode::SyncAll,
        };
        writes.durability(Some(mode)).commit().map_err(io::Error::other)
    }
}

/// Creates a database under another name and renames it, because fjall cannot open one that is partly created.
fn create(path: &Path) -> io::Result<()> {
    let temporary = path.with_extension("new");
    if temporary.try_exists()? {
        fs::remove_dir_all(&temporary)?;
    }
    drop(Fjall::open_database(&temporary).map_err(io::Error::other)?);

    // A new journal is 64 MiB of zeros, which `rewrite_journals` would copy. Recovery truncates it.
    drop(Fjall::open_database(&temporary).map_err(io::Error::other)?);

    fs::rename(&temporary, path)
}

/// Replaces each journal of a database with a synced copy.
///
/// fjall syncs its journal during recovery and then appends to it. That is not enough after a failed sync, whose pages
/// Linux does not retry: they stay readable, but a power loss leaves a hole, and fjall discards everything after it.
fn rewrite_journals(path: &Path) -> io::Result<()> {
    let mut journals = Vec::new();
    for entry in fs::read_dir(path)? {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "jnl") {
            journals.push(file);
        }
    }

    for journal in journals {
        let temporary = journal.with_extension("new");
        let mut copy = File::create(&temporary)?;
        copy.write_all(&fs::read(&journal)?)?;
        copy.sync_all()?;
        fs::rename(&temporary, &journal)?;
    }

    File::open(path)?.sync_all()
}
