//! The options of openraft on which the network relies.

use crate::network::MAX_APPEND_HEARTBEATS;
use openraft::network::RPCOption;
use openraft::{Config, ConfigError};
use std::time::Duration;

/// Sets the options that follow from the heartbeat interval and the election timeouts of `config`, and enables pre-vote
/// unless `config` decides otherwise.
///
/// # Errors
/// Returns an error if openraft rejects the configuration.
pub fn complete(config: Config) -> Result<Config, ConfigError> {
    let heartbeat_ms = config.heartbeat_interval;
    // A recent append replaces a heartbeat, as long as the two stay within an election timeout.
    let heartbeat_min_interval = heartbeat_ms.min(config.election_timeout_min.saturating_sub(heartbeat_ms)) / 2;
    let backoff = Duration::from_millis(heartbeat_ms) / 2;

    let config = Config {
        heartbeat_min_interval: Some(heartbeat_min_interval),
        // A part of a snapshot is sent again at this interval, but may take much longer to arrive.
        install_snapshot_timeout: config.election_timeout_min,
        // A node that cannot win an election does not depose the leader (Raft dissertation, section 9.6).
        enable_pre_vote: config.enable_pre_vote.or(Some(true)),
        // By default, a restarted leader skips the pre-vote, and so can depose its successor.
        enable_leader_restore: Some(false),
        // Retry an unreachable node at a constant rate. The transport already backs off between connections.
        backoff: Some(format!("{0}us ...{0}us", backoff.as_micros())),
        ..config
    };
    config.validate()
}

/// Returns the time after which a node with `config` abandons a request to another.
pub fn max_round_trip(config: &Config) -> Duration {
    let vote_timeout = RPCOption::new(Duration::from_millis(config.election_timeout_min)).soft_ttl();
    let append_timeout = Duration::from_millis(config.heartbeat_interval) * MAX_APPEND_HEARTBEATS;
    vote_timeout.min(append_timeout)
}
