//! Lessons, case studies and a playground about network failures. Each lesson compares a prediction with a simulation.
//!
//! * `game` (feature `cli`): a classroom game in which students' phones buy from a simulated store.
//! * `cli` (feature `cli`): the subcommands that this crate adds.
//! * [`playground`]: the playground engine and its JSON interface.
//! * [`report`]: reports that compare a lesson's predictions with its measurements.
//! * [`lessons`]: the lessons and case studies.
//! * `tcp`: TCP, including its states and timeouts, over simulated datagrams.

#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "some code is used only by the CLI"))]

#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "cli")]
mod game;
pub mod lessons;
pub mod playground;
pub mod report;
mod tcp;
