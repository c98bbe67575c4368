//! Runs programs written in any language as the nodes of a simulated cluster (`docs/guides/external-programs.md`).
//! `docs/reference/node-protocol.md` specifies the protocol.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Each node is a child process that runs in lockstep with simulated time. It receives one event as a line of JSON on
//! standard input, responds with lines on standard output, and is idle until the next event. A run therefore depends
//! only on the program, the scenario and the seed, not on the speed of the machine. Programs written for Maelstrom
//! have their own threads and timers, and run as simulated processes instead (see [`schism_linux`]).
//!
//! * [`program_system`]: creates a system from a command line or from a system name.
//! * `cluster`: the nodes and clients of such a system.
//! * `workloads`: the workload and the messages of each service other than the key-value store.

mod cluster;
pub mod program_system;
mod workloads;

pub use cluster::abbreviation::{abbreviate, abbreviate_fields, describe_event};
pub use cluster::error::InvalidTimeoutError;
pub use cluster::event_journal::{EventJournal, HandledEvent, RaftSummary, RejectedChange};
pub use cluster::lockstep_process::response_timeout;
pub use cluster::node_program::{NodeProtocol, NodeService, StartError};
pub use cluster::process_group::{SALT_VAR, SandboxLauncher, set_launcher};

use program_system::ParseProgramError;
use schism_run::{System, SystemError};

/// Returns a system whose nodes are processes of `command` and serve the key-value workload.
///
/// # Panics
/// Panics if `command` is not a valid command line.
pub fn program(command: &str) -> System {
    program_with_service(NodeService::LinKv, command)
}

/// Returns a system whose nodes are processes of `command` and serve the given service.
///
/// # Panics
/// Panics if `command` is not a valid command line.
pub fn program_with_service(service: NodeService, command: &str) -> System {
    program_system::from_command(command, service, NodeProtocol::Lockstep).unwrap_or_else(|error| panic!("{error}"))
}

/// Registers a resolver for system names that contain a command line, such as `nodes:python3 raft.py`.
pub fn register_program_systems() {
    System::register_program_resolver(|name| match program_system::from_name(name) {
        Err(ParseProgramError::MissingPrefix) => None,
        named => Some(named.map_err(|error| SystemError::InvalidProgram(error.to_string()))),
    });
}
