//! Lessons and case studies about network failures. Each lesson compares a prediction with a simulation.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! The simulations and predictions themselves are in `schism-lesson-models`, which is built with optimization.
//!
//! * `cli` (feature `cli`): the subcommands that this crate adds.
//! * [`playground`]: adds the lessons and case studies to the playground's engine.
//! * [`report`]: reports that compare a lesson's predictions with its measurements.
//! * [`lessons`]: the lessons and case studies.

#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "some code is used only by the CLI"))]

#[cfg(feature = "cli")]
pub mod cli;
pub mod lessons;
pub mod playground;
pub mod report;
#[cfg(test)]
mod typescript;
