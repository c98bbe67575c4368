//! Tests a distributed service in a deterministic simulator, under partitions, crashes and disk faults.
//!
//! Implement [`Service`], and return it from a function with the [`macro@test`] attribute. Each seed generates clients
//! and faults, and checks the responses against a [`model`]. A failure is minimized, and printed with the command that
//! replays it.
//!
//! This counter keeps its total in memory. The test finds that a crash loses acknowledged additions:
//!
//! ```test_harness
//! use schism::net::{TcpListener, TcpStream};
//! use schism::prelude::*;
//! use std::{io, sync::Arc};
//! use tokio::io::{AsyncReadExt, AsyncWriteExt};
//!
//! async fn serve() -> io::Result<()> {
//!     let listener = TcpListener::bind("0.0.0.0:80").await?;
//!     let mut total = 0;
//!     loop {
//!         let (mut stream, _) = listener.accept().await?;
//!         if let Ok(amount) = stream.read_u64().await {
//!             total += amount;
//!             let _ = stream.write_u64(total).await;
//!         }
//!     }
//! }
//!
//! async fn add(amount: u64) -> io::Result<u64> {
//!     let mut stream = TcpStream::connect("n1:80").await?;
//!     stream.write_u64(amount).await?;
//!     stream.read_u64().await
//! }
//!
//! struct VolatileCounter;
//!
//! impl SystemUnderTest for VolatileCounter {}
//!
//! impl Service for VolatileCounter {
//!     type Model = Counter;
//!
//!     fn model(&self) -> Counter {
//!         Counter
//!     }
//!
//!     async fn run_node(self: Arc<Self>, _: Host) {
//!         serve().await.unwrap();
//!     }
//!
//!     async fn call(&self, _: &Host, call: CallRequest<'_, CounterOp>) -> CallResult<Option<u64>> {
//!         let result = match *call.op {
//!             CounterOp::Add(amount) => add(amount).await,
//!             CounterOp::Read => add(0).await,
//!         };
//!         match result {
//!             Ok(total) => CallResult::Ok(Some(total)),
//!             Err(error) => error.into(),
//!         }
//!     }
//! }
//!
//! #[schism::test]
//! #[should_panic(expected = "linearizability")]
//! fn additions_are_kept() -> VolatileCounter {
//!     VolatileCounter
//! }
//! ```
//!
//! An async test takes a [`Cluster`] instead, and chooses its own requests and faults. For an application on openraft,
//! use the crate `schism-openraft`. In the repository, `docs/guides/test-a-service.md` is the tutorial, and
//! `docs/reference/stability.md` lists what later versions keep.
//!
//! # Features
//!
//! * `interpose` (default): on Linux with glibc, makes tokio's scheduler, hash maps and the system clock deterministic.
//!   Other platforms need `--cfg tokio_unstable`.
//! * `process` (default): `Program`, which runs an unmodified binary as a node on x86-64 Linux. Implies `files`.
//! * `files`: a data directory on a simulated disk for each node (Linux only).
//! * `system-file`: `SystemFile`, which makes a test of a file that the `schism` command runs.
//! * `node-program`: the module `node_program`, for nodes that exchange JSON lines.
//! * `axum`, `hyper`, `tonic`: listeners and connectors for these libraries, in [`net`].

pub mod net;
pub mod prelude;

pub use schism_macros::test;
pub use schism_run::systems::SystemUnderTest;
/// An error in a system file, with its location and a remedy.
#[cfg(feature = "system-file")]
pub use schism_scenario::ScenarioError as SystemFileError;
pub use schism_service::{CallRequest, CallResult, ClientError, Cluster, FaultHandle, HostNames, Service};
#[cfg(feature = "process")]
pub use schism_service::{Program, ProgramError, StopSignal};
pub use schism_sim::{buggify, sometimes};
#[cfg(feature = "system-file")]
pub use schism_system_file::SystemFile;

/// The faults for [`Cluster::inject`], and the limits of what a service tolerates.
///
/// `docs/reference/faults.md` in the repository describes each kind.
pub mod fault {
    pub use schism_faults::kinds::{
        Bridge, Clock, Command, CorruptFile, CorruptReads, Crash, CrashProcess, DiskErrors, ElectionTimeout, FaultKind,
        FaultKindId, Flapping, FullDisk, Hold, Isolate, Latency, LeadershipTransfer, LostSync, MajoritiesRing,
        Membership, Messages, OneWay, Partition, Pause, PauseProcess, PowerLoss, Reset, SlowDisk, Stop, Wipe,
    };
    pub use schism_faults::message_chaos::MessageChaos;
    pub use schism_faults::schedule::Target;
    pub use schism_scenario::{FaultAssumptions, KnownFailure};
}

/// The simulated machine of a node or client: its clock, disk, random numbers and tasks.
pub mod host {
    pub use schism_run::systems::RoleNames;
    pub use schism_sim::disk::block_device::BlockDevice;
    pub use schism_sim::disk::sim_disk::DiskFile;
    pub use schism_sim::host::Host;
    pub use schism_sim::host::process_signals::StopHandler;
    pub use schism_trace::{HostId, KeyScope, Role};
}

/// The key-value operations that scenarios generate. A [`WorkloadModel`](model::WorkloadModel) maps them to its own.
pub mod kv {
    pub use schism_trace::kv::{Key, Op, RequestId, Response, Value};
}

/// The requests and results of [`SystemUnderTest::reconfigure`].
pub mod membership {
    pub use schism_faults::effect::Members;
    pub use schism_run::systems::{MembershipChange, ReconfigureFuture, ReconfigureRequest, ReconfigureResult};
    pub use schism_trace::HostSet;
}

/// The specifications against which responses are checked.
///
/// For your own, implement [`Model`](model::Model) and [`WorkloadModel`](model::WorkloadModel).
pub mod model {
    pub use schism_checks::history::Access;
    pub use schism_checks::workload::FinalReads;
    pub use schism_checks::{Model, OperationTimes};
    pub use schism_models::models::{
        ConvergentModel, Counter, CounterOp, KeyValue, Lock, LockOp, LockResponse, Log, LogOp, LogResponse, PerKey,
        Queue, QueueOp, QueueResponse, Register, Set, SetOp, SetResponse, Update,
    };
    pub use schism_models::workloads::WorkloadModel;
    pub use schism_service::Consistency;
}

/// Nodes in any language, which exchange JSON lines with the simulator.
///
/// ```no_run,test_harness
/// use schism::node_program::{System, program};
///
/// #[schism::test(scenario = "chaos")]
/// fn store_is_linearizable() -> System {
///     program("python3 raft.py")
/// }
/// ```
#[cfg(feature = "node-program")]
pub mod node_program {
    pub use schism_node_protocol::{NodeService, program, program_with_service};
    pub use schism_run::System;
}

/// The instants of each clock. A span of any clock is a [`Duration`](std::time::Duration).
pub mod time {
    pub use schism_trace::time::{LocalTime, ScenarioTime, TrueTime, WallTime};
}

/// The items to which the test attribute expands.
#[doc(hidden)]
pub mod __private {
    pub use schism_checks::SearchBudget;
    pub use schism_service::{Isolation, TestLocation, TestSettings};
}
