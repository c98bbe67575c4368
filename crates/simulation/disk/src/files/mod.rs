//! An in-memory file system that loses unsynced data on power loss. Linux only.
//!
//! * [`SimFile`](crate::sim_file::SimFile) models the durability of file contents, and `sim_directory` that of directory
//!   entries.
//! * [`file_system`]: the file system operations.
//! * [`sync_and_power_loss`]: syncs and power loss.
//! * [`mount`]: mounts the file system so that any program can use it.
//!
//! File attributes (owner, permissions, times) are never lost. Extended attributes are not supported.

pub mod file_system;
pub mod mount;
mod sim_directory;
pub mod sync_and_power_loss;

#[cfg(test)]
mod tests;
