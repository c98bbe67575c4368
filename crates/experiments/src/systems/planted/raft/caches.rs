//! What is read of the log, and caches that keep what is no longer so.

use openraft::{AnyError, OptionalSend, RaftLogReader, StorageIOError};
use schism::host::lock;
use schism::kv::{Key, Value};
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::types::{Entry, StorageError, Types};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

/// Log entries by index, with [`Bug::LogCacheKept`](crate::systems::planted::Bug::LogCacheKept): each as it was first read.
pub(crate) type Entries = Arc<Mutex<BTreeMap<u64, Entry>>>;

/// Reads entries as long as they make sense. Otherwise the storage fails, which ends the node: openraft would go on with what it
/// gets, or panic.
pub(crate) async fn whole<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
    log: &mut LogStore,
    range: RB,
) -> Result<Vec<Entry>, StorageError> {
    let failed = |what: String| StorageError::from(StorageIOError::read_logs(AnyError::error(what)));
    if let (Bound::Included(from), Bound::Excluded(end)) = (range.start_bound(), range.end_bound())
        && from > end
    {
        return Err(failed(format!("entries are asked for from {from} back to {end}")));
    }
    let entries = log.try_get_log_entries(range).await?;
    let gap = entries.windows(2).find(|two| two[0].log_id.index + 1 != two[1].log_id.index);
    match gap {
        Some(two) => Err(failed(format!("the entries between {} and {} are missing", two[0].log_id, two[1].log_id))),
        None => Ok(entries),
    }
}

/// Reads the log for the followers.
pub(crate) struct Reader {
    inner: LogStore,
    cache: Option<Entries>,
}

impl Reader {
    /// Reads from `inner`, and from the cache if there is one.
    pub(crate) fn new(inner: LogStore, cache: Option<Entries>) -> Reader {
        Reader { inner, cache }
    }
}

impl RaftLogReader<Types> for Reader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let entries = whole(&mut self.inner, range).await?;
        let Some(cache) = &self.cache else { return Ok(entries) };
        let mut cache = lock(cache);
        // The bug: an entry that was truncated is still here, and hides the one that took its place.
        Ok(entries.into_iter().map(|entry| cache.entry(entry.log_id.index).or_insert(entry).clone()).collect())
    }
}

/// What keys held when an entry last touched them, with [`Bug::ValueCacheKept`](crate::systems::planted::Bug::ValueCacheKept).
#[derive(Clone, Default)]
pub(crate) struct Values(Arc<Mutex<BTreeMap<Key, Option<Value>>>>);

impl Values {
    /// Takes over what applied entries left behind.
    pub(crate) fn follow(&self, values: &[(Key, Option<Value>)]) {
        lock(&self.0).extend(values.iter().copied());
    }

    /// What the key holds, or held; `None` if no entry has touched it since this process started.
    pub(crate) fn get(&self, key: Key) -> Option<Option<Value>> {
        lock(&self.0).get(&key).copied()
    }
}
