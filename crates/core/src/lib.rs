//! The core of the schism testbed: it runs a system, decides the verdict, and reports it.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! A system implements [`systems::Cluster`]. This crate contains none: the Raft store and dual-primary are in `schism-kv`.
//!
//! The modules follow the stages of a run: [`scenario`], [`plan`], `execute`, [`verdict`] with [`metrics`], and
//! [`report`]. [`run`] composes them. [`compare`], [`sweep`] and [`runner`] work with several runs.
//! [`progress`] reports slow ones.

pub mod clients;
pub mod compare;
mod error;
mod execute;
pub mod metrics;
pub mod plan;
pub mod progress;
pub mod report;
pub mod run;
pub mod runner;
pub mod shrink;
pub mod sweep;
pub mod systems;
pub mod verdict;
