//! Runs programs written in any language as the nodes of a simulated cluster (`docs/guides/external-programs.md`), and
//! grades a course in which students write such programs (`docs/guides/course.md`). `docs/reference/node-protocol.md`
//! specifies the protocol.
//!
//! Each node is a child process that runs in lockstep with simulated time. It receives one event as a line of JSON on
//! standard input, responds with lines on standard output, and is idle until the next event. A run therefore depends
//! only on the program, the scenario and the seed, not on the speed of the machine. Programs written for Maelstrom
//! have their own threads and timers, and run as simulated processes instead (see [`schism_process`]).
//!
//! ```
//! use schism::run::System;
//!
//! #[schism::test(scenario = "chaos", seeds = 20)]
//! fn the_store_survives() -> System {
//!     schism_nodes::program("python3 raft.py")
//! }
//! ```
//!
//! * [`program_system`]: creates a system from a command line or from a system name.
//! * `cluster`: the nodes and clients of such a system.
//! * `workloads`: the workloads other than the key-value store, and their checkers.
//! * `course`: the steps, trials and grading of a course.
//! * `sandbox`: the isolation of student programs on Linux.
//! * `cli`: the `course` command.

mod cli;
mod cluster;
mod course;
pub mod program_system;
#[cfg(target_os = "linux")]
mod sandbox;
mod workloads;

pub use cluster::node_program::{NodeProtocol, NodeService};

use program_system::ParseProgramError;
use schism::run::{System, SystemError};
use std::process::ExitCode;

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

/// Runs the `schism-nodes` command, which extends the standard commands with program systems and `course`.
pub fn main() -> ExitCode {
    // Grading starts thousands of these helper processes, so dispatch them before parsing arguments.
    #[cfg(target_os = "linux")]
    match std::env::args_os().nth(1) {
        Some(subcommand) if subcommand == cli::grader_process::ISOLATED_NODE_SUBCOMMAND => {
            return sandbox::exec(std::env::args_os().skip(2)).into();
        }
        Some(subcommand) if subcommand == cli::grader_process::GRADER_SUBCOMMAND => {
            sandbox::inherited_descriptors::close_inherited()
        }
        _ => {}
    }
    register_program_systems();
    schism_cli::main::<cli::NodesCommand>()
}
