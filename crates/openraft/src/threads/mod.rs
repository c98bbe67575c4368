//! Runs the storage of each node in a process of its own, in which it may start threads, block and call C code.
//!
//! The process is the test's executable, and `schism-linux` simulates it like any other program: its threads run one at a
//! time, in an order that follows the seed, and its files are on the node's simulated disk. openraft stays in the
//! simulator, and gets proxies that send each call through a pipe.
//!
//! * [`entry`]: the start of the test, and of the storage's process.
//! * `protocol`: the messages in the pipes.
//! * `connection`, `log_proxy` and `state_machine_proxy`: the simulator's side.
//! * `server` and `outbox`: the storage's side.

mod connection;
pub mod entry;
mod log_proxy;
mod outbox;
mod protocol;
mod server;
mod state_machine_proxy;

pub(crate) use outbox::reject;
pub(crate) use state_machine_proxy::{BuilderProxy, StateMachineProxy};
