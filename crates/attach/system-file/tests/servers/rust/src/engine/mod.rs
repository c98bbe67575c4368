//! The storage engines. Each but `files` has a cargo feature of its name.

pub mod files;
#[cfg(feature = "fjall")]
pub mod fjall;
#[cfg(feature = "raft-engine")]
pub mod raft_engine;
#[cfg(feature = "redb")]
pub mod redb;

use crate::Result;
use std::path::Path;

/// The state of a write when it is acknowledged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    Synced,
    Unsynced,
}

/// A map of strings in a directory.
pub trait Engine: Send + Sized + 'static {
    /// Opens the map in `dir`, which exists and may be empty.
    ///
    /// Everything that it recovers must be durable, since the previous process may have crashed before a sync.
    fn open(dir: &Path) -> Result<Self>;

    fn get(&self, key: &str) -> Result<Option<String>>;

    fn put(&mut self, key: &str, value: &str, durability: Durability) -> Result<()>;
}
