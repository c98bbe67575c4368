//! A model of file contents and their durability across power loss. It is shared by the simulated disks and by the
//! `schism-files` file system.
//!
//! * [`content`]: sparse file contents. [`mod@file`]: a file that tracks its unsynced changes.
//! * [`crash_model`]: the rules for which data becomes durable without a sync.
//! * [`faults`]: other disk faults and the operations that they affect.
//! * [`random`]: the seeded randomness for torn writes.

pub mod content;
pub mod crash_model;
pub mod faults;
pub mod file;
pub mod random;
