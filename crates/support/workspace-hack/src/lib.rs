//! An empty crate that unifies features.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Cargo compiles a dependency again if a command selects packages that enable other features of it. The root package
//! and the examples depend on this crate, so that `cargo run`, the tests and the build of the complete executable share
//! one build. `.ci/one-build` checks this, and names the features to add here.
