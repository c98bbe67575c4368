//! Storage components shared by the systems that keep their data on the host's disk.
//!
//! * [`write_queue`]: group commit.
//! * [`row_database`]: a journaled row store.
//! * [`typed_rows`]: typed access to rows.
//! * [`node_states`]: node state stored as rows.
//! * [`state_types`]: the state of a log-replicating node, as plain data.
//! * [`disk_layout`]: the on-disk layout of that state.
//! * [`durability_probe`]: records the state that would survive a power loss.
//! * [`node_supervisor`]: restarts a node after its storage has failed.

pub mod disk_layout;
pub mod durability_probe;
pub mod node_states;
pub mod node_supervisor;
pub mod row_database;
pub mod state_types;
pub mod typed_rows;
pub mod write_queue;
