//! Log and value caches that are deliberately never invalidated, and log reads that check for gaps.

use openraft::{AnyError, OptionalSend, RaftLogReader, StorageIOError};
use schism::host::lock;
use schism::kv::{Key, Value};
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::type_config::{Entry, StorageError, TypeConfig};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

/// The log cache for [`Bug::LogCacheKept`](crate::systems::injected_bugs::Bug::LogCacheKept). Holds the first entry
/// read at each index.
pub(crate) type EntryCache = Arc<Mutex<BTreeMap<u64, Entry>>>;

/// Reads a range of entries. Returns a storage error, which stops the node, if the range is reversed or has a gap.
/// openraft would otherwise panic or continue with incomplete data.
pub(crate) async fn read_contiguous<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
    log: &mut LogStore,
    range: RB,
) -> Result<Vec<Entry>, StorageError> {
    let read_error = |message: String| StorageError::from(StorageIOError::read_logs(AnyError::error(message)));
    if let (Bound::Included(from), Bound::Excluded(end)) = (range.start_bound(), range.end_bound())
        && from > end
    {
        return Err(read_error(format!("invalid log range {from}..{end}")));
    }
    let entries = log.try_get_log_entries(range).await?;
    let gap = entries.windows(2).find(|pair| pair[0].log_id.index + 1 != pair[1].log_id.index);
    match gap {
        Some(pair) => {
            Err(read_error(format!("the entries between {} and {} are missing", pair[0].log_id, pair[1].log_id)))
        }
        None => Ok(entries),
    }
}

/// The log reader used for replication.
pub(crate) struct CachingLogReader {
    inner: LogStore,
    cache: Option<EntryCache>,
}

impl CachingLogReader {
    /// Creates a reader for `inner` that prefers entries from `cache`, if given.
    pub(crate) fn new(inner: LogStore, cache: Option<EntryCache>) -> CachingLogReader {
        CachingLogReader { inner, cache }
    }
}

impl RaftLogReader<TypeConfig> for CachingLogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let entries = read_contiguous(&mut self.inner, range).await?;
        let Some(cache) = &self.cache else { return Ok(entries) };
        let mut cache = lock(cache);
        // Bug: a truncated entry stays cached and hides its replacement.
        Ok(entries.into_iter().map(|entry| cache.entry(entry.log_id.index).or_insert(entry).clone()).collect())
    }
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
