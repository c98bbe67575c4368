//! Other consensus engines, planted bugs, and searches for failing schedules.
//!
//! * `cli` (feature `cli`): the commands that this crate adds.
//! * [`museum`]: bugs of published engines that nobody planted.
//! * `bugs` (feature `cli`): which planted bugs the testbed finds, and how fast.
//! * `hunt` (feature `cli`): a guided search for failing schedules.
//! * `table` (feature `cli`): systems times scenarios.
//! * [`systems`]: the same store on other engines, and with planted bugs.

#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "some code serves only the command"))]

#[cfg(feature = "cli")]
mod bugs;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "cli")]
mod hunt;
pub mod museum;
pub mod systems;
#[cfg(feature = "cli")]
mod table;
