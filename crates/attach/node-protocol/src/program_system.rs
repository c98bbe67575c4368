//! Creates systems that run an external program on each node. A system can be created from a command line or from a
//! system name.

use crate::cluster::NodesCluster;
use crate::cluster::event_journal::EventJournal;
use crate::cluster::node_program::{NodeProgram, NodeProtocol, NodeService, StartError};
use schism_report::split_command;
use schism_run::systems::Deployment;
use schism_run::systems::registry::{ExternalProgram, SystemDescriptor, SystemInstance, SystemKind};
use schism_run::{RunTarget, System};
use schism_scenario::RunSettings;
use schism_sim::host::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The name prefix of systems that run in lockstep.
const LOCKSTEP_PREFIX: &str = "nodes";
/// The name prefix of systems whose programs were written for Maelstrom.
const MAELSTROM_PREFIX: &str = "maelstrom";
/// The maximum length of a command line, in bytes.
const MAX_COMMAND_BYTES: usize = 1000;

/// The programs for which a system has been created, by name.
static KNOWN: Mutex<BTreeMap<&str, (System, &NodeProgram)>> = Mutex::new(BTreeMap::new());

/// An error in a program's command line or system name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseProgramError {
    /// The name does not start with `nodes:` or `maelstrom:`.
    #[error("expected a name that starts with `nodes:` or `maelstrom:`, such as `nodes:python3 raft.py`")]
    MissingPrefix,
    /// The service is unknown.
    #[error("unknown service `{0}`; expected one of {names}", names = NodeService::names().join(", "))]
    UnknownService(String),
    /// The service is a Maelstrom workload that has no checker here.
    #[error("unsupported workload `{0}`; run it with Maelstrom (github.com/jepsen-io/maelstrom)")]
    UnsupportedWorkload(String),
    /// The command line has unbalanced quotes.
    #[error("unbalanced quotes in `{0}`")]
    UnbalancedQuotes(String),
    /// The command line is empty.
    #[error("no command given; expected a command line such as `python3 raft.py`")]
    EmptyCommand,
    /// The command line is too long or contains control characters.
    #[error(
        "the command must have at most {MAX_COMMAND_BYTES} bytes and no line breaks or other control characters; move \
         it into a script"
    )]
    InvalidCommand,
}

/// Returns a system whose nodes are processes of `command`. The command is split into words by [`split_command`]. No other
/// shell syntax is supported.
///
/// # Errors
/// Returns an error if the command is empty or too long, contains control characters, or has unbalanced quotes.
pub fn from_command(command: &str, service: NodeService, protocol: NodeProtocol) -> Result<System, ParseProgramError> {
    let command = command.trim();
    if command.len() > MAX_COMMAND_BYTES || command.chars().any(char::is_control) {
        return Err(ParseProgramError::InvalidCommand);
    }
    let argv = split_command(command).ok_or_else(|| ParseProgramError::UnbalancedQuotes(command.to_owned()))?;
    if argv.first().is_none_or(String::is_empty) {
        return Err(ParseProgramError::EmptyCommand);
    }

    let prefix = match protocol {
        NodeProtocol::Lockstep => LOCKSTEP_PREFIX,
        NodeProtocol::Maelstrom => MAELSTROM_PREFIX,
    };
    let service_suffix = match service {
        NodeService::LinKv => String::new(),
        other => format!("/{}", other.name()),
    };
    Ok(intern(NodeProgram {
        name: format!("{prefix}{service_suffix}:{command}"),
        argv,
        service,
        protocol,
    }))
}

/// Returns the system with the given name, such as `nodes/echo:python3 echo.py`.
///
/// # Errors
/// Returns an error if the prefix or service is unknown, or if the command line is invalid.
pub fn from_name(name: &str) -> Result<System, ParseProgramError> {
    let (kind, command) = name.split_once(':').ok_or(ParseProgramError::MissingPrefix)?;
    let (prefix, service) = kind.split_once('/').unwrap_or((kind, NodeService::default().name()));
    let protocol = match prefix {
        LOCKSTEP_PREFIX => NodeProtocol::Lockstep,
        MAELSTROM_PREFIX => NodeProtocol::Maelstrom,
        _ => return Err(ParseProgramError::MissingPrefix),
    };
    from_command(command, parse_service(service)?, protocol)
}

