//! Crash models, which define the data that survives a power loss.

use super::keyed_random::{keyed_random, scale_below};
use super::time::DiskTime;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The rules for which unsynced data survives a power loss.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CrashModel {
    /// The behaviour of ext4 with default options (`data=ordered`, `commit=5`, `auto_da_alloc`, delayed allocation). A
    /// power loss destroys less data in this model than in `Posix`.
    ///
    /// * Directory entries, lengths and freed ranges are journalled in order. The journal is committed every 5 s and by
    ///   each `fsync` of a file that has changed since the last commit. An `fsync` of a new file therefore also
    ///   persists its name and all earlier journal entries.
    /// * Data is written back within 30 s (`vm.dirty_expire_centisecs`), or when its file is synced.
    /// * If a file replaces another through `rename`, or is truncated to zero and closed, its data is written before
    ///   the journal records the change. The result is the old or the new content, never an empty file.
    /// * A torn append may end at any block boundary (Pillai et al., OSDI 2014, table 1). Only newly allocated blocks
    ///   are written before the length. Bytes that were appended to the file's last block may therefore read as zeros,
    ///   however short the append is (Bornholt et al., ASPLOS 2016, the prefix-append litmus test).
    ///
    /// Sources: the options `commit`, `data` and `auto_da_alloc` in the kernel's `Documentation/admin-guide/ext4.rst`;
    /// ext4(5); `fs/ext4/fsync.c`; `ext4_da_should_update_i_disksize` in `fs/ext4/inode.c`.
    #[default]
    Ext4,
    /// Only the guarantees of POSIX: nothing is durable until it is synced. A file's name belongs to its directory,
    /// which must be synced separately (fsync(2), *Description*). A torn append may end at any byte, and any sector of
    /// it may hold zeros or garbage, as on ext2 or with `data=writeback`.
    Posix,
}

#[doc(hidden)]
impl CrashModel {
    /// The journal time of a change that no journal commit makes durable.
    pub(crate) const NOT_JOURNALLED: DiskTime = DiskTime::NEVER;
    /// The maximum ages of uncommitted journal entries and of dirty data, respectively.
    const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
    const WRITEBACK_DELAY: Duration = Duration::from_secs(30);

    /// Returns the journal time of a metadata change made at `time`. The change becomes durable once the journal has
    /// been committed up to the returned time.
    pub fn metadata_journal_time(self, time: DiskTime) -> DiskTime {
        match self {
            CrashModel::Ext4 => time,
            CrashModel::Posix => CrashModel::NOT_JOURNALLED,
        }
    }

    /// Returns the horizon that determines which changes are durable at time `now`. `committed` is the time of the last
    /// explicit journal commit.
    pub fn durable_horizon(self, committed: DiskTime, now: DiskTime) -> DurableHorizon {
        match self {
            CrashModel::Ext4 => DurableHorizon {
                journal_time: committed.max(now - CrashModel::COMMIT_INTERVAL),
                writeback_time: now - CrashModel::WRITEBACK_DELAY,
                is_ordered: true,
            },
            CrashModel::Posix => DurableHorizon {
                journal_time: DiskTime::ZERO,
                writeback_time: DiskTime::ZERO,
                is_ordered: false,
            },
        }
    }
}

/// The times up to which changes have become durable without a sync.
#[derive(Debug, Clone, Copy)]
pub struct DurableHorizon {
    /// The time up to which the journal is committed.
    pub journal_time: DiskTime,
    /// The time up to which data has been written back.
    pub writeback_time: DiskTime,
    /// Whether newly allocated blocks are written before the length of their file is updated.
    pub is_ordered: bool,
}

impl DurableHorizon {
    /// Returns the horizon of a disk that was synced at `time` and writes nothing back on its own.
    pub fn synced_at(time: DiskTime) -> DurableHorizon {
        DurableHorizon {
            journal_time: time,
            writeback_time: DiskTime::ZERO,
            is_ordered: false,
        }
    }

    /// Moves the time of the last journal commit forward to a random time no later than `now`. This models a power loss
    /// with torn writes.
    pub fn with_torn_journal(self, seed: u64, now: DiskTime) -> DurableHorizon {
        let uncommitted_ns = now.as_nanos().saturating_sub(self.journal_time.as_nanos());
        let progress = Duration::from_nanos(scale_below(keyed_random(seed, 0), uncommitted_ns + 1));
        let journal_time = self.journal_time + progress;
        DurableHorizon { journal_time, ..self }
    }

    /// Returns `true` if a change made at `time` is durable. A change is durable if it has been written back, or if the
    /// journal has been committed up to `journal_time`.
    pub fn is_durable(&self, time: DiskTime, journal_time: DiskTime) -> bool {
        journal_time <= self.journal_time || time <= self.writeback_time
    }
}
