//! Engine-independent injected bugs, ported to the store on raft-rs.

use super::engines::raft_rs::RaftRsCluster;
use super::injected_bugs::Bug;
use schism_core::run::System;
use std::sync::OnceLock;

const PORTED_BUGS: [Bug; 8] = [
    Bug::RaftAmnesia,
    Bug::AcknowledgedBeforeSync,
    Bug::SyncErrorIgnored,
    Bug::BlankStart,
    Bug::SnapshotWithoutSessions,
    Bug::RetryAppliedAgain,
    Bug::RefusedAfterAppend,
    Bug::ReadWithoutReadIndex,
];

/// Returns one system for each bug, such as `bug:raft-rs-amnesia`, sorted by name.
pub(crate) fn systems() -> [System; PORTED_BUGS.len()] {
    static SYSTEMS: OnceLock<[System; PORTED_BUGS.len()]> = OnceLock::new();
    *SYSTEMS.get_or_init(build_systems)
}

fn build_systems() -> [System; PORTED_BUGS.len()] {
    let mut systems = PORTED_BUGS.map(|bug| {
        let name = format!("raft-rs-{}", bug.name().trim_start_matches("raft-"));
        super::system_with_bug(&name, bug.info().description, "raft", move |_, deployment| {
            RaftRsCluster::with_bug(deployment, bug).into()
        })
    });
    systems.sort();
    systems
}
