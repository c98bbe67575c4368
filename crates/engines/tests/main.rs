//! The integration tests of this crate, built as one binary.

mod database_crash_recovery;
mod injected_bugs;
mod recording_replay;
