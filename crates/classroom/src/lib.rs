//! Lessons, cases and the playground: failures of networks, each with a prediction to meet.
//!
//! * `class` (feature `cli`): a class whose phones buy from a simulated store.
//! * `cli` (feature `cli`): the commands that this crate adds.
//! * [`lab`]: the playground's engine, one JSON interface.
//! * [`report`]: a lesson's predictions beside its measurements.
//! * [`stories`]: the lessons and cases.
//! * `tcp`: TCP with its states and time-outs, over datagrams.

#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "some code serves only the command"))]

#[cfg(feature = "cli")]
mod class;
#[cfg(feature = "cli")]
pub mod cli;
pub mod lab;
pub mod report;
pub mod stories;
mod tcp;
