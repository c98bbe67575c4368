//! A consensus testbed: a key-value store on openraft runs in turmoil's deterministic network simulator, under injected faults.
//!
//! # Test a service
//!
//! The attribute [`macro@test`] turns a function that returns a [`Service`](harness::Service) into a seeded chaos test. The
//! [`prelude`] has the names that such a test needs, [`net`] its sockets, [`host`] a node's clock and disk, and [`fault`] the faults that a
//! scripted test can inject. `docs/TESTING.md` in the repository is the tutorial.
//!
//! # Run a built-in system
//!
//! A run is a pure function of a [`scenario`], a [`System`](run::System) and a seed:
//!
//! ```
//! use schism::run::{Options, System, Verdict, run};
//! use schism::scenario;
//!
//! let scenario = scenario::load("split-brain")?;
//! let run = run(&scenario, System::DUAL_PRIMARY, 7, &Options::default())?;
//! assert_eq!(run.outcome.verdict, Verdict::Violation);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The `schism` command is the package `schism-cli`. The checkers are the package [`schism_check`], which also works alone.
//!
//! # Features
//!
//! * `interpose` (default): on Linux with glibc, tokio's scheduler, hash maps and the system clock follow the seed. Other platforms need
//!   `--cfg tokio_unstable`.
//! * `openraft`: the built-in Raft store, and wrappers for testing applications on openraft 0.9.
//! * `proptest`: the module `strategy`, with proptest strategies for fault schedules.
//! * `files`: a directory for each node on a simulated disk (Linux).
//! * `axum`, `hyper`, `tonic`: listeners and connectors for these libraries.
//!
//! Items that this documentation hides exist for the other crates of the testbed, and may change in any release.

// Documentation is made without the compiler's flags.
#[cfg(not(any(tokio_unstable, all(feature = "interpose", target_os = "linux", target_env = "gnu"), doc, doctest)))]
compile_error!(
    "no seed would replay. On Linux: enable the default feature `interpose` of schism. Elsewhere, in .cargo/config.toml: \
     [build] rustflags = [\"--cfg\", \"tokio_unstable\"] (a RUSTFLAGS variable overrides it)"
);

#[doc(hidden)]
pub mod clients;
pub mod harness;
pub mod kv;
#[doc(hidden)]
pub mod report;
pub mod run;
pub mod scenario;
#[doc(hidden)]
pub mod shrink;
#[cfg(feature = "proptest")]
pub mod strategy;
#[doc(hidden)]
pub mod sweep;
pub mod systems;

pub use harness::prelude;
#[doc(no_inline)]
pub use schism_check::{self as check, history};
pub use schism_macros::test;
#[doc(inline)]
pub use schism_sim::net;
#[doc(hidden)]
pub use schism_sim::sim;
#[doc(no_inline)]
pub use schism_trace::{self as trace, rng};

/// Faults as data. `docs/FAULTS.md` in the repository describes each kind.
pub mod fault {
    #[doc(inline)]
    pub use schism_sim::fault::kinds;
    #[doc(inline)]
    pub use schism_sim::fault::model::{Fault, Target};
    #[doc(hidden)]
    pub use schism_sim::fault::*;
}

/// The interface between a node and the simulation: network, clock, disk, randomness and tasks.
pub mod host {
    #[cfg(feature = "tonic")]
    #[doc(inline)]
    pub use schism_sim::host::grpc;
    #[cfg(feature = "hyper")]
    #[doc(inline)]
    pub use schism_sim::host::http;
    #[doc(hidden)]
    pub use schism_sim::host::*;
    #[doc(inline)]
    pub use schism_sim::host::{Host, datagram, device, stream};
}
