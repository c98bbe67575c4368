//! Executes a run in a simulator.

pub(crate) mod failure_detection;
