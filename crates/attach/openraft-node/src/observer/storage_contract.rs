//! Checks the contract of openraft's storage traits: a node reads back what it has stored.
//!
//! A [`ContractChecker`] remembers what was written to a node's storage, across restarts, and
//! compares it with what the storage returns. Bad data is detected as soon as it is read, before it can lead to a
//! second leader. Examples are a vote that was lost in a restart, cached entries that survive a truncation, and a
//! snapshot whose membership is newer than the snapshot itself. A mismatch is recorded as an event, which the
//! `storage_contract` check reports. A correct storage implementation produces no such events.
//!
//! Uncertain state is not compared: entries that are being written or removed, the effects of failed calls, and entries
//! that were overwritten but not yet durable when the process crashed.

use super::expected_log::ExpectedLog;
use super::expected_state::ExpectedState;
use super::expected_votes::ExpectedVotes;
use super::storage_mismatch::StorageMismatch;
use schism_sim::host::{Host, lock};
use schism_trace::{EventKind, StorageCall, StorageItem};
use std::sync::{Arc, Mutex, MutexGuard};

/// The data written to a node's storage, across restarts.
#[derive(Default)]
struct ExpectedStorage {
    log: Mutex<ExpectedLog>,
    votes: Mutex<ExpectedVotes>,
    state: Mutex<ExpectedState>,
    /// The kinds of item for which a mismatch has been reported. Later mismatches are usually consequences of the
    /// first.
    reported: Mutex<Vec<StorageItem>>,
}

/// Compares what a node's storage returns with what was written to it.
#[derive(Clone)]
pub(super) struct ContractChecker {
    host: Host,
    expected: Arc<ExpectedStorage>,
}

impl ContractChecker {
    /// Returns the checker for the node on `host`. Its state survives restarts.
    pub(super) fn new(host: &Host) -> ContractChecker {
        ContractChecker {
            host: host.clone(),
            expected: host.observer_state(),
        }
    }

    pub(super) fn log(&self) -> MutexGuard<'_, ExpectedLog> {
        lock(&self.expected.log)
    }

    pub(super) fn votes(&self) -> MutexGuard<'_, ExpectedVotes> {
        lock(&self.expected.votes)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ExpectedState> {
        lock(&self.expected.state)
    }

    /// Records the `mismatch` that `call` has caused, unless one of the same kind has already been reported.
    pub(super) fn report(&self, call: StorageCall, mismatch: Option<StorageMismatch>) {
        let Some(StorageMismatch { item, found, expected }) = mismatch else {
            return;
        };

        let mut reported = lock(&self.expected.reported);
        if !reported.contains(&item) && !self.host.is_halted() {
            reported.push(item);
            self.host.record(EventKind::Misread {
                item,
                call,
                found,
                expected,
            });
        }
    }
}
