//! What every openraft node in the testbed shares, whether it is the built-in store or a user's application. To test an
//! application, use `schism-openraft`.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`network`]: Raft's RPCs over the host's transport.
//! * [`founding`]: the first configuration of a cluster.
//! * [`membership_changes`] and [`leadership`]: the requests of an administrator.
//! * [`settings`]: openraft's configuration for a scenario.
//! * [`observer`]: wrappers that record the storage calls for the checks.
//! * [`debug_hash`]: compares values that implement only `Debug`.

pub mod debug_hash;
pub mod founding;
pub mod leadership;
pub mod membership_changes;
pub mod network;
pub mod observer;
pub mod settings;
mod type_config;

pub use type_config::SupportedTypeConfig;
