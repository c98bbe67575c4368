//! Nodes that are processes of somebody else's program, in whatever language (`docs/NODES.md`), and a course in which they are
//! written (`docs/COURSE.md`).
//!
//! Each node is a child process in lockstep with simulated time: it is handed one event, a line of JSON on its standard
//! input, answers with lines on its standard output, and does nothing until the next event. So a run is a function of
//! program, scenario and seed, however slow the machine is.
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
//! * [`system`]: a command line as a system, by its name. `cluster`: its nodes and clients.
//! * `services`: what clients may ask beside the store's requests, with the models of the answers.
//! * `course`: steps, trials and grades. `sandbox`: where its programs run (Linux). `cli`: the command `course`.

mod cli;
mod cluster;
mod course;
#[cfg(target_os = "linux")]
mod sandbox;
mod services;
pub mod system;

pub use cluster::program::{Pace, Service};

use schism::run::{System, SystemError};
use std::process::ExitCode;
use system::NoProgram;

/// The system whose nodes are processes of this command line, and are asked what a key-value store is asked.
///
/// # Panics
/// If it is no command line.
pub fn program(command: &str) -> System {
    program_for(Service::LinKv, command)
}

/// The same for nodes that offer another service.
///
/// # Panics
/// As [`program`].
pub fn program_for(service: Service, command: &str) -> System {
    system::system(command, service, Pace::Lockstep).unwrap_or_else(|error| panic!("{error}"))
}

/// Makes names with a command line in them known, such as `nodes:python3 raft.py`.
pub fn register() {
    System::register_programs(|name| match system::named(name) {
        Err(NoProgram::NotOne) => None,
        named => Some(named.map_err(|error| SystemError::InvalidProgram(error.to_string()))),
    });
}

/// The command of this crate: that of the testbed, with programs as systems and the command `course`.
pub fn main() -> ExitCode {
    // Thousands of these are started in a grading: no arguments of people are read.
    #[cfg(target_os = "linux")]
    match std::env::args_os().nth(1) {
        Some(role) if role == cli::grader::CELL => return sandbox::exec(std::env::args_os().skip(2)).into(),
        Some(role) if role == cli::grader::GRADER => sandbox::descriptors::close_inherited(),
        _ => {}
    }
    register();
    schism_cli::main::<cli::Commands>()
}
