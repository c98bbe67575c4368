//! What a disk keeps and loses when the power fails or a fault strikes.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`sparse_content`]: sparse file contents.
//! * [`sim_file`]: a file that tracks its unsynced changes.
//! * [`lost_data`]: the description of what a file has lost.
//! * [`crash_model`]: the rules for which data becomes durable without a sync.
//! * [`faults`]: other disk faults and the operations that they affect.
//! * [`keyed_random`]: the seeded randomness for torn writes.
//! * [`time`]: the clock that orders changes.
//! * `files` (Linux only): a file system on this model, which unmodified programs use through FUSE.

pub mod crash_model;
pub mod faults;
#[cfg(target_os = "linux")]
pub mod files;
pub mod keyed_random;
pub mod lost_data;
pub mod sim_file;
pub mod sparse_content;
pub mod time;
