//! Determines what became of each fault of a run. The status does not depend on the fault's origin.

use super::inapplicable_faults::ObservedFeatures;
use super::no_effect_faults;
use super::unexercised_faults::ExerciseCheck;
use crate::fault::definition::FaultFamily;
use crate::fault::kinds::FaultKindId;
use crate::fault::schedule::{Fault, FaultSubject, Origin, TriggerEvent};
use crate::history::History;
use crate::scenario::{FaultRule, RunSpec, SkippedFault};
use crate::sim::{SimOutput, SimulationSpec};
use crate::systems::SystemCapabilities;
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
    /// The fault targets a role whose holder did not exist at that time, or was already affected by another fault.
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
    /// Whether only written data can be lost, and only a read can reveal the loss.
    pub is_key_value: bool,
}

impl FaultEvidence<'_> {
    /// Returns the result of each fault in the schedule, followed by those of the faults that are missing from it.
    pub(crate) fn results(&self) -> Vec<FaultResult> {
        let features = ObservedFeatures::new(self);
        let mut results = self.scheduled_results(&features);

        for SkippedFault { kind, origin, reason } in self.spec.skipped_faults.iter().cloned() {
            results.push(FaultResult {
                kind,
                origin,
                status: FaultStatus::Untested(Cause::NeverStarted, reason),
            });
        }

        // The message faults that apply to the whole run get a result only if the system does not support them.
        if let Some(status) = features.unsupported_chaos_status(&self.spec.settings.messages) {
            // Beside generated faults they are a background, which need not be tested. Otherwise they count as listed.
            let has_generated =
                self.spec.requirements.needs_fault || results.iter().any(|result| result.origin == Origin::Generated);
            let origin = if has_generated {
                Origin::Background
            } else {
                Origin::Listed
            };
            results.push(FaultResult {
                kind: FaultKindId::Messages,
                origin,
                status,
            });
        }
        results
    }

    /// Returns the result of each fault in the schedule. The first problem found determines its status: a report of the
    /// simulation, lack of support, lack of effect, or lack of operations that could observe it.
    fn scheduled_results(&self, features: &ObservedFeatures<'_>) -> Vec<FaultResult> {
        let exercise = ExerciseCheck::new(self);

        // Comparing the effects of overlapping faults is costly, and a shrinker has no use for it.
        let examines_effects = self.spec.requirements.faults == FaultRule::Exercised;
        let mut without_effect = if examines_effects {
            no_effect_faults::find(self)
        } else {
            BTreeMap::new()
        };

        let mut results = Vec::new();
        for (index, fault) in self.spec.faults.iter().enumerate() {
            let status = if let Some(reported) = self.reported_status(index) {
                reported
            } else if let Some(unsupported) = features.unsupported_status(&fault.kind) {
                unsupported
            } else if !examines_effects {
                FaultStatus::Supported
            } else if let Some(no_effect) = without_effect.remove(&index) {
                no_effect
            } else {
                exercise.status(fault)
            };

            results.push(FaultResult {
                kind: fault.kind.id(),
                origin: fault.origin,
                status,
            });
        }
        results
    }

    /// Returns the status of the fault at `index` if the simulation has reported that it could not act.
    fn reported_status(&self, index: usize) -> Option<FaultStatus> {
        let faults = &self.spec.faults;
        let changes_members = |fault: &Fault| fault.kind.descriptor().family == FaultFamily::Members;

        let report = self.output.ineffective.iter().find(|report| match report.subject {
            FaultSubject::Scheduled(reported) => reported as usize == index,
            FaultSubject::Reconfigurations if faults.iter().any(changes_members) => changes_members(&faults[index]),
            // The admin client also adds a node again after it has lost its disk.
            FaultSubject::Reconfigurations => faults[index].kind.id() == FaultKindId::Wipe,
            FaultSubject::Pattern(_) => false,
        })?;
        Some(FaultStatus::Untested(Cause::Unsupported, report.reason.clone()))
    }
}

/// Returns the faults that a simulation should have started, but did not.
pub(crate) fn skipped_faults(output: &SimOutput) -> Vec<SkippedFault> {
    let mut skipped = Vec::new();
    for fault in &output.untriggered {
        skipped.push(SkippedFault {
            kind: fault.kind.id(),
            origin: fault.origin,
            reason: describe_untriggered(fault),
        });
    }

    for report in &output.ineffective {
        // A search adds only patterns that the system supports, so the scenario has listed this one.
        if let FaultSubject::Pattern(kind) = report.subject {
            skipped.push(SkippedFault {
                kind,
                origin: Origin::Listed,
                reason: report.reason.clone(),
            });
        }
    }
    skipped
}

/// Explains that the trigger of `fault` never fired.
fn describe_untriggered(fault: &Fault) -> String {
    let remedy = match fault.when.map(|trigger| trigger.event) {
        Some(TriggerEvent::MembersJoint) => {
            "; a change of one voter may take a single step without joint consensus, so use `voters_changed`"
        }
        _ => "",
    };
    format!("never triggered: {fault}{remedy}")
}

/// Returns the kinds of which no fault was tested, each with the explanation of its first fault and a remedy.
pub(crate) fn untested_kinds(results: &[FaultResult]) -> BTreeMap<FaultKindId, String> {
    let mut untested = BTreeMap::new();
    for result in results {
        if let FaultStatus::Untested(cause, reason) = &result.status {
            untested
                .entry(result.kind)
                .or_insert_with(|| format!("{reason}; {}", cause.remedy()));
        }
    }

    for tested in results.iter().filter(|result| result.is_tested()) {
        untested.remove(&tested.kind);
    }
    untested
}

#[cfg(test)]
pub(super) mod tests;
