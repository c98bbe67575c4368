//! The key-value store with other replication designs, on other consensus libraries, and with injected bugs.

#![cfg_attr(
    not(feature = "engines"),
    allow(dead_code, reason = "some code is used only by one engine")
)]

pub mod systems;
