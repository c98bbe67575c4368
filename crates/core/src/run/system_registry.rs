//! The registry of systems under test.
//!
//! To add a built-in system, implement [`Cluster`] and add an entry here. Other crates use [`System::register`]
//! instead.

use super::target_and_checker::{ModelChecker, RunTarget};
use crate::scenario::{Scenario, SystemExpectation};
use crate::systems::dual_primary::DualPrimaryCluster;
use crate::systems::primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use crate::systems::quorum::QuorumCluster;
#[cfg(feature = "openraft")]
use crate::systems::raft::{RaftCluster, RaftVariant, client_requests::ReadMode, node::StorageMedium};
use crate::systems::{Cluster, Deployment};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, RwLock};

/// The name and factory of a system.
pub struct SystemDescriptor {
    /// The name used on the command line and in files.
    pub name: &'static str,
    /// Creates a new instance.
    pub factory: &'static (dyn Fn(&Scenario, &Deployment) -> SystemInstance + Sync),
    /// The system whose scenario expectations this one inherits, if any.
    pub expectations_from: Option<&'static str>,
    /// Information about the external program, if the nodes are processes.
    pub program: Option<ExternalProgram>,
}

/// The properties of a system whose nodes are processes of an external program.
pub struct ExternalProgram {
    /// A function that verifies that the program can start. Without this check, the only symptom of a broken program
    /// would be that all nodes crash in every run.
    pub check_starts: &'static (dyn Fn() -> Result<(), SystemError> + Sync),
    /// The results that the system expects of itself, by scenario name.
    pub expectations: BTreeMap<String, SystemExpectation>,
    /// The files that a system file's commands name, which no output may overwrite.
    pub inputs: Vec<std::path::PathBuf>,
}

/// A new cluster and an optional checker for its history.
pub struct SystemInstance {
    /// The cluster.
    pub cluster: Arc<dyn Cluster>,
    /// See [`RunTarget::checker`].
    pub checker: Option<Arc<dyn ModelChecker>>,
}

impl<C: Cluster + 'static> From<C> for SystemInstance {
    fn from(cluster: C) -> SystemInstance {
        // Avoid `Arc::new`, which clippy flags because a cluster is not `Send` or `Sync`.
        SystemInstance { cluster: Arc::from(Box::new(cluster) as Box<dyn Cluster>), checker: None }
    }
}

