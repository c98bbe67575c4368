//! A Raft store with a write-ahead log.
