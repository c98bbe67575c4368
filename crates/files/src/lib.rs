//! An in-memory file system that loses unsynced data on power loss. Linux only.
//!
//! * [`schism_disk`] models the durability of file contents, and `directory` that of directory entries.
//! * [`file_system`]: the file system operations. [`durability`]: syncs and power loss.
//! * [`mount`]: mounts the file system so that any program can use it.
//!
//! File attributes (owner, permissions, times) are never lost. Extended attributes are not supported.
#![cfg(target_os = "linux")]

mod directory;
pub mod durability;
pub mod file_system;
pub mod mount;

pub use schism_disk::{crash_model, faults};

#[cfg(test)]
mod tests;
