//! Engine-independent injected bugs, ported to the store on the additional engines.

use super::injected_bugs::Bug;
use schism::run::System;
use schism::run::system_registry::SystemInstance;
use schism::systems::Deployment;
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

type Constructor = fn(&Deployment, Bug) -> SystemInstance;

/// The engines enabled in this build.
const ENGINES: &[(&str, Constructor)] = &[
    #[cfg(feature = "openraft-0-10")]
    ("raft-0.10", |deployment, bug| super::raft_0_10::Raft010Cluster::with_bug(deployment, bug).into()),
    #[cfg(feature = "raft-rs")]
    ("raft-rs", |deployment, bug| super::engines::raft_rs::RaftRsCluster::with_bug(deployment, bug).into()),
];

/// One system for each combination of bug and engine, such as `raft-rs-amnesia`, sorted by name.
pub(crate) static SYSTEMS: LazyLock<Vec<System>> = LazyLock::new(|| {
    let on_engine = |&(engine, make): &(&str, Constructor)| {
        PORTED_BUGS.map(|bug| {
            super::system_with_bug(system_name(engine, bug).leak(), "raft", move |_, deployment| make(deployment, bug))
        })
    };
    let mut systems: Vec<System> = ENGINES.iter().flat_map(on_engine).collect();
    systems.sort();
    systems
});

fn system_name(engine: &str, bug: Bug) -> String {
    format!("{engine}-{}", bug.name().trim_start_matches("raft-"))
}

/// Returns the system that has `bug` on `engine`.
#[cfg(test)]
pub(crate) fn system(engine: &str, bug: Bug) -> System {
    *SYSTEMS
        .iter()
        .find(|system| system.name() == system_name(engine, bug))
        .expect("the bug should be ported to this engine")
}
