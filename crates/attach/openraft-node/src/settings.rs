//! openraft's configuration for the settings of a scenario.

use openraft::{Config, SnapshotPolicy};
use schism_run::systems::Deployment;
use schism_trace::time::DurationExt;

/// Returns the configuration of every node of `deployment`. `defaults` has the values that it leaves to the system.
///
/// # Panics
/// Panics if the timeouts are not valid. Scenario validation rules this out.
pub fn openraft_config(deployment: &Deployment, defaults: Config) -> Config {
    let (election_min, election_max) = deployment.election_timeout;

    let config = Config {
        cluster_name: "schism".to_owned(),
        heartbeat_interval: deployment.heartbeat.whole_millis(),
        election_timeout_min: election_min.whole_millis(),
        election_timeout_max: election_max.whole_millis(),
        snapshot_policy: deployment
            .snapshot_entries
            .map_or(defaults.snapshot_policy, SnapshotPolicy::LogsSinceLast),
        max_in_snapshot_log_to_keep: deployment
            .retained_entries
            .unwrap_or(defaults.max_in_snapshot_log_to_keep),
        max_payload_entries: deployment.entries_per_message.unwrap_or(defaults.max_payload_entries),
        enable_pre_vote: deployment.pre_vote,
        ..defaults
    };

    schism_raft_network::config::complete(config).expect("scenario timeouts are validated")
}
