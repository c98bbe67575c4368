//! Tests of the executable: real processes, on loopback and on the real disk. `.ci/full server` runs the ignored ones.

#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod client;
mod cluster;
mod interface;
mod lifecycle;
mod load;
mod members;
mod released;
