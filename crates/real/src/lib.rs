//! Runs scenarios against unmodified third-party stores: in the simulator, or as real processes on the wall clock, with
//! the same fault schedule, workload and checks. Linux only. See `docs/guides/real-processes.md`.
//!
//! Both modes share:
//!
//! * `third_party_store_spec`: the file that describes a third-party system.
//! * `store_clients`: clients for etcd and Redis, and adapters for other stores.
//! * `role_monitor`: polls the roles and the readiness of the nodes.
//! * `queue_checker`: the checker for queues.
//!
//! In the simulator:
//!
//! * `simulated_store`: makes a system file a system of the core commands.
//! * `simulated_hosts`: the sockets and adapters of the clients.
//!
//! On the wall clock:
//!
//! * [`cli`]: the `real` command.
//! * `real_hosts`: the sockets and adapters of the clients.
//! * `run_launcher`: starts the supervisor in its own namespaces and collects the result.
//! * `supervisor`: the process that owns a run.
//! * `run_driver`: applies the fault schedule in wall-clock time.
//! * `scheduling_delay`: measures how long the processes wait for a CPU.
//! * `overload`: makes a run inconclusive if that delay can explain its failure.
//! * `run_clock`: the clock of a run.
//! * `network_namespaces`: the network namespace of a host.
//! * `packet_router`: forwards packets according to the simulator's links and faults.
//! * `builtin_node`: runs a node of a built-in system as a process.
//! * `tcp_rpc`: the RPCs of built-in nodes over TCP.
//! * `simulation_fidelity`: compares simulated runs with real ones.
//! * `node_processes`: node processes.
//! * `disk_faults`: the nodes' storage in scenarios with disk faults.
//! * `unsupported_faults`: faults that have no effect on real processes.
//! * `error`: the error type.
#![cfg(target_os = "linux")]

/// Embeds files from a directory of this crate as (name, contents) pairs.
macro_rules! embed {
    ($directory:literal, $extension:literal: $($name:literal),*) => {
        &[$(($name, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", $directory, "/", $name, $extension)))),*]
    };
}

mod builtin_node;
pub mod cli;
mod disk_faults;
mod error;
mod network_namespaces;
mod node_processes;
mod overload;
mod packet_router;
mod queue_checker;
mod real_hosts;
mod role_monitor;
mod run_clock;
mod run_driver;
mod run_launcher;
mod scheduling_delay;
mod simulated_hosts;
mod simulated_store;
mod simulation_fidelity;
mod store_clients;
mod supervisor;
mod tcp_rpc;
mod third_party_store_spec;
mod unsupported_faults;

pub use simulated_store::register_systems;

use disk_faults::{CrashModelArg, DiskFaultStats};
use packet_router::DeliveryLag;
use run_launcher::{RealRun, run_on_real_processes};
use supervisor::SystemUnderTest;
