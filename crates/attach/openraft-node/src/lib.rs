//! What attaches an openraft node to the testbed, whether it is the built-in store or a user's application. To test an
//! application, use `schism-openraft`.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`observer`]: wrappers that record the storage calls for the checks.
//! * [`administration`]: passes the membership changes of a scenario to the node.
//! * [`settings`]: openraft's configuration for a scenario.
//! * [`debug_hash`]: compares values that implement only `Debug`.
//! * [`immediate_task`]: reacts to a message at the moment when it is sent.

pub mod administration;
pub mod debug_hash;
pub mod immediate_task;
pub mod observer;
pub mod settings;