/// Like [`System::instantiate`], but lockstep nodes also write their events to `journal`. Other systems leave it empty.
pub fn instantiate_with_journal(system: System, settings: &RunSettings, journal: &EventJournal) -> RunTarget {
    let known = lock(&KNOWN).get(system.name()).copied();
    let Some((_, program)) = known else {
        return system.instantiate(settings);
    };

    let SystemInstance { cluster } =
        NodesCluster::new(program, settings, &Deployment::new(settings), Some(journal.clone())).into();
    RunTarget {
        name: program.name.clone(),
        cluster,
    }
}

/// Checks that the program of a lockstep system starts.
///
/// # Errors
/// Returns the reason why it does not, which tells whether the program or the machine is at fault.
///
/// # Panics
/// Panics if `system` is not a lockstep program.
pub fn diagnose_startup(system: System) -> Result<(), StartError> {
    let (_, program) = lock(&KNOWN)[system.name()];
    program.diagnose_startup()
}

fn parse_service(service: &str) -> Result<NodeService, ParseProgramError> {
    service.parse().map_err(|_| match service {
        "kafka" | "txn-list-append" | "txn-rw-register" => ParseProgramError::UnsupportedWorkload(service.to_owned()),
        _ => ParseProgramError::UnknownService(service.to_owned()),
    })
}

/// Returns the system for a program. The system's descriptor is created and leaked once per name, and reused
/// afterwards.
fn intern(program: NodeProgram) -> System {
    let mut known = lock(&KNOWN);
    if let Some((system, _)) = known.get(program.name.as_str()) {
        return *system;
    }

    let program: &'static NodeProgram = Box::leak(Box::new(program));
    let factory = move |settings: &RunSettings, deployment: &Deployment| {
        NodesCluster::new(program, settings, deployment, None).into()
    };
    let check_startup = move || program.check_startup();
    let system = System::new(Box::leak(Box::new(SystemDescriptor {
        name: &program.name,
        title: "Nodes that exchange JSON lines",
        kind: SystemKind::Program,
        factory: Box::leak(Box::new(factory)),
        expectations_from: None,
        program: Some(ExternalProgram {
            inputs: source_files(&program.argv),
            check_starts: Box::leak(Box::new(check_startup)),
            expectations: BTreeMap::new(),
        }),
    })));

    known.insert(&program.name, (system, program));
    system
}

/// Returns the files that a command names, and those next to them with the same extension, which are probably its
/// modules. The simulator does not see which files a lockstep program reads.
fn source_files(argv: &[String]) -> Vec<PathBuf> {
    let mut files = BTreeSet::new();
    for named in argv.iter().map(Path::new).filter(|path| path.is_file()) {
        files.insert(named.to_owned());

        let Some(extension) = named.extension() else { continue };
        let dir = Path::new(".").join(named).with_file_name("");
        let Ok(entries) = dir.read_dir() else { continue };
        let siblings = entries.flatten().map(|entry| named.with_file_name(entry.file_name()));
        files.extend(siblings.filter(|path| path.extension() == Some(extension)));
    }
    files.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_name_round_trips() {
        for service in [NodeService::LinKv, NodeService::UniqueIds] {
            let program = from_command(" python3 'my raft.py' -v ", service, NodeProtocol::Lockstep).unwrap();
            assert_eq!(from_name(program.name()), Ok(program));
        }

        assert_eq!(
            from_command("echo", NodeService::Echo, NodeProtocol::Lockstep)
                .unwrap()
                .name(),
            "nodes/echo:echo"
        );
        assert_eq!(from_name("nodes/lin-kv:echo").unwrap().name(), "nodes:echo");

        let maelstrom = from_command("./node", NodeService::Echo, NodeProtocol::Maelstrom).unwrap();
        assert_eq!(maelstrom.name(), "maelstrom/echo:./node");
        assert_eq!(from_name(maelstrom.name()), Ok(maelstrom));
    }

    #[test]
    fn invalid_names_are_explained() {
        let error_message = |name| from_name(name).unwrap_err().to_string();
        assert!(error_message("raft").contains("starts with `nodes:`"));
        assert!(error_message("node:x").contains("starts with `nodes:`"));
        assert!(error_message("nodes/list:x").contains("`list`; expected one of lin-kv, echo, unique-ids"));
        assert!(error_message("nodes:python3 'raft.py").contains("quotes"));
        assert!(error_message("nodes:  ").contains("no command"));
        assert!(error_message("nodes:a\nb").contains("line breaks"));
    }
}
