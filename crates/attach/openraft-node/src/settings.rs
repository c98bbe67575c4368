//! openraft's configuration for the settings of a scenario.

use crate::network::MAX_APPEND_HEARTBEATS;
use openraft::network::RPCOption;
use openraft::{Config, SnapshotPolicy};
use schism_run::systems::Deployment;
use schism_trace::time::DurationExt;
use std::time::Duration;

/// Returns the configuration of every node of `deployment`. `defaults` has the values that it leaves to the system.
///
/// # Panics
/// Panics if the timeouts are not valid. Scenario validation rules this out.
pub fn openraft_config(deployment: &Deployment, defaults: Config) -> Config {
    let heartbeat = deployment.heartbeat;
    let (election_min, election_max) = deployment.election_timeout;
    // A recent append replaces a heartbeat, as long as the two stay within an election timeout.
    let heartbeat_min_interval = heartbeat.min(election_min - heartbeat) / 2;

    let config = Config {
        cluster_name: "schism".to_owned(),
        heartbeat_interval: heartbeat.whole_millis(),
        heartbeat_min_interval: Some(heartbeat_min_interval.whole_millis()),
        election_timeout_min: election_min.whole_millis(),
        election_timeout_max: election_max.whole_millis(),
        snapshot_policy: deployment
            .snapshot_entries
            .map_or(defaults.snapshot_policy, SnapshotPolicy::LogsSinceLast),
        max_in_snapshot_log_to_keep: deployment
            .retained_entries
            .unwrap_or(defaults.max_in_snapshot_log_to_keep),
        max_payload_entries: deployment.entries_per_message.unwrap_or(defaults.max_payload_entries),
        // A snapshot is sent again at this interval, but may take much longer to arrive.
        install_snapshot_timeout: election_min.whole_millis(),
        // A node that cannot win an election does not depose the leader (Raft dissertation, section 9.6).
        enable_pre_vote: deployment.pre_vote.or(Some(true)),
        // By default, a restarted leader skips the pre-vote, and so can depose its successor.
        enable_leader_restore: Some(false),
        // Retry an unreachable node at a constant rate. The transport already backs off between connections.
        backoff: Some(format!("{0}us ...{0}us", (heartbeat / 2).as_micros())),
        ..defaults
    };

    config.validate().expect("scenario timeouts are validated")
}

/// Returns the time after which a node with `config` abandons a request to another.
pub fn max_round_trip(config: &Config) -> Duration {
    let vote_timeout = RPCOption::new(Duration::from_millis(config.election_timeout_min)).soft_ttl();
    let append_timeout = Duration::from_millis(config.heartbeat_interval) * MAX_APPEND_HEARTBEATS;
    vote_timeout.min(append_timeout)
}
