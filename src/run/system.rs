//! The systems under test by name. A new one is a module with a [`Cluster`] and a line here; another crate registers its own, and
//! touches nothing here.

use super::subject::{Judge, Subject};
use crate::scenario::Scenario;
use crate::systems::dual_primary::DualPrimaryCluster;
use crate::systems::primary_backup::{Policy, PrimaryBackupCluster};
use crate::systems::quorum::QuorumCluster;
#[cfg(feature = "openraft")]
use crate::systems::raft::{Design, RaftCluster, node::Medium, service::Reads};
use crate::systems::{Cluster, Deployment};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, RwLock};

/// What a system is.
pub struct Record {
    /// The name on the command line and in files.
    pub name: &'static str,
    /// A fresh cluster of it.
    pub make: &'static (dyn Fn(&Scenario, &Deployment) -> Made + Sync),
    /// The system whose promises it makes, if not its own: what a scenario expects of that one holds for it.
    pub promises_as: Option<&'static str>,
    /// Its nodes are processes of a program.
    pub program: Option<Program>,
}

/// What is known of a system whose nodes are processes of a program.
pub struct Program {
    /// Whether a run is a function of its seed. Not so where the program goes by its own clock.
    pub repeats: bool,
    /// Starts it once: otherwise every run would only show that all nodes crash.
    pub starts: &'static (dyn Fn() -> Result<(), SystemError> + Sync),
}

/// A fresh cluster, and what judges its history if it is not a key-value store.
pub struct Made {
    /// The cluster.
    pub cluster: Arc<dyn Cluster>,
    /// See [`Subject::object`].
    pub object: Option<Arc<dyn Judge>>,
}

impl<C: Cluster + 'static> From<C> for Made {
    fn from(cluster: C) -> Made {
        // Not `Arc::new`: a cluster is not shared among threads.
        Made { cluster: Arc::from(Box::new(cluster) as Box<dyn Cluster>), object: None }
    }
}

