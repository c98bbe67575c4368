//! The tests of the stores with fixed inputs.
//!
//! Cargo runs test binaries in alphabetical order and stops at the first that fails. This one follows the property tests,
//! so that a bug is first reported as a minimal case with its replay command.

mod disk_storage;
mod raft_store;
mod readme;
mod regressions;
mod simulator_agreement;
