//! The integration tests of this crate, built as one binary.
//!
//! Tests that run a system belong here. A unit test would make cargo compile that system a second time.

mod consensus_libraries;
mod database_crash_recovery;
mod effective_timeouts;
mod injected_bugs;
mod membership;
mod primary_backup;
mod quorum;
mod recording_replay;
mod runs;
