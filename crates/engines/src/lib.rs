//! The key-value store on other consensus libraries, injected bugs, and reproductions of upstream bugs.
//!
//! * [`upstream`]: reproductions of real bugs in published engines.
//! * [`systems`]: the key-value store on other engines, and variants with injected bugs.

#![cfg_attr(
    not(all(feature = "openraft", feature = "openraft-0-10", feature = "engines")),
    allow(dead_code, reason = "some code is used only by one engine")
)]

pub mod systems;
pub mod upstream;
