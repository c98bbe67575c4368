//! The result of a failed comparison with the storage contract.

use schism_trace::{LogPosition, StorageItem};

/// A read that contradicts what was stored. If the positions are equal, the content differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StorageMismatch {
    pub item: StorageItem,
    pub found: Option<LogPosition>,
    pub expected: Option<LogPosition>,
}

impl StorageMismatch {
    pub(super) fn new(item: StorageItem, found: Option<LogPosition>, expected: Option<LogPosition>) -> StorageMismatch {
        StorageMismatch { item, found, expected }
    }
}
