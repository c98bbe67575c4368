//! The storage of a node, on the journaled row store [`schism_run::systems::row_database`].
//!
//! * [`write_queue`]: group commit.
//! * [`state_types`]: the state of a log-replicating node, as plain data.
//! * [`disk_layout`]: the on-disk layout of that state.
//! * [`bootstrap`]: tells a founding member from a node whose disk was replaced.
//! * [`durability_probe`]: records the state that would survive a power loss.
//! * [`state_fields`]: lets reports name the field in which two states differ.
//! * [`node_supervisor`]: restarts a node after its storage has failed.

pub mod bootstrap;
pub mod disk_layout;
pub mod durability_probe;
pub mod node_supervisor;
pub mod state_fields;
pub mod state_types;
pub mod write_queue;
