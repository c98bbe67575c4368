//! The documented exit codes of the executable.
#![allow(dead_code, reason = "several test executables share this file")]

pub(crate) const OK: i32 = 0;
pub(crate) const VIOLATION: i32 = 1;
pub(crate) const INCONCLUSIVE: i32 = 2;
pub(crate) const USAGE: i32 = 64;
pub(crate) const BAD_INPUT: i32 = 65;
pub(crate) const HARNESS: i32 = 70;
