//! Measures how quickly each injected bug is detected, using the same nemesis for all bugs.
//!
//! * [`seeds_to_detection`]: counts the seeds needed to detect a bug.
//! * [`report_format`]: formats the results as text and Markdown.

pub(crate) mod report_format;
pub(crate) mod seeds_to_detection;

use crate::statistics::median_and_max;
use schism::shrink::ScenarioSize;
use schism_engines::systems::injected_bugs::Bug;
use seeds_to_detection::DetectionStats;

/// The scenario used to detect all injected bugs.
pub(crate) const DETECTION_SCENARIO: &str = "every-fault";

/// The detection results for one bug.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct BugResult {
    /// The injected bug.
    pub bug: Bug,
    /// The detection statistics.
    pub detection: DetectionStats,
    /// The size of the first failing run before and after shrinking.
    pub shrunk: Option<(ScenarioSize, ScenarioSize)>,
}

/// Results of the control runs, which use the system without an injected bug.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ControlResults {
    /// The number of seeds run.
    pub seeds: u64,
    /// The number of seeds in which a check failed, or a process panicked or hung.
    pub false_alarms: u64,
    /// The number of inconclusive seeds.
    pub inconclusive: u64,
}

/// The detection results for all selected bugs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct DetectionReport {
    /// One result per bug, in the order in which the bugs were run.
    pub entries: Vec<BugResult>,
    /// Results for the system without an injected bug, under the same nemesis.
    pub control: ControlResults,
    /// The maximum number of seeds per trial.
    pub budget: u64,
}

impl DetectionReport {
    /// Returns the number of bugs detected.
    pub(crate) fn detected_count(&self) -> usize {
        self.entries.iter().filter(|entry| entry.detection.is_detected()).count()
    }

    /// Returns the number of bugs that at least half of their trials detected.
    pub(crate) fn detected_in_half_count(&self) -> usize {
        self.entries.iter().filter(|entry| entry.detection.median_seeds().is_some()).count()
    }

    /// Returns the lower median of the number of faults in the shrunk runs, or `None` if no run was shrunk.
    pub(crate) fn median_faults(&self) -> Option<usize> {
        median_and_max(self.entries.iter().filter_map(|entry| entry.shrunk).map(|(_, after)| Some(after.faults))).0
    }
}
