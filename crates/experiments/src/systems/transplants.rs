//! Planted bugs that do not depend on the engine, in the store on other engines.

use super::planted::Bug;
use schism::run::System;
use schism::run::system::Made;
use schism::systems::Deployment;
use std::sync::LazyLock;

const BUGS: [Bug; 8] = [
    Bug::RaftAmnesia,
    Bug::AcknowledgedBeforeSync,
    Bug::SyncErrorIgnored,
    Bug::BlankStart,
    Bug::SnapshotWithoutSessions,
    Bug::RetryAppliedAgain,
    Bug::RefusedAfterAppend,
    Bug::ReadWithoutReadIndex,
];

type Constructor = fn(&Deployment, Bug) -> Made;

/// The engines of this build.
const ENGINES: &[(&str, Constructor)] = &[
    #[cfg(feature = "openraft-0-10")]
    ("raft-0.10", |deployment, bug| super::raft_0_10::Raft010Cluster::bugged(deployment, bug).into()),
    #[cfg(feature = "engines")]
    ("raft-rs", |deployment, bug| super::engines::raft_rs::RaftRsCluster::bugged(deployment, bug).into()),
];

/// Each bug on each engine, such as `raft-rs-amnesia`, ordered by name.
pub(crate) static SYSTEMS: LazyLock<Vec<System>> = LazyLock::new(|| {
    let on_engine = |&(engine, make): &(&str, Constructor)| {
        BUGS.map(|bug| super::bugged(name(engine, bug).leak(), "raft", move |_, deployment| make(deployment, bug)))
    };
    let mut systems: Vec<System> = ENGINES.iter().flat_map(on_engine).collect();
    systems.sort();
    systems
});

fn name(engine: &str, bug: Bug) -> String {
    format!("{engine}-{}", bug.name().trim_start_matches("raft-"))
}

/// The system with `bug` on `engine`.
#[cfg(test)]
pub(crate) fn system(engine: &str, bug: Bug) -> System {
    *SYSTEMS.iter().find(|system| system.name() == name(engine, bug)).expect("the bug is planted in this engine")
}
