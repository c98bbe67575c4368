//! Runs a system file as real processes on the wall clock, with the simulator's fault schedule, workload and checks. This
//! checks the results of the simulator. Linux only. See `docs/reference/wall-clock.md`.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`cli`]: the `real` command.
//! * `run_launcher`: starts the supervisor in its own namespaces and collects the result.
//! * `supervisor`: the process that owns a run.
//! * `run_driver`: applies the fault schedule in wall-clock time.
//! * `real_hosts`, `running_store`: the sockets and adapters of the clients, and the service that they call.
//! * `scheduling_delay`: measures how long the processes wait for a CPU.
//! * `overload`: makes a run inconclusive if that delay can explain its failure.
//! * `network_namespaces`: the network namespace of a host.
//! * `packet_router`: forwards packets according to the simulator's links and faults.
//! * `node_processes`: node processes. `node_mounts` protects the machine's files, and gives each host its own.
//! * `process_reports`: their panics and assertions.
//! * `unsupported_faults`: faults that have no effect on real processes.
//! * `error`: the error type.

#![allow(clippy::disallowed_methods, reason = "these runs are in real time")]
#![cfg(target_os = "linux")]

pub mod cli;
mod error;
mod network_namespaces;
mod node_mounts;
mod node_processes;
mod overload;
mod packet_router;
mod process_reports;
mod real_hosts;
mod run_driver;
mod run_launcher;
mod running_store;
mod scheduling_delay;
mod supervisor;
mod unsupported_faults;

pub use overload::excuse_delayed_results;
pub use run_launcher::check_protection;
pub use scheduling_delay::{DelaySample, SchedulingDelay};
