//! Runs a scenario against real processes on a real kernel, with the same fault schedule, workload and checks as the
//! simulator. Linux only. See `docs/guides/real-processes.md` for the design and results.
//!
//! * `system_spec`: the file that describes a third-party system. `store`: clients for etcd and Redis, and adapters for
//!   other stores.
//! * `queue`: the checker for queues.
//! * `launch`: starts the `supervisor` in its own namespaces and collects the result.
//! * `supervisor`: the process that owns a run. `driver`: applies the schedule in wall-clock time. `clock`: the clock
//!   of a run.
//! * `namespace`: the network namespace of a host. `router`: forwards packets according to the simulator's links and
//!   faults.
//! * `builtin_node`: runs a node of a built-in system as a process. `tcp_rpc`: its RPCs over TCP.
//! * `fidelity`: compares simulated runs with real ones.
//! * `nodes`: node processes. `disks`: their storage in scenarios with disk faults. `ineffective`: faults that have no
//!   effect on real processes. `error`: the error type.
//! * [`cli`]: the `real` command.
#![cfg(target_os = "linux")]

/// Embeds files from a directory of this crate as (name, contents) pairs.
macro_rules! embed {
    ($directory:literal, $extension:literal: $($name:literal),*) => {
        &[$(($name, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", $directory, "/", $name, $extension)))),*]
    };
}

mod builtin_node;
pub mod cli;
mod clock;
mod disks;
mod driver;
mod error;
mod fidelity;
mod ineffective;
mod launch;
mod namespace;
mod nodes;
mod queue;
mod router;
mod store;
mod supervisor;
mod system_spec;
mod tcp_rpc;

use disks::{CrashModelArg, DiskStats};
use launch::{RealRun, run};
use router::DeliveryLag;
use supervisor::SystemUnderTest;