/// A system under test; compared, ordered and written by its name.
#[derive(Clone, Copy)]
pub struct System(&'static Record);

/// Each line: the constant with its documentation, the name, the feature that it needs, what makes a cluster of it, and whose
/// promises it makes.
macro_rules! systems {
    ($($(#[$what:meta])* $system:ident = $name:literal $(if $feature:tt)?, $make:expr $(, as $promises:literal)?;)*) => {
        impl System {
            $($(#[$what])* $(#[cfg(feature = $feature)])? pub const $system: System = System(&Record {
                name: $name,
                make: &|_, deployment| $make(deployment).into(),
                promises_as: [$(Some($promises),)? None][0],
                program: None,
            });)*
        }

        const OWN: &[System] = &[$($(#[cfg(feature = $feature)])? System::$system),*];
    };
}

systems! {
    /// The replicated store on openraft.
    RAFT = "raft" if "openraft", |deployment| RaftCluster::new(deployment, Design::default());
    /// The same, but every node answers reads from its own state, which may be stale.
    RAFT_LOCAL_READS = "raft-local-reads" if "openraft",
        |deployment| RaftCluster::new(deployment, Design { reads: Reads::Local, ..Design::default() });
    /// Two primaries that take each other's place.
    DUAL_PRIMARY = "dual-primary", DualPrimaryCluster::new;
    /// The replicated store on openraft, kept in memory that outlives the process: the difference to `raft` is the cost of
    /// disks.
    RAFT_MEMORY = "raft-memory" if "openraft",
        |deployment| RaftCluster::new(deployment, Design { medium: Medium::Memory, ..Design::default() }), as "raft";
    /// A primary that acknowledges at once and ships afterwards; the next node takes over from a silent one.
    PRIMARY_BACKUP_ASYNC = "primary-backup-async",
        |deployment| PrimaryBackupCluster::new(deployment, Policy::Asynchronous);
    /// A primary that acknowledges what every backup has; no node takes over.
    PRIMARY_BACKUP_SYNC = "primary-backup-sync",
        |deployment| PrimaryBackupCluster::new(deployment, Policy::Synchronous);
    /// A primary that holds a lease of a majority: safe as long as all clocks run at one rate.
    LEASE = "lease", |deployment| PrimaryBackupCluster::new(deployment, Policy::Lease);
    /// No primary: any node reads and writes overlapping quorums.
    QUORUM = "quorum", QuorumCluster::new;
}

/// What other crates have registered.
struct Registered {
    systems: Vec<System>,
    by_command: Option<ByCommand>,
}

/// The system that a name with a command line in it stands for; `None`: it is no such name.
pub(crate) type ByCommand = fn(&str) -> Option<Result<System, SystemError>>;

static REGISTERED: RwLock<Registered> = RwLock::new(Registered { systems: Vec::new(), by_command: None });

fn registered<T>(read: impl FnOnce(&Registered) -> T) -> T {
    read(&REGISTERED.read().expect("nothing panics while it registers"))
}

impl System {
    /// A system of another crate.
    pub const fn new(record: &'static Record) -> System {
        System(record)
    }

    /// Makes these systems known by their names, to commands, files and tests. Those that are known already stay.
    pub fn register(systems: impl IntoIterator<Item = System>) {
        let mut registered = REGISTERED.write().expect("nothing panics while it registers");
        for system in systems {
            if !OWN.iter().chain(&registered.systems).any(|known| *known == system) {
                registered.systems.push(system);
            }
        }
    }

    /// Makes names known that start programs.
    pub fn register_programs(by_command: ByCommand) {
        REGISTERED.write().expect("nothing panics while it registers").by_command = Some(by_command);
    }

    /// Every system that is known, those of this crate first.
    pub fn all() -> Vec<System> {
        registered(|registered| OWN.iter().chain(&registered.systems).copied().collect())
    }

    /// The names of all systems.
    pub fn names() -> Vec<&'static str> {
        System::all().into_iter().map(System::name).collect()
    }

    /// The system of this name, which may be a program's command line: the name must come from whoever may start
    /// programs here, and from nobody else. [`str::parse`] knows no programs.
    ///
    /// # Errors
    /// If there is no such system, or the command line is invalid.
    pub fn named(name: &str) -> Result<System, SystemError> {
        let program = registered(|registered| registered.by_command).and_then(|by_command| by_command(name));
        program.unwrap_or_else(|| name.parse())
    }

    /// The name on the command line and in files.
    pub fn name(self) -> &'static str {
        self.0.name
    }

    /// The name of the system whose promises it makes, so that what a scenario expects of that one holds for it.
    pub fn promises_as(self) -> &'static str {
        self.0.promises_as.unwrap_or(self.0.name)
    }

    /// What is known of its program, if its nodes are processes.
    pub fn program(self) -> Option<&'static Program> {
        self.0.program.as_ref()
    }

    /// Whether a run is a function of its seed.
    pub fn repeats(self) -> bool {
        self.program().is_none_or(|program| program.repeats)
    }

    /// A fresh cluster, ready for one run of a scenario.
    pub fn subject(self, scenario: &Scenario, deployment: &Deployment) -> Subject {
        let Made { cluster, object } = (self.0.make)(scenario, deployment);
        Subject { name: self.name().to_owned(), cluster, object }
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
    #[error("unknown system `{0}`; the systems are {names}", names = System::names().join(", "))]
    Unknown(String),
    /// The name is that of a program, but its service or command line is invalid for this reason.
    #[error("{0}")]
    InvalidProgram(String),
    /// The program does not start, for this reason.
    #[error("{0}")]
    DoesNotStart(String),
}

impl FromStr for System {
    type Err = SystemError;

    fn from_str(name: &str) -> Result<System, SystemError> {
        let known = System::all().into_iter().find(|system| system.name() == name);
        known.ok_or_else(|| SystemError::Unknown(name.to_owned()))
    }
}
