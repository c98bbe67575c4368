//! A consensus testbed: a key-value store on openraft runs in turmoil's deterministic network simulator, under injected faults.
//!
//! * **Test your service**: the attribute [`macro@test`] makes a seeded chaos test of a function that returns a
//!   [`Service`](harness::Service). `docs/TESTING.md` is the tutorial.
//! * **Teach a class**: `cargo classroom lab` plays two clusters side by side in the browser, `cargo classroom lesson` asks what will
//!   happen.
//! * **Explore consensus**: `cargo run -- compare split-brain`, or in code:
//!
//! ```
//! use schism::run::{Options, System, Verdict, run};
//! use schism::scenario;
//!
//! let scenario = scenario::load("split-brain")?;
//! let run = run(&scenario, System::RAFT, 7, &Options::default())?;
//! assert_eq!(run.outcome.verdict, Verdict::Pass);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A run is a pure function of a [`scenario`], a system ([`run::System`]) and a seed. The modules from the top; each uses only
//! those below it (`docs/ARCHITECTURE.md` says more):
//!
//! * [`harness`]: `cargo test` for your own service, with the attribute [`macro@test`] and a [`prelude`].
//! * `cli` (feature `cli`): the command, to which other crates add commands and systems.
//! * `strategy` (feature `proptest`): proptest strategies for fault schedules.
//! * [`report`]: output for people and scripts. [`sweep`]: many seeds on all cores.
//! * [`shrink`](mod@shrink): finds the same violation with fewer faults, operations and hosts.
//! * [`run`](mod@run): from a scenario to an outcome; [`run::compare`](mod@run::compare) drives several systems alike.
//! * [`clients`]: the clients of a system. [`scenario`]: the file format. [`check`]: the checks, one property per file.
//! * [`systems`]: the systems under test. [`history`]: what clients asked and were answered.
//! * [`sim`]: the simulators. [`fault`]: faults as data.
//! * [`net`]: sockets with tokio's interface, on the hosts of a run.
//! * [`host`]: network, clock, disk and randomness of a node.
//! * [`kv`]: the store. [`trace`]: the event log and its digest. [`rng`]: all entropy of a run.
//!
//! tokio's scheduling must go by the seed. On Linux with glibc the feature `interpose` sees to that; elsewhere the compiler needs
//! `--cfg tokio_unstable`.

// Documentation is made without the compiler's flags.
#[cfg(not(any(tokio_unstable, all(feature = "interpose", target_os = "linux", target_env = "gnu"), doc, doctest)))]
compile_error!(
    "no seed would replay. On Linux: features = [\"interpose\"] for schism in Cargo.toml. Elsewhere, in .cargo/config.toml: \
     [build] rustflags = [\"--cfg\", \"tokio_unstable\"] (a RUSTFLAGS variable overrides it)"
);

pub mod clients;
pub mod harness;
pub mod kv;
pub mod report;
pub mod run;
pub mod scenario;
pub mod shrink;
#[cfg(feature = "proptest")]
pub mod strategy;
pub mod sweep;
pub mod systems;

pub use harness::prelude;
pub use schism_check as check;
pub use schism_check::history;
pub use schism_macros::test;
pub use schism_sim::{fault, host, net, sim};
pub use schism_trace as trace;
pub use schism_trace::rng;
