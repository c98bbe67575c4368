//! All integration tests of this crate, one binary.

mod commands;
mod databases;
mod museum;
mod planted;
mod runs;
