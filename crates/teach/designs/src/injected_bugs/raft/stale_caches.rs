//! Log and value caches that are deliberately never invalidated.

use schism_kv::raft::type_config::Entry;
use schism_sim::host::lock;
use schism_trace::kv::{Key, Value};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The log cache for [`Bug::LogCacheKept`](crate::injected_bugs::Bug::LogCacheKept). Holds the first entry
/// read at each index.
pub(crate) type EntryCache = Arc<Mutex<BTreeMap<u64, Entry>>>;

/// The value cache for [`Bug::ValueCacheKept`](crate::injected_bugs::Bug::ValueCacheKept). Holds the value of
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
