//! `cargo test` for your own service.
//!
//! A crate that depends on this one describes its service ([`Service`]), and an attribute makes a test of it:
//!
//! ```ignore
//! #[schism::test(scenario = "sims/cut.toml", seeds = 50)]
//! fn no_order_is_lost() -> Shop {
//!     Shop::default()
//! }
//! ```
//!
//! Each seed is a run of the scenario: the service's nodes on simulated hosts, clients that follow a script, and
//! faults. A seed that fails is shrunk, written to a file, and reported in a few lines with the command that shows it
//! again. `docs/TESTING.md` is the tutorial.
//!
//! * [`prelude`]: the names that a test needs.
//! * `service`: what a test must know about a service.
//! * `script`: what the code of a test does with its cluster.
//! * `play`: runs that code. `stage`: what the two share.
//! * [`models`]: what most services are, ready to use.
//! * `attempts`: the clients' operations, and how each attempt ended.
//! * `system`: a system by its name as what is tested.
//! * `judge`: the verdict on objects that are not the key-value store.
//! * `cluster`: the service as the simulator sees it.
//! * `settings`: the arguments of the attribute, and environment variables.
//! * `failure`: why a test fails.
//! * `story`: what a failing test prints. `rerun`: the command that runs it again.
//! * `progress`: how far a test is, for somebody who waits.
//! * `runner`: one run, on a thread of its own or in a process of its own.
//! * `prints`: what nodes print and log while one seed is replayed.
//! * `worth`: what a passing test says of its seeds.
//! * `runs`: which runs are made, in which order, and what fails the test.
//! * `test`: the test, which puts all of this together.

mod attempts;
mod cluster;
mod failure;
mod judge;
pub mod models;
mod play;
pub mod prelude;
mod prints;
mod progress;
mod rerun;
mod runner;
mod runs;
mod script;
mod service;
mod settings;
mod stage;
mod story;
mod system;
mod test;
mod worth;

#[doc(inline)]
pub use crate::run::vacuity::tally::Inconclusive;
pub use cluster::Tested;
#[doc(hidden)]
pub use cluster::{Fresh, subject};
pub use models::KeyValue;
pub use script::{Begun, Cluster, Ending, Names};
pub use service::{Answer, Call, Object, Service, Unanswered};
pub use settings::{Isolation, Place};
pub use test::Test;
