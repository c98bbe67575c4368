//! Log and value caches that are deliberately never invalidated, and log reads that check for gaps.

use openraft::{OptionalSend, RaftLogReader};
use schism::host::lock;
use schism::kv::{Key, Value};
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::type_config::Entry;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

/// The log cache for [`Bug::LogCacheKept`](crate::systems::injected_bugs::Bug::LogCacheKept). Holds the first entry
/// read at each index.
pub(crate) type EntryCache = Arc<Mutex<BTreeMap<u64, Entry>>>;

/// Reads a range of entries. Returns a storage error, which stops the node, if the range is reversed or incomplete.
/// openraft would otherwise panic or continue with incomplete data.
pub(crate) async fn read_contiguous<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
    log: &mut LogStore,
    range: RB,
) -> io::Result<Vec<Entry>> {
    let (Bound::Included(&from), Bound::Excluded(&end)) = (range.start_bound(), range.end_bound()) else {
        return log.try_get_log_entries(range).await;
    };
    let entries = log.try_get_log_entries(from..end.max(from)).await?;
    if from + entries.len() as u64 != end {
        return Err(io::Error::other(format!("the log has only {} of the entries {from}..{end}", entries.len())));
    }
    Ok(entries)
}

/// The value cache for [`Bug::ValueCacheKept`](crate::systems::injected_bugs::Bug::ValueCacheKept). Holds the value of
/// each key as of the last applied entry that wrote it.
#[derive(Clone, Default)]
pub(crate) struct ValueCache(Arc<Mutex<BTreeMap<Key, Option<Value>>>>);

impl ValueCache {
    /// Stores the values written by applied entries.
    pub(crate) fn update(&self, values: &[(Key, Option<Value>)]) {
        lock(&self.0).extend(values.iter().copied());
    }

    /// Returns the cached value, which may be stale, or `None` if no entry has written `key` since the process started.
    pub(crate) fn get(&self, key: Key) -> Option<Option<Value>> {
        lock(&self.0).get(&key).copied()
    }
}
