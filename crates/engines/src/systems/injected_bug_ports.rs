//! Engine-independent injected bugs, ported to the store on raft-rs.

use super::engines::raft_rs::RaftRsCluster;
use super::injected_bugs::Bug;
use schism_core::run::System;
use std::sync::LazyLock;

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

/// One system for each bug, such as `bug:raft-rs-amnesia`, sorted by name.
pub(crate) static SYSTEMS: LazyLock<[System; PORTED_BUGS.len()]> = LazyLock::new(|| {
    let mut systems = PORTED_BUGS.map(|bug| {
        let name = format!("raft-rs-{}", bug.name().trim_start_matches("raft-"));
        super::system_with_bug(&name, bug.info().description, "raft", move |_, deployment| {
            RaftRsCluster::with_bug(deployment, bug).into()
        })
    });
    systems.sort();
    systems
});
