//! The systems under test, and the registry in which commands and files find them by name.

use super::run_target::RunTarget;
use crate::systems::{Cluster, Deployment};
use schism_scenario::{RunSettings, ScenarioError, SystemExpectation};
use serde::Serialize;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, RwLock};

/// The name and factory of a system.
pub struct SystemDescriptor {
    /// The name used on the command line and in files.
    pub name: &'static str,
    /// A one-line description.
    pub title: &'static str,
    /// The group in which the system is listed.
    pub kind: SystemKind,
    /// Creates a new instance.
    pub factory: &'static (dyn Fn(&RunSettings, &Deployment) -> SystemInstance + Sync),
    /// The system whose scenario expectations this one inherits, if any.
    pub expectations_from: Option<&'static str>,
    /// Information about the external program, if the nodes are processes.
    pub program: Option<ExternalProgram>,
}

/// A group of systems.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SystemKind {
    /// A store that commands use by default.
    Store,
    /// A variant of such a store, or another replication design.
    Design,
    /// A store on another consensus library.
    Library,
    /// An external program.
    Program,
    /// A system with an injected bug.
    InjectedBug,
}

/// The properties of a system whose nodes are processes of an external program.
pub struct ExternalProgram {
    /// A function that verifies that the program can start. Without this check, the only symptom of a broken program
    /// would be that all nodes crash in every run.
    pub check_starts: &'static (dyn Fn() -> Result<(), SystemError> + Sync),
    /// The results that the system expects of itself, by scenario name.
    pub expectations: BTreeMap<String, SystemExpectation>,
    /// The files that the program is known to consist of, which no output may overwrite.
    pub inputs: Vec<std::path::PathBuf>,
}

/// A new cluster.
pub struct SystemInstance {
    /// The cluster.
    pub cluster: Arc<dyn Cluster>,
}

impl<C: Cluster + 'static> From<C> for SystemInstance {
    fn from(cluster: C) -> SystemInstance {
        // Avoid `Arc::new`, which clippy flags because a cluster is not `Send` or `Sync`.
        SystemInstance {
            cluster: Arc::from(Box::new(cluster) as Box<dyn Cluster>),
        }
    }
}

/// A system under test. Systems are compared, ordered and serialized by name.
#[derive(Clone, Copy)]
pub struct System(&'static SystemDescriptor);

struct Registry {
    systems: Vec<System>,
    program_resolvers: Vec<ProgramResolver>,
}

/// A function that creates a system from a name that contains a command line. It returns `None` for other names.
pub(crate) type ProgramResolver = fn(&str) -> Option<Result<System, SystemError>>;

static REGISTRY: RwLock<Registry> = RwLock::new(Registry {
    systems: Vec::new(),
    program_resolvers: Vec::new(),
});

fn with_registry<T>(read: impl FnOnce(&Registry) -> T) -> T {
    read(&REGISTRY.read().expect("the registry lock should not be poisoned"))
}

#[doc(hidden)]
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
            if !registry.systems.contains(&system) {
                registry.systems.push(system);
            }
        }
    }

    /// Adds a resolver for system names that start external programs.
    ///
    /// # Panics
    /// Panics if the registry lock is poisoned.
    pub fn register_program_resolver(resolver: ProgramResolver) {
        REGISTRY
            .write()
            .expect("the registry lock should not be poisoned")
            .program_resolvers
            .push(resolver);
    }

    /// Returns all registered systems, in the order of their registration.
    pub fn all() -> Vec<System> {
        with_registry(|registry| registry.systems.clone())
    }

    /// Returns the registered systems that start no program, and that a file from someone else may therefore select.
    pub fn all_in_process() -> Vec<System> {
        let mut systems = System::all();
        systems.retain(|system| system.program().is_none());
        systems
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
        resolvers
            .iter()
            .find_map(|resolver| resolver(name))
            .unwrap_or_else(|| name.parse())
    }

    /// Returns the name used on the command line and in files.
    pub fn name(self) -> &'static str {
        self.0.name
    }

    /// Returns a one-line description.
    pub fn title(self) -> &'static str {
        self.0.title
    }

    /// Returns the group in which the system is listed.
    pub fn kind(self) -> SystemKind {
        self.0.kind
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

    /// Adds the result that an external program expects of itself to `settings`.
    ///
    /// # Errors
    /// Returns an error if the scenario expects another result.
    pub fn add_expectation(self, settings: &mut RunSettings) -> Result<(), ScenarioError> {
        match self.program() {
            Some(program) => settings.add_expectation(self.name(), &program.expectations),
            None => Ok(()),
        }
    }

    /// Creates a new cluster for one run with `settings`, which must be valid.
    pub fn instantiate(self, settings: &RunSettings) -> RunTarget {
        let SystemInstance { cluster } = (self.0.factory)(settings, &Deployment::new(settings));
        RunTarget {
            name: self.name().to_owned(),
            cluster,
        }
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
