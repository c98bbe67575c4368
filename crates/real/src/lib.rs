//! A scenario on real processes and a real kernel: the same schedule of faults, the same script of operations, the same
//! checks. Linux only; `docs/REAL.md` says how it works and what was found.
//!
//! * `subject`: what is run as a node, from a file. `store`: the clients of etcd and Redis, and adapters for other stores.
//! * `queue`: the verdict on a store that is a queue.
//! * `start`: starts the `conductor` in namespaces of its own, and gets back what happened.
//! * `conductor`: the process that holds a run. `driver`: what happens in it when, by the wall clock. `clock`: that clock.
//! * `namespace`: the network of a host; `router`: moves packets by the simulator's links and faults.
//! * `own`: a node of our own systems as a process. `wire`: its calls over TCP.
//! * `fidelity`: how much a simulated run resembles a real one.
//! * `nodes`: the processes of a node. `disks`: where they keep their data if a scenario breaks disks. `ineffective`: faults that cannot act here. `error`: why there is no run.
//! * [`cli`]: the command `real`.
#![cfg(target_os = "linux")]

/// Embeds files from a directory of this crate, as (name, text).
macro_rules! embed {
    ($directory:literal, $extension:literal: $($name:literal),*) => {
        &[$(($name, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", $directory, "/", $name, $extension)))),*]
    };
}

pub mod cli;
mod clock;
mod conductor;
mod disks;
mod driver;
mod error;
mod fidelity;
mod ineffective;
mod namespace;
mod nodes;
mod own;
mod queue;
mod router;
mod start;
mod store;
mod subject;
mod wire;

use conductor::SystemUnderTest;
use disks::{Disks, Loss};
use router::Punctuality;
use start::{Real, run};
