//! Converts a recording of version 1. Such a file repeats its scenario instead of storing origins and requirements, so
//! they can only be inferred.

use crate::{FaultRule, Recording, Requirements, Scenario};
use schism_sim::fault::schedule::{Fault, Origin};

/// Returns the requirements of a recording that repeats `scenario`, before [`complete`] relaxes them.
pub(super) fn requirements(scenario: &Scenario) -> Requirements {
    if scenario.enumerate.is_some() {
        return Requirements::for_enumeration();
    }

    let mut requirements = Requirements::for_scenario(scenario);
    let is_minimized = scenario.faults.is_empty() && scenario.nemesis.is_none();
    if is_minimized {
        requirements.faults = FaultRule::AllSupported;
    }
    requirements
}

/// Adds what version 1 does not store. `is_sampled` is the field that marked one seed of an adaptive scenario.
pub(super) fn complete(recording: &mut Recording, scenario: &Scenario, is_sampled: bool) {
    // That digest included the wording of certificates, so it cannot be compared.
    recording.verdict.digest = None;

    let spec = &mut recording.spec;
    spec.settings.prefer_fast();
    spec.reactions.may_affect_disks = scenario.may_react_with_disk_faults();
    spec.ends_on_failure = is_sampled;
    for fault in &mut spec.faults {
        fault.origin = infer_origin(fault, scenario);
    }

    if is_sampled {
        spec.requirements.relax_for_search();
    }
    if recording.verdict.is_violation() {
        spec.requirements.relax_for_violation();
    }
}

fn infer_origin(fault: &Fault, scenario: &Scenario) -> Origin {
    let is_same = |listed: &&Fault| match listed.when {
        // A trigger changes the start, and may change the target.
        Some(_) => listed.at_ms <= fault.at_ms && listed.for_ms == fault.for_ms && listed.kind.id() == fault.kind.id(),
        None => listed.at_ms == fault.at_ms && listed.kind == fault.kind,
    };

    match scenario.faults.iter().find(is_same) {
        Some(listed) => listed.origin,
        None if scenario.enumerate.is_some() => Origin::Enumerated,
        None if scenario.nemesis.is_some() => Origin::Generated,
        None => Origin::Listed,
    }
}
