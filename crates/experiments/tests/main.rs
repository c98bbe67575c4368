//! The integration tests of this crate, built as one binary.

mod commands;
mod databases;
mod injected_bugs;
mod recordings;
mod upstream;