/// A system under test. Systems are compared, ordered and serialized by name.
#[derive(Clone, Copy)]
pub struct System(&'static SystemDescriptor);

/// Defines the built-in systems. Each entry has a documented constant, a name, an optional feature, a factory, and
/// optionally the system whose expectations it inherits.
macro_rules! systems {
    ($($(#[$attr:meta])* $system:ident = $name:literal $(if $feature:tt)?, $make:expr $(, as $parent:literal)?;)*) => {
        impl System {
            $($(#[$attr])* $(#[cfg(feature = $feature)])? pub const $system: System = System(&SystemDescriptor {
                name: $name,
                factory: &|_, deployment| $make(deployment).into(),
                expectations_from: [$(Some($parent),)? None][0],
                program: None,
            });)*
        }

        const BUILT_IN: &[System] = &[$($(#[cfg(feature = $feature)])? System::$system),*];
    };
}

systems! {
    /// The key-value store replicated with openraft.
    RAFT = "raft" if "openraft", |deployment| RaftCluster::new(deployment, RaftVariant::default());
    /// Like `raft`, but every node serves reads from its local state, which may be stale.
    RAFT_LOCAL_READS = "raft-local-reads" if "openraft",
        |deployment| RaftCluster::new(deployment, RaftVariant { read_mode: ReadMode::Local, ..RaftVariant::default() });
    /// Two primaries. Each takes over the other's keys when they lose contact.
    DUAL_PRIMARY = "dual-primary", DualPrimaryCluster::new;
    /// Like `raft`, but nodes keep their state in memory that survives restarts. Comparing the two systems shows the
    /// cost of disk I/O.
    RAFT_MEMORY = "raft-memory" if "openraft",
        |deployment| RaftCluster::new(deployment, RaftVariant { medium: StorageMedium::Memory, ..RaftVariant::default() }), as "raft";
    /// Primary-backup with asynchronous replication. The next node takes over if the primary stops responding.
    PRIMARY_BACKUP_ASYNC = "primary-backup-async",
        |deployment| PrimaryBackupCluster::new(deployment, ReplicationPolicy::Asynchronous);
    /// Primary-backup with synchronous replication to every backup, and no failover.
    PRIMARY_BACKUP_SYNC = "primary-backup-sync",
        |deployment| PrimaryBackupCluster::new(deployment, ReplicationPolicy::Synchronous);
    /// A leader that holds a lease granted by a majority. Safe only if all clocks run at the same rate.
    LEASE = "lease", |deployment| PrimaryBackupCluster::new(deployment, ReplicationPolicy::Lease);
    /// Leaderless replication, in which any node reads and writes overlapping quorums.
    QUORUM = "quorum", QuorumCluster::new;
}

/// The systems registered by other crates.
struct Registry {
    systems: Vec<System>,
    program_resolvers: Vec<ProgramResolver>,
}

/// A function that creates a system from a name that contains a command line. It returns `None` for other names.
pub(crate) type ProgramResolver = fn(&str) -> Option<Result<System, SystemError>>;

static REGISTRY: RwLock<Registry> = RwLock::new(Registry { systems: Vec::new(), program_resolvers: Vec::new() });

fn with_registry<T>(read: impl FnOnce(&Registry) -> T) -> T {
    read(&REGISTRY.read().expect("the registry lock should not be poisoned"))
}

impl System {
    /// Creates a system from its descriptor.
    pub const fn new(descriptor: &'static SystemDescriptor) -> System {
        System(descriptor)
    }

    /// Registers `systems` so that commands, files and tests can refer to them by name. Names that are already
    /// registered are skipped.
    ///
    /// # Panics
    /// Panics if the registry lock is poisoned.
    pub fn register(systems: impl IntoIterator<Item = System>) {
        let mut registry = REGISTRY.write().expect("the registry lock should not be poisoned");
        for system in systems {
            if !BUILT_IN.iter().chain(&registry.systems).any(|known| *known == system) {
                registry.systems.push(system);
            }
        }
    }

    /// Adds a resolver for system names that start external programs.
    ///
    /// # Panics
    /// Panics if the registry lock is poisoned.
    pub fn register_program_resolver(resolver: ProgramResolver) {
        REGISTRY.write().expect("the registry lock should not be poisoned").program_resolvers.push(resolver);
    }

    /// Returns the systems that this crate defines.
    pub fn built_in() -> &'static [System] {
        BUILT_IN
    }

    /// Returns all registered systems, starting with the built-in ones.
    pub fn all() -> Vec<System> {
        with_registry(|registry| BUILT_IN.iter().chain(&registry.systems).copied().collect())
    }

    /// Returns the names of all registered systems.
    pub fn names() -> Vec<&'static str> {
        System::all().into_iter().map(System::name).collect()
    }

    /// Looks up a system by name. The name may contain a command line.
    ///
    /// Pass only trusted input, because running the system executes that command. [`str::parse`] does not accept
    /// command lines.
    ///
    /// # Errors
    /// Returns an error if there is no such system or the command line is invalid.
    pub fn from_trusted_name(name: &str) -> Result<System, SystemError> {
        let resolvers = with_registry(|registry| registry.program_resolvers.clone());
        resolvers.iter().find_map(|resolver| resolver(name)).unwrap_or_else(|| name.parse())
    }

    /// Returns the name used on the command line and in files.
    pub fn name(self) -> &'static str {
        self.0.name
    }

    /// Returns the name of the system whose scenario expectations this system inherits. Defaults to this system's own
    /// name.
    pub fn expectations_from(self) -> &'static str {
        self.0.expectations_from.unwrap_or(self.0.name)
    }

    /// Returns information about the external program, if the nodes are processes.
    pub fn program(self) -> Option<&'static ExternalProgram> {
        self.0.program.as_ref()
    }

    /// Adds the result that an external program expects of itself to `scenario`. A recording is left as it is.
    pub fn add_expectation(self, scenario: &mut Scenario) {
        let expectation = self.program().and_then(|program| program.expectations.get(&scenario.name));
        if let Some(expectation) = expectation.filter(|_| scenario.explicit.is_none()) {
            scenario.expect.insert(self.name().to_owned(), expectation.clone());
        }
    }

    /// Creates a new cluster for one run of `scenario`.
    pub fn instantiate(self, scenario: &Scenario, deployment: &Deployment) -> RunTarget {
        let SystemInstance { cluster, checker } = (self.0.factory)(scenario, deployment);
        RunTarget { name: self.name().to_owned(), cluster, checker }
    }
}

impl PartialEq for System {
    fn eq(&self, other: &System) -> bool {
        self.name() == other.name()
    }
}

impl Eq for System {}

impl PartialOrd for System {
    fn partial_cmp(&self, other: &System) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for System {
    fn cmp(&self, other: &System) -> Ordering {
        self.name().cmp(other.name())
    }
}

impl fmt::Debug for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "System({})", self.name())
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for System {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for System {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<System, D::Error> {
        let name = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
        name.parse().map_err(serde::de::Error::custom)
    }
}

/// The reason why a system cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SystemError {
    /// No system has this name.
    #[error("unknown system `{0}`; expected one of {names}", names = System::names().join(", "))]
    Unknown(String),
    /// The name refers to an external program, but its service or command line is invalid.
    #[error("{0}")]
    InvalidProgram(String),
    /// The name is the path of a system file that cannot be read or is invalid.
    #[error("{0}")]
    InvalidFile(String),
    /// The external program failed to start.
    #[error("{0}")]
    StartFailed(String),
}

impl FromStr for System {
    type Err = SystemError;

    fn from_str(name: &str) -> Result<System, SystemError> {
        let known = System::all().into_iter().find(|system| system.name() == name);
        known.ok_or_else(|| SystemError::Unknown(name.to_owned()))
    }
}
