//! What a file system promises about a power loss: two models of loss, by name.

use super::draw::{below, draw};
use std::time::Duration;

/// What survives a power loss without a sync of its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Promise {
    /// What ext4 does with its defaults (`data=ordered`, `commit=5`, `auto_da_alloc`, delayed allocation), the milder one.
    ///
    /// * Names, lengths and freed ranges are in one journal, in their order. It is written every 5 s, and by each `fsync` of
    ///   something that has changed since: a new file's name comes with its `fsync`, and so does everything older.
    /// * Written bytes follow within 30 s (`vm.dirty_expire_centisecs`), or with the sync of their file.
    /// * A file that replaces another one by `rename`, or that was cut to nothing and closed, has its bytes written before the
    ///   journal says so: there is the old content or the new one, never an empty file.
    ///
    /// Sources: the kernel's `Documentation/admin-guide/ext4.rst`, options `commit`, `data` and `auto_da_alloc`; ext4(5);
    /// `fs/ext4/fsync.c`.
    #[default]
    Ext4,
    /// Only what POSIX promises: what was synced is durable, and nothing else. The name of a file is part of its folder, which
    /// has to be synced, too (fsync(2), *Description*).
    Posix,
}

impl Promise {
    /// Of bytes that no journal makes durable.
    pub(crate) const UNTIED: u64 = u64::MAX;
    /// How old the journal gets, and written bytes.
    const COMMIT: Duration = Duration::from_secs(5);
    const WRITE_BACK: Duration = Duration::from_secs(30);

    /// Both, by name.
    pub const ALL: [(&str, Promise); 2] = [("ext4", Promise::Ext4), ("posix", Promise::Posix)];

    /// The name.
    pub fn name(self) -> &'static str {
        Promise::ALL[usize::from(self == Promise::Posix)].0
    }

    /// What a change of names that is made at this moment is tied to.
    pub fn of_names(self, mark: u64) -> u64 {
        match self {
            Promise::Ext4 => mark,
            Promise::Posix => Promise::UNTIED,
        }
    }

    /// What is durable at `now` of a disk whose journal was written up to `committed`.
    pub fn reached(self, committed: u64, now: u64) -> Reached {
        let before = |age: Duration| now.saturating_sub(age.as_nanos() as u64);
        match self {
            Promise::Ext4 => Reached {
                journal: committed.max(before(Promise::COMMIT)),
                bytes: before(Promise::WRITE_BACK),
                is_ordered: true,
            },
            Promise::Posix => Reached { journal: 0, bytes: 0, is_ordered: false },
        }
    }
}

/// How far a disk has got by itself. Moments are in nanoseconds; 0 is before all of them.
#[derive(Debug, Clone, Copy)]
pub struct Reached {
    /// The journal has everything up to this moment.
    pub journal: u64,
    /// So have the written bytes.
    pub bytes: u64,
    /// Whether no file gets longer before its bytes are there.
    pub is_ordered: bool,
}

impl Reached {
    /// Nothing gets durable by itself, and a disk that tears may have anything since this moment.
    pub fn synced(at: u64) -> Reached {
        Reached { journal: at, bytes: 0, is_ordered: false }
    }

    /// The same, of a disk that tears: the journal was written up to some moment since, and not beyond it.
    pub fn torn(self, seed: u64, now: u64) -> Reached {
        let journal = self.journal + below(draw(seed, 0), now.saturating_sub(self.journal) + 1);
        Reached { journal, ..self }
    }

    /// Whether a change is durable that was made at `mark` and is tied to the journal up to `tied`.
    pub fn has(&self, mark: u64, tied: u64) -> bool {
        tied <= self.journal || mark <= self.bytes
    }
}
