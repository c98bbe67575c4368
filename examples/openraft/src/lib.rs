//! A replicated bank on openraft.
//!
//! * [`Accounts`] and [`Command`] are the business logic.
//! * [`Ledger`] is the state machine, which applies commands and stores snapshots.
//! * [`FileLog`] stores the vote and the log.
//!
//! The package in `server/` adds the network and a client.

mod accounts;
mod files;
mod ledger;
mod log;

pub use accounts::{Accounts, Command, Outcome, Rejection};
pub use ledger::{Ledger, SnapshotBuilder};
pub use log::FileLog;

use openraft::errors::{LinearizableReadError, RaftError};
use openraft::storage::RaftStateMachine;
use openraft::{Config, Raft, ReadPolicy};

openraft::declare_raft_types!(
    /// The bank's types for openraft. Only entries with a command have an outcome.
    pub TypeConfig: D = Command, R = Option<Outcome>
);

/// Returns the configuration of every node.
pub fn raft_config() -> Config {
    Config {
        heartbeat_interval: 250,
        election_timeout_min: 1000,
        election_timeout_max: 2000,
        enable_pre_vote: Some(true),
        // `FileLog::append` waits for its sync. Without this setting, a series of writes delays replication.
        broadcast_submitted_on_append: Some(true),
        ..Config::default()
    }
}

/// Waits until this node has applied every write that was acknowledged before the call. A read of
/// [`Ledger::accounts`] that follows is linearizable.
///
/// # Errors
///
/// Fails unless a quorum confirms that this node is the leader.
pub async fn confirm_leadership(
    raft: &Raft<TypeConfig, impl RaftStateMachine<TypeConfig>>,
) -> Result<(), RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> {
    raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
    Ok(())
}
