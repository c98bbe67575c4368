//! The write-ahead log, which stores a node's Raft log in an append-only file.
//!
//! Each record is synced before the next is written, so a power loss can damage only the last record. That record was
//! never acknowledged, and recovery discards it. Damage to any earlier record is corruption.

use crate::messages::{Entry, Index, Term};
use crate::{Bug, disk};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

/// One change to the log: `entries` replace everything after `previous_index`.
#[derive(Serialize, Deserialize)]
struct Record {
    previous_index: Index,
    entries: Vec<Entry>,
}

impl Record {
    fn apply_to(self, log: &mut Vec<Entry>) {
        log.truncate(self.previous_index);
        log.extend(self.entries);
    }
}

/// The log file, and a copy of its entries in memory. It must not be used again after an error.
pub struct Wal {
    file: File,
    entries: Vec<Entry>,
    is_dirty: bool,
    bug: Option<Bug>,
}

impl Wal {
    /// Reads the log, truncates a torn tail, and makes the remainder durable.
    ///
    /// The intact records are copied to a new file. Syncing the old file would not be sufficient: after a failed sync,
    /// Linux marks the unwritten pages as clean, so they can be read but never reach the disk.
    pub fn recover(path: &Path, bug: Option<Bug>) -> io::Result<Wal> {
        let bytes = disk::read(path)?.unwrap_or_default();
        let temporary_path = path.with_extension("new");
        let mut wal = Wal {
            file: File::create(&temporary_path)?,
            entries: Vec::new(),
            is_dirty: true,
            bug,
        };

        let mut intact_length = 0;
        for line in split_lines(&bytes) {
            let Some(record) = disk::decode::<Record>(line) else {
                break;
            };
            record.apply_to(&mut wal.entries);
            intact_length += line.len();
        }

        // A torn write damages only the tail. An intact record after the damage means corruption.
        let tail = &bytes[intact_length..];
        let is_corrupt = split_lines(tail).any(|line| disk::decode::<Record>(line).is_some());
        let rejects_tail = wal.has(Bug::RejectsTornTail) && !tail.is_empty();
        if is_corrupt || rejects_tail {
            return Err(disk::corruption(path));
        }

        wal.file.write_all(&bytes[..intact_length])?;
        wal.sync()?;
        disk::rename_durably(&temporary_path, path)?;
        Ok(wal)
    }

    /// Durably replaces everything after `previous_index` with `entries`.
    pub fn write_after(&mut self, previous_index: Index, entries: Vec<Entry>) -> io::Result<()> {
        let record = Record {
            previous_index,
            entries,
        };
        self.file.write_all(&disk::encode(&record)?)?;
        self.is_dirty = true;
        record.apply_to(&mut self.entries);

        if self.has(Bug::AcknowledgesBeforeSync) {
            return Ok(());
        }
        self.sync()
    }

    /// Makes all writes durable.
    pub fn sync(&mut self) -> io::Result<()> {
        if self.is_dirty && !self.has(Bug::NeverSyncs) {
            self.file.sync_all()?;
        }
        self.is_dirty = false;
        Ok(())
    }

    /// Returns the entry at `index`, if there is one.
    pub fn get(&self, index: Index) -> Option<&Entry> {
        self.entries.get(index.checked_sub(1)?)
    }

    /// Returns the entries after `index`.
    pub fn entries_after(&self, index: Index) -> &[Entry] {
        &self.entries[index..]
    }

    /// Returns the term of the entry at `index`, or 0 if there is no such entry.
    pub fn term_at(&self, index: Index) -> Term {
        self.get(index).map_or(0, |entry| entry.term)
    }

    /// Returns the index of the first entry that has the same term as the entry at `index`.
    pub fn start_of_term_at(&self, index: Index) -> Index {
        let term = self.term_at(index);
        let mut start = index;
        while start > 1 && self.term_at(start - 1) == term {
            start -= 1;
        }
        start
    }

    /// Returns how many leading `entries` the log already has after `index`. An index and a term identify an entry.
    pub fn count_matching_after(&self, index: Index, entries: &[Entry]) -> usize {
        let pairs = entries.iter().zip(self.entries_after(index));
        pairs.take_while(|(new, own)| new.term == own.term).count()
    }

    /// Returns the index of the last entry, or 0 if the log is empty.
    pub fn last_index(&self) -> Index {
        self.entries.len()
    }

    /// Returns the term of the last entry, or 0 if the log is empty.
    pub fn last_term(&self) -> Term {
        self.term_at(self.last_index())
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

fn split_lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|&byte| byte == b'\n')
}
