//! A directory that can roll back to its durable entries.

use crate::crash_model::DurableHorizon;
use crate::keyed_random::keyed_random;
use crate::time::DiskTime;
use std::collections::{BTreeMap, VecDeque};

/// An inode number. The root is 1, and numbers are never reused.
pub type InodeId = u64;
/// The name of a directory entry, in any encoding.
pub type FileName = Vec<u8>;

/// The entries of a directory, with an undo log of unsynced changes.
#[derive(Default)]
pub struct SimDirectory {
    entries: BTreeMap<FileName, InodeId>,
    unsynced: VecDeque<EntryChange>,
    /// The parent directory.
    pub parent: InodeId,
}

/// An unsynced change to one entry.
struct EntryChange {
    name: FileName,
    before: Option<InodeId>,
    time: DiskTime,
    journal_time: DiskTime,
}

impl SimDirectory {
    /// Creates an empty directory with the given parent.
    pub fn new(parent: InodeId) -> SimDirectory {
        SimDirectory {
            parent,
            ..SimDirectory::default()
        }
    }

    /// Returns the inode that `name` refers to.
    pub fn get(&self, name: &[u8]) -> Option<InodeId> {
        self.entries.get(name).copied()
    }

    /// Returns all entries, sorted by name.
    pub fn entries(&self) -> impl Iterator<Item = (&FileName, InodeId)> {
        self.entries.iter().map(|(name, id)| (name, *id))
    }

    /// Returns `true` if the directory has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns `true` if a power loss now would lose changes.
    pub fn is_dirty(&self, durable_up_to: &DurableHorizon) -> bool {
        self.unsynced
            .iter()
            .any(|change| !durable_up_to.is_durable(change.time, change.journal_time))
    }

    /// Sets the entry `name` to the inode `to`, or removes the entry if `to` is `None`. Records the change as unsynced.
    pub fn set_entry(&mut self, name: &[u8], to: Option<InodeId>, time: DiskTime, journal_time: DiskTime) {
        let before = self.replace_entry(name, to);
        self.unsynced.push_back(EntryChange {
            name: name.to_vec(),
            before,
            time,
            journal_time,
        });
    }

    fn replace_entry(&mut self, name: &[u8], to: Option<InodeId>) -> Option<InodeId> {
        match to {
            Some(id) => self.entries.insert(name.to_vec(), id),
            None => self.entries.remove(name),
        }
    }

    /// Removes the entry of a subdirectory that is also linked elsewhere, without recording a change.
    pub fn remove_duplicate(&mut self, name: &[u8]) {
        self.entries.remove(name);
    }

    /// Discards the undo records of changes that have become durable. Returns the inodes that those changes unlinked.
    pub fn discard_durable_undo(&mut self, durable_up_to: &DurableHorizon) -> Vec<InodeId> {
        let durable = self
            .unsynced
            .iter()
            .take_while(|change| durable_up_to.is_durable(change.time, change.journal_time))
            .count();
        self.unsynced
            .drain(..durable)
            .filter_map(|change| change.before)
            .collect()
    }

    /// Makes all changes durable. Returns the inodes that those changes unlinked.
    pub fn sync(&mut self) -> Vec<InodeId> {
        self.unsynced.drain(..).filter_map(|change| change.before).collect()
    }

    /// Simulates a power loss and returns the number of lost changes. If torn writes are enabled, `torn` holds the seed
    /// that selects which unsynced changes survive.
    pub fn lose_power(&mut self, durable_up_to: &DurableHorizon, torn: Option<u64>) -> u64 {
        // Undo all unsynced changes, newest first.
        let mut surviving = Vec::new();
        let mut lost = 0;
        while let Some(change) = self.unsynced.pop_back() {
            let after = self.replace_entry(&change.name, change.before);

            // Derive the random choice from the timestamp. The two halves of a rename share a timestamp, so they
            // survive or are lost together.
            let wins_coin_toss = |seed| keyed_random(seed, change.time.as_nanos()) & 1 == 0;
            let survives_by_chance = !durable_up_to.is_ordered && torn.is_some_and(wins_coin_toss);
            if survives_by_chance || durable_up_to.is_durable(change.time, change.journal_time) {
                surviving.push((change.name, after));
            } else {
                lost += 1;
            }
        }

        // Redo those that survive, oldest first.
        for (name, after) in surviving.into_iter().rev() {
            self.replace_entry(&name, after);
        }
        lost
    }
}
