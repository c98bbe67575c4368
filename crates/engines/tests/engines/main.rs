//! The integration tests of this crate, built as one binary.

mod database_crash_recovery;
mod injected_bugs;
mod membership;
mod primary_backup;
mod quorum;
mod recording_replay;
