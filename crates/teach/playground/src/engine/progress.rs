//! Reports on a request that consists of several runs.

use schism_report::json_lines::to_json_line;
use serde::{Deserialize, Serialize};

/// The number of runs of a request that have finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct RunProgress {
    /// The runs that have finished.
    pub done: usize,
    /// All runs of the request.
    pub total: usize,
}

impl RunProgress {
    /// Returns the line of JSON that precedes a response, without a line break.
    pub fn to_json_line(self) -> String {
        to_json_line("progress", self)
    }
}

/// The connection from a running request to its sender.
#[derive(Clone, Copy)]
pub struct RequestMonitor<'a> {
    /// Called before each simulation step. If it returns `false`, the request stops with an error.
    pub should_continue: &'a dyn Fn() -> bool,
    /// Called before and after each run of a variant of a lesson.
    pub on_progress: &'a dyn Fn(RunProgress),
}
