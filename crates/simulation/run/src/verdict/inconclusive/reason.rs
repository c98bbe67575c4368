//! The reasons for which a run is inconclusive.

use schism_checks::CheckName;
use schism_scenario::CoveragePoint;
use serde::{Deserialize, Serialize};

/// A reason why a run is inconclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InconclusiveReason {
    /// The requirement that the run did not meet.
    pub requirement: UnmetRequirement,
    /// A one-sentence explanation.
    pub message: String,
}

impl InconclusiveReason {
    /// Creates a reason.
    pub fn new(requirement: UnmetRequirement, message: String) -> InconclusiveReason {
        InconclusiveReason { requirement, message }
    }
}

/// A requirement for a conclusive run that was not met.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnmetRequirement {
    /// The checker ran out of budget.
    CheckerBudget,
    /// Too few operations were acknowledged, overall, of one kind, or on some key after the last fault.
    Acknowledgements,
    /// Only one leader acknowledged operations, so failover was not tested.
    SecondLeader,
    /// A required coverage point was not hit.
    Coverage(CoveragePoint),
    /// A fault targets a role that no node ever reported.
    RoleReported,
    /// A fault cannot affect this system.
    FaultEffective,
    /// A fault did not fire, was too short to be detected, or could not have been exposed by any client operation.
    FaultExercised,
    /// A node responded differently to the same events, so it is not deterministic.
    Determinism,
    /// A fault started under another leader than the scenario requires, or than in the recording.
    RequiredLeader,
    /// A recorded violation did not recur, although the system has not changed.
    Reproduction,
    /// The run lacks the evidence for this property.
    Evidence(CheckName),
    /// Writing clients could reach one of two leaders, but sent it no write.
    LeaderReached,
    /// A witness served clients, because the system has no witnesses.
    WitnessSupported,
    /// The system turned out to lack a feature that it was asked to test, such as an operation or durable storage.
    Feature,
}

impl UnmetRequirement {
    /// Returns the property that was not checked as a result. `model` is the property of the clients' history.
    pub(crate) fn property(self, model: CheckName) -> CheckName {
        match self {
            UnmetRequirement::CheckerBudget | UnmetRequirement::Acknowledgements | UnmetRequirement::Feature => model,
            UnmetRequirement::Evidence(check) => check,
            UnmetRequirement::Determinism => CheckName::Determinism,
            _ => CheckName::FaultCoverage,
        }
    }
}
