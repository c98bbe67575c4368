//! The replicated key-value store with other designs, on other consensus libraries, and with injected bugs.
//!
//! * [`primary_backup`]: asynchronous, synchronous and lease-based primary-backup replication.
//! * [`quorum`]: leaderless replication with overlapping quorums.
//! * `node_states`: the state of the nodes of these designs, stored as rows.
//! * [`injected_bugs`]: injected bugs, each exposed as a separate system.
//! * `engines` (features `raft-rs` and `engines`): the store on raft-rs and OmniPaxos.
//! * `effective_timeouts`: the timeouts that all engines share.
//! * `injected_bug_ports`: a subset of the injected bugs on raft-rs.

#[cfg(feature = "raft-rs")]
mod effective_timeouts;
#[cfg(feature = "raft-rs")]
mod engines;
#[cfg(feature = "raft-rs")]
mod injected_bug_ports;
pub mod injected_bugs;
mod node_states;
pub mod primary_backup;
pub mod quorum;

#[cfg(feature = "raft-rs")]
use engines::raft_rs::RaftRsCluster;
use primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use schism_core::run::{System, SystemDescriptor, SystemKind};
use schism_core::scenario::{BUG_PREFIX, RunSettings};
use schism_core::systems::Deployment;
use schism_core::systems::registry::SystemInstance;

/// Defines a list of systems of one kind. Each entry gives the constant, the required feature, the name, the title, the
/// cluster constructor, and the system whose expectations apply.
macro_rules! systems {
    (#[$list_doc:meta] $list:ident: $kind:ident;
     $($(#[$doc:meta])* $system:ident $(if $feature:tt)? =
        $name:literal, $title:literal, $make:expr $(, as $parent:literal)?;)*) => {
        $($(#[$doc])* $(#[cfg(feature = $feature)])? pub const $system: System = System::new(&SystemDescriptor {
            name: $name,
            title: $title,
            kind: SystemKind::$kind,
            factory: &|_, deployment| $make(deployment).into(),
            // The first element is `None` only if the entry has no `as` clause.
            expectations_from: [$(Some($parent),)? None][0],
            program: None,
        });)*

        #[$list_doc]
        pub const $list: &[System] = &[$($(#[cfg(feature = $feature)])? $system),*];
    };
}

systems! {
    /// The replication designs without consensus.
    DESIGNS: Design;
    /// Primary-backup with asynchronous replication. The next node takes over if the primary stops responding.
    PRIMARY_BACKUP_ASYNC = "primary-backup-async", "Asynchronous replication with failover",
        |deployment| PrimaryBackupCluster::new(deployment, ReplicationPolicy::Asynchronous);
    /// Primary-backup with synchronous replication to every backup, and no failover.
    PRIMARY_BACKUP_SYNC = "primary-backup-sync", "Synchronous replication without failover",
        |deployment| PrimaryBackupCluster::new(deployment, ReplicationPolicy::Synchronous);
    /// A leader that holds a lease granted by a majority. Safe only if all clocks run at the same rate.
    LEASE = "lease", "A leader with a lease from a majority",
        |deployment| PrimaryBackupCluster::new(deployment, ReplicationPolicy::Lease);
    /// Leaderless replication, in which any node reads and writes overlapping quorums.
    QUORUM = "quorum", "Leaderless replication with overlapping quorums", quorum::QuorumCluster::new;
}

systems! {
    /// The store on each additional engine in this build.
    ENGINES: Library;
    /// The replicated store on TiKV's raft-rs.
    RAFT_RS if "raft-rs" = "raft-rs", "The store on TiKV's raft-rs", RaftRsCluster::new, as "raft";
    /// The store on raft-rs with an election timeout chosen once per process.
    RAFT_RS_FIXED_TIMEOUT if "raft-rs" = "raft-rs-fixed-timeout", "raft-rs with one election timeout per process",
        RaftRsCluster::with_fixed_election_timeout;
    /// The store on raft-rs, configured to follow the Raft paper and recording all the state of its figure 2.
    RAFT_PAPER if "raft-rs" = "raft-paper", "raft-rs, configured to follow the Raft paper",
        RaftRsCluster::following_paper;
    /// Like `raft-paper`, but a leader commits entries of earlier terms by counting replicas (Raft paper, figure 8).
    RAFT_PAPER_FIGURE_8 if "raft-rs" = "raft-paper-figure-8", "raft-paper with the bug of the paper's figure 8",
        RaftRsCluster::with_figure_8_bug, as "raft-paper";
    /// The replicated store on OmniPaxos.
    OMNIPAXOS if "engines" = "omnipaxos", "The store on OmniPaxos",
        engines::omnipaxos::OmniPaxosCluster::new, as "raft";
}

/// Creates the system `bug:NAME`, which inherits the expectations of `expectations_from`. The descriptor
/// is leaked, so call this only once per system.
fn system_with_bug(
    name: &str,
    title: &'static str,
    expectations_from: &'static str,
    factory: impl Fn(&RunSettings, &Deployment) -> SystemInstance + Sync + 'static,
) -> System {
    let descriptor = SystemDescriptor {
        name: format!("{BUG_PREFIX}{name}").leak(),
        title,
        kind: SystemKind::InjectedBug,
        factory: Box::leak(Box::new(factory)),
        expectations_from: Some(expectations_from),
        program: None,
    };
    System::new(Box::leak(Box::new(descriptor)))
}

/// Registers the systems of `schism-kv` and of this crate so that they can be selected by name.
pub fn register_systems() {
    System::register([&schism_kv::SYSTEMS, DESIGNS, ENGINES].concat());
    System::register(injected_bugs::systems_with_bugs());
    #[cfg(feature = "raft-rs")]
    System::register(injected_bug_ports::systems());
}
