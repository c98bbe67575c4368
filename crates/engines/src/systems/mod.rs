//! The replicated key-value store on additional engines, and systems with injected bugs.
//!
//! * [`injected_bugs`]: injected bugs, each exposed as a separate system.
//! * `engines` (features `raft-rs` and `engines`): the store on raft-rs and OmniPaxos.
//! * `effective_timeouts`: the timeouts that all engines share.
//! * `bug_injection_hooks`: the engine-independent node behaviour that injected bugs override.
//! * `injected_bug_ports`: a subset of the injected bugs on raft-rs.

pub(crate) mod bug_injection_hooks;
#[cfg(feature = "raft-rs")]
mod effective_timeouts;
#[cfg(feature = "raft-rs")]
mod engines;
#[cfg(feature = "raft-rs")]
mod injected_bug_ports;
pub mod injected_bugs;
#[cfg(all(test, feature = "engines", feature = "openraft"))]
mod tests;

use schism::run::System;
use schism::run::system_registry::{SystemDescriptor, SystemInstance};
use schism::scenario::Scenario;
use schism::systems::Deployment;

/// Defines systems. Each entry gives the constant, the required feature, the name, the cluster constructor, and the
/// system whose expectations apply.
macro_rules! systems {
    ($($(#[$attribute:meta])* $system:ident if $feature:tt = $name:literal, $make:expr, as $expectations_from:literal;)*) => {
        $($(#[$attribute])* #[cfg(feature = $feature)] pub const $system: System = System::new(&SystemDescriptor {
            name: $name,
            factory: &|_, deployment| $make(deployment).into(),
            expectations_from: Some($expectations_from),
            program: None,
        });)*

        /// The store on each additional engine in this build.
        pub const ENGINES: &[System] = &[$(#[cfg(feature = $feature)] $system),*];
    };
}

systems! {
    /// The replicated store on TiKV's raft-rs.
    RAFT_RS if "raft-rs" = "raft-rs", engines::raft_rs::RaftRsCluster::new, as "raft";
    /// The store on raft-rs with an election timeout chosen once per process.
    RAFT_RS_FIXED_TIMEOUT if "raft-rs" =
        "raft-rs-fixed-timeout", engines::raft_rs::RaftRsCluster::with_fixed_election_timeout, as "raft-rs-fixed-timeout";
    /// The store on raft-rs, configured to follow the Raft paper and recording all the state of its figure 2.
    RAFT_PAPER if "raft-rs" = "raft-paper", engines::raft_rs::RaftRsCluster::following_paper, as "raft-paper";
    /// Like `raft-paper`, but a leader commits entries of earlier terms by counting replicas (Raft paper, figure 8).
    RAFT_PAPER_FIGURE_8 if "raft-rs" =
        "raft-paper-figure-8", engines::raft_rs::RaftRsCluster::with_figure_8_bug, as "raft-paper";
    /// The replicated store on OmniPaxos.
    OMNIPAXOS if "engines" = "omnipaxos", engines::omnipaxos::OmniPaxosCluster::new, as "raft";
}

/// Creates a system with an injected bug. The system inherits the expectations of `expectations_from`. The descriptor
/// is leaked, so call this only once per system.
fn system_with_bug(
    name: &'static str,
    expectations_from: &'static str,
    factory: impl Fn(&Scenario, &Deployment) -> SystemInstance + Sync + 'static,
) -> System {
    let descriptor = SystemDescriptor {
        name,
        factory: Box::leak(Box::new(factory)),
        expectations_from: Some(expectations_from),
        program: None,
    };
    System::new(Box::leak(Box::new(descriptor)))
}

/// Registers every system of this crate so that it can be selected by name.
pub fn register_systems() {
    System::register(ENGINES.iter().copied());
    System::register(injected_bugs::systems_with_bugs());
    #[cfg(feature = "raft-rs")]
    System::register(injected_bug_ports::SYSTEMS.iter().copied());
}
