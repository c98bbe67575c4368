//! The loss of client sessions, which several injected bugs share.

use schism_kv::kv::KvStore;
use std::collections::BTreeMap;

/// Removes `session`, so that its last command is applied again if it is retried.
pub(crate) fn forget_session(store: &mut KvStore, session: u64) {
    let mut sessions = store.sessions().clone();
    sessions.remove(&session);
    *store = KvStore::from_parts(store.values().clone(), sessions);
}

/// Removes all sessions, and keeps the values.
pub(crate) fn forget_all_sessions(store: &mut KvStore) {
    *store = KvStore::from_parts(store.values().clone(), BTreeMap::new());
}
