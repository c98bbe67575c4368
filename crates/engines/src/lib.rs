//! The key-value store on other consensus libraries, and variants with injected bugs.

#![cfg_attr(
    not(all(feature = "openraft", feature = "engines")),
    allow(dead_code, reason = "some code is used only by one engine")
)]

pub mod systems;
