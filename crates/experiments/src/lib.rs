//! Other consensus engines, planted bugs, and searches for failing schedules.
//!
//! * `cli` (feature `cli`): the commands that this crate adds.
//! * [`museum`]: bugs of published engines that nobody planted.
//! * `bugs` (feature `cli`): which planted bugs the testbed finds, and how fast.
//! * [`hunt`]: a guided search for failing schedules.
//! * [`table`]: systems times scenarios.
//! * [`systems`]: the same store on other engines, and with planted bugs.

#[cfg(feature = "cli")]
pub mod bugs;
#[cfg(feature = "cli")]
pub mod cli;
pub mod hunt;
pub mod museum;
pub mod systems;
pub mod table;
