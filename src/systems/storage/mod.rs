//! Storage components shared by the systems that keep their data on the host's disk.
//!
//! * [`write_queue`]: group commit.
//! * [`database`]: a journaled row store. [`rows`]: typed access to rows. [`node_states`]: node state stored as rows.
//! * [`durable`]: the state of a log-replicating node, as plain data. [`layout`]: its on-disk layout.
//! * [`durability_probe`]: records the state that would survive a power loss.
//! * [`supervisor`]: restarts a node after its storage has failed.

pub mod database;
pub mod durability_probe;
pub mod durable;
pub mod layout;
pub mod node_states;
pub mod rows;
pub mod supervisor;
pub mod write_queue;
