//! The replicated key-value store with other designs, on raft-rs, and with injected bugs.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`primary_backup`]: asynchronous, synchronous and lease-based primary-backup replication.
//! * [`quorum`]: leaderless replication with overlapping quorums.
//! * `node_states`, `rows`: the state of the nodes of these designs, stored as rows.
//! * [`injected_bugs`]: bugs in the design with a lease, each exposed as a separate system.
//! * `raft_rs`: the store on raft-rs.

pub mod injected_bugs;
mod node_states;
pub mod primary_backup;
pub mod quorum;
mod raft_rs;
mod rows;

use primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use raft_rs::{RaftRsCluster, RaftRsVariant};
use schism_run::{System, SystemDescriptor, SystemKind};

/// Defines a list of systems of one kind. Each entry gives the constant, the name, the title, the cluster constructor,
/// and the system whose expectations apply.
macro_rules! systems {
    (#[$list_doc:meta] $list:ident: $kind:ident;
     $($(#[$doc:meta])* $system:ident = $name:literal, $title:literal, $make:expr $(, as $parent:literal)?;)*) => {
        $($(#[$doc])* pub const $system: System = System::new(&SystemDescriptor {
            name: $name,
            title: $title,
            kind: SystemKind::$kind,
            factory: &|_, deployment| $make(deployment).into(),
            // The first element is `None` only if the entry has no `as` clause.
            expectations_from: [$(Some($parent),)? None][0],
            program: None,
        });)*

        #[$list_doc]
        pub const $list: &[System] = &[$($system),*];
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
    /// The store on another consensus library than openraft.
    LIBRARIES: Library;
    /// The replicated store on TiKV's raft-rs.
    RAFT_RS = "raft-rs", "The store on TiKV's raft-rs",
        |deployment| RaftRsCluster::new(deployment, RaftRsVariant::Production), as "raft";
    /// The store on raft-rs, configured to follow the Raft paper and recording all the state of its figure 2.
    RAFT_PAPER = "raft-paper", "raft-rs, configured to follow the Raft paper",
        |deployment| RaftRsCluster::new(deployment, RaftRsVariant::Paper);
    /// Like `raft-paper`, but a leader commits entries of earlier terms by counting replicas (Raft paper, figure 8).
    RAFT_PAPER_FIGURE_8 = "raft-paper-figure-8", "raft-paper with the bug of the paper's figure 8",
        |deployment| RaftRsCluster::new(deployment, RaftRsVariant::PaperWithFigure8Bug), as "raft-paper";
}

/// Registers the systems of `schism-kv` and of this crate so that they can be selected by name.
pub fn register_systems() {
    System::register([&schism_kv::SYSTEMS, DESIGNS, LIBRARIES].concat());
    System::register(injected_bugs::systems_with_bugs());
}
