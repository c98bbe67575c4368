//! A node's simulated disk.
//!
//! * [`block_device`] and [`sim_disk`]: the storage device interface and its simulated implementation.
//! * [`data_dir`]: a directory on the simulated disk, for services that use ordinary files.
//! * [`linux_namespaces`]: lets a program mount that directory without privileges.

pub mod block_device;
pub mod data_dir;
pub mod linux_namespaces;
pub mod sim_disk;
