//! The replicated store on other engines, and systems with planted bugs.
//!
//! * [`planted`]: switchable bugs, each of which makes a system of its own.
//! * `engines` (feature `engines`): the store on other people's engines.
//! * `raft_0_10` (feature `openraft-0-10`): the store on an alpha of openraft 0.10.
//! * `rules`: what a node does beside its engine. `transplants`: some of the bugs, in the store on other engines.

#[cfg(feature = "engines")]
mod engines;
pub mod planted;
#[cfg(feature = "openraft-0-10")]
mod raft_0_10;
pub(crate) mod rules;
mod transplants;

use schism::run::System;
use schism::run::system::{Made, Record};
use schism::scenario::Scenario;
use schism::systems::Deployment;

/// Each line: the constant with its documentation, the feature that it needs, the name, and what makes a cluster of it.
macro_rules! systems {
    ($($(#[$what:meta])* $system:ident if $feature:tt = $name:literal, $make:expr, as $promises:literal;)*) => {
        $($(#[$what])* #[cfg(feature = $feature)] pub const $system: System = System::new(&Record {
            name: $name,
            make: &|_, deployment| $make(deployment).into(),
            promises_as: Some($promises),
            program: None,
        });)*

        /// The store on each of the other engines.
        pub(crate) const ENGINES: &[System] = &[$(#[cfg(feature = $feature)] $system),*];
    };
}

systems! {
    /// The replicated store on tikv's raft.
    RAFT_RS if "engines" = "raft-rs", engines::raft_rs::RaftRsCluster::new, as "raft";
    /// The same, but a process draws its election time-out once, as openraft 0.9 does.
    RAFT_RS_DRAWN_ONCE if "engines" =
        "raft-rs-drawn-once", engines::raft_rs::RaftRsCluster::drawn_once, as "raft-rs-drawn-once";
    /// The replicated store on an alpha of openraft 0.10.
    RAFT_0_10 if "openraft-0-10" = "raft-0.10", raft_0_10::Raft010Cluster::new, as "raft";
    /// The same, but a leader that restarts goes on leading in its term, as this alpha has it by default.
    RAFT_0_10_RESTORED if "openraft-0-10" =
        "raft-0.10-restored", raft_0_10::Raft010Cluster::restored, as "raft-0.10-restored";
    /// The replicated store on omnipaxos.
    OMNIPAXOS if "engines" = "omnipaxos", engines::omnipaxos::OmniPaxosCluster::new, as "raft";
}

/// A system with a planted bug, which makes the promises of the one without it. Called once for each.
fn bugged(
    name: &'static str,
    promises_as: &'static str,
    make: impl Fn(&Scenario, &Deployment) -> Made + Sync + 'static,
) -> System {
    let record = Record { name, make: Box::leak(Box::new(make)), promises_as: Some(promises_as), program: None };
    System::new(Box::leak(Box::new(record)))
}

/// Makes all of these known by their names.
pub fn register() {
    System::register(ENGINES.iter().copied());
    System::register(planted::systems());
    System::register(transplants::SYSTEMS.iter().copied());
}
