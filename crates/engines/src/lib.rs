//! The key-value store with other replication designs, on other consensus libraries, and with injected bugs.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.

#![cfg_attr(
    not(feature = "engines"),
    allow(dead_code, reason = "some code is used only by one engine")
)]

pub mod systems;
