//! The status of a fault in a run, and the records from which it follows.

use crate::systems::SystemCapabilities;
use schism_checks::history::History;
use schism_faults::kinds::FaultKindId;
use schism_faults::schedule::Origin;
use schism_scenario::RunSpec;
use schism_sim::sim::{SimOutput, SimulationSpec};
use std::collections::BTreeMap;

/// A fault and its status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FaultResult {
    pub kind: FaultKindId,
    pub origin: Origin,
    pub status: FaultStatus,
}

/// The extent to which a run has tested a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FaultStatus {
    /// The fault took effect, and the clients could have observed any harm.
    Exercised,
    /// The fault can affect the system. The run requires no more, so it was not examined further.
    Supported,
    /// The run shows nothing about the fault. The text is a sentence that explains the cause.
    Untested(Cause, String),
}

/// The reason why a fault was not tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Its trigger never fired, or its pattern could not start it.
    NeverStarted,
    /// The system has nothing on which the fault could act.
    Unsupported,
    /// The fault targets a role, and the system should report its leader but never did.
    UnreportedLeader,
    /// The fault targets a role, and the system has no leader.
    Leaderless,
    /// The fault affects disks, and the system declares some but never used them.
    UnusedDisk,
    /// The fault targets a role, and found no holder.
    VacantRole,
    /// The fault started, but changed nothing.
    NoEffect,
    /// The fault ended before any timeout could expire.
    TooShort,
    /// No operation could have revealed the harm.
    Unobserved,
}

impl Cause {
    /// Returns `true` if the cause lies in the system, rather than in the timing of this run.
    pub(super) fn is_lack_of_support(self) -> bool {
        matches!(
            self,
            Cause::Unsupported | Cause::UnreportedLeader | Cause::Leaderless | Cause::UnusedDisk
        )
    }

    /// Returns the advice for a kind of fault that is untested for this cause.
    fn remedy(self) -> &'static str {
        match self {
            Cause::Unsupported | Cause::UnreportedLeader | Cause::Leaderless | Cause::UnusedDisk => {
                "if that holds in every run, list the kind in `excluded_faults`"
            }
            Cause::NeverStarted | Cause::VacantRole | Cause::NoEffect => "run more seeds",
            Cause::TooShort => "run more seeds, or longer faults",
            Cause::Unobserved => "run more seeds, or more operations",
        }
    }
}

impl FaultResult {
    pub(crate) fn is_tested(&self) -> bool {
        self.cause().is_none()
    }

    /// Returns the reason why the fault was not tested, if it was not.
    pub(crate) fn cause(&self) -> Option<Cause> {
        match self.status {
            FaultStatus::Exercised | FaultStatus::Supported => None,
            FaultStatus::Untested(cause, _) => Some(cause),
        }
    }
}

/// The records from which the statuses follow.
pub(crate) struct FaultEvidence<'a> {
    /// The run as it was executed.
    pub spec: &'a RunSpec,
    pub simulation: &'a SimulationSpec,
    pub output: &'a SimOutput,
    pub history: &'a History,
    pub capabilities: SystemCapabilities,
    /// Whether all messages pass through the simulator, so that an idle link is one that the nodes do not need.
    pub uses_node_protocol: bool,
}

/// Returns the kinds of which no fault was tested, each with the explanation of its first fault and a remedy.
pub(crate) fn untested_kinds(results: &[FaultResult]) -> BTreeMap<FaultKindId, String> {
    let is_tested = |kind| results.iter().any(|result| result.kind == kind && result.is_tested());

    let mut untested = BTreeMap::new();
    for result in results {
        if let FaultStatus::Untested(cause, reason) = &result.status
            && !is_tested(result.kind)
        {
            untested
                .entry(result.kind)
                .or_insert_with(|| format!("{reason}; {}", cause.remedy()));
        }
    }
    untested
}
