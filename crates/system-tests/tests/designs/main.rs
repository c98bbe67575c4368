//! The tests of the other replication designs, the other consensus libraries and the injected bugs.

mod consensus_libraries;
mod database_crash_recovery;
mod effective_timeouts;
mod injected_bugs;
mod membership;
mod primary_backup;
mod quorum;
mod recording_replay;
mod repeated_writes;
mod runs;
