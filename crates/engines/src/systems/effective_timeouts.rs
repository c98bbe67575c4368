//! The timeouts that the built-in `raft` system effectively has. The other engines are configured to match them, so
//! that a comparison measures the engines and not their interpretations of the same settings.
//!
//! The sources below refer to openraft 0.10.2. `docs/results/engines.md` lists the differences that remain.

use schism_core::systems::Deployment;
use std::time::Duration;

/// Returns the leader lease: the time after a leader's last message during which a follower refuses to vote. Its
/// election timeout starts only afterwards (`src/engine/engine_config.rs:60`, `src/engine/engine_impl.rs:1154`).
pub(super) fn leader_lease(deployment: &Deployment) -> Duration {
    deployment.election_timeout.1
}
