//! Determines what became of each fault of a run. The status does not depend on the fault's origin.

use super::fault_status::{Cause, FaultEvidence, FaultResult, FaultStatus};
use super::inapplicable_faults::ObservedFeatures;
use super::no_effect_faults;
use super::unexercised_faults::ExerciseCheck;
use litemap::LiteMap;
use schism_faults::definition::FaultFamily;
use schism_faults::kinds::FaultKindId;
use schism_faults::schedule::{Fault, FaultSubject, Origin, TriggerEvent};
use schism_scenario::{FaultRule, SkippedFault};
use schism_sim::sim::SimOutput;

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
            LiteMap::new()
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

#[cfg(test)]
pub(super) mod tests;
