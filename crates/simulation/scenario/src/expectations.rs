//! The results that a scenario expects of a system, and the failures that are tolerated.

use serde::{Deserialize, Serialize};

/// The expected result of running a scenario on a particular system.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SystemExpectation {
    /// The expected safety verdict.
    pub safety: ExpectedSafety,
    /// Whether liveness is required after the last fault. If `None`, liveness is required whenever a quorum retains its
    /// disks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live: Option<bool>,
    /// Whether every run is expected to include a period in which the system is unavailable even though a majority of
    /// nodes is connected.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strands_majority: bool,
    /// A one-sentence explanation of the system's behaviour, for students.
    pub because: String,
    /// Per-site bounds on the fraction of operations that complete in time while faults are active.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub availability: Vec<AvailabilityBound>,
    /// Known limitations, which a sweep or test reports without failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<SweepTolerance>,
}

/// The percentage of a sweep's seeds that may hit a known limitation, rounded up to a whole number of seeds.
///
/// Safety and liveness violations cannot be tolerated, unless they are a [`KnownFailure`] of the system.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SweepTolerance {
    /// The percentage of seeds in which the system may be unavailable despite a connected majority.
    #[serde(default)]
    pub unavailable_percent: u64,
    /// The percentage of seeds that may be inconclusive.
    #[serde(default)]
    pub inconclusive_percent: u64,
    /// The reason, which the sweep prints.
    pub because: String,
}

/// A failure that a system is known to have. A sweep or test counts it without failing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KnownFailure {
    /// The symptom as a sweep prints it, such as `linearizability: inconsistent read`, or its beginning.
    pub symptom: String,
    /// The reason why the failure is accepted, which the sweep prints.
    pub because: String,
}

impl KnownFailure {
    /// Creates a known failure from its symptom and the reason for accepting it.
    pub fn new(symptom: impl Into<String>, because: impl Into<String>) -> KnownFailure {
        KnownFailure {
            symptom: symptom.into(),
            because: because.into(),
        }
    }

    /// Returns `true` if this failure excuses `symptom`. One with an empty symptom excuses nothing.
    #[doc(hidden)]
    pub fn matches(&self, symptom: &str) -> bool {
        !self.symptom.is_empty() && symptom.starts_with(&self.symptom)
    }
}

/// The safety verdict that a scenario expects of a system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExpectedSafety {
    /// No violation in any run.
    #[default]
    Holds,
    /// A certified split-brain in every run.
    SplitBrain,
    /// Some safety violation in every run.
    Violated,
    /// A violation in some runs. Both outcomes count as expected.
    MayBreak,
}

/// Bounds on a site's availability: the fraction (0 to 1) of operations issued during a fault that complete in time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AvailabilityBound {
    /// The site whose clients are measured.
    pub site: String,
    /// The minimum availability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<f64>,
    /// The maximum availability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<f64>,
}
