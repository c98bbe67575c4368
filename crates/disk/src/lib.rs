//! A model of file contents and their durability across power loss. It is shared by the simulated disks and by the
//! `schism-files` file system.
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

pub mod crash_model;
pub mod faults;
pub mod keyed_random;
pub mod lost_data;
pub mod sim_file;
pub mod sparse_content;
pub mod time;
