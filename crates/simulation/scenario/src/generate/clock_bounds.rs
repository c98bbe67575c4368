//! Keeps generated clock faults within the bounds that a system states.

use crate::{FaultAssumptions, RunSpec, Scenario};
use schism_faults::kinds::{FaultKind, FaultKindId};
use schism_faults::nemesis_ranges::NemesisRanges;
use schism_faults::schedule::Origin;

/// Returns `true` if the nemesis of `scenario` has its own ranges for clocks, which then apply to every system.
pub(super) fn has_own_ranges(scenario: &Scenario) -> bool {
    let usual = NemesisRanges::default();
    scenario.nemesis.as_ref().is_some_and(|nemesis| {
        nemesis.ranges.drift_ppm != usual.drift_ppm || nemesis.ranges.offset_ms != usual.offset_ms
    })
}

/// Leaves at most one generated clock fault, within `assumptions`. The errors of several could add up on one node.
pub(super) fn apply(spec: &mut RunSpec, assumptions: &FaultAssumptions) {
    let limit = |error: i64, max: u64| error.signum() * error.unsigned_abs().min(max).cast_signed();

    let mut has_clock_fault = false;
    spec.faults.retain_mut(|fault| {
        let FaultKind::Clock(clock) = &mut fault.kind else {
            return true;
        };
        if fault.origin != Origin::Generated {
            return true;
        }

        clock.drift_ppm = limit(clock.drift_ppm, assumptions.max_drift_ppm);
        clock.offset_ms = limit(clock.offset_ms, assumptions.max_offset_ms);
        let is_kept = !has_clock_fault && (clock.drift_ppm != 0 || clock.offset_ms != 0);
        has_clock_fault |= is_kept;
        is_kept
    });

    if spec.reactions.kinds.contains(&FaultKindId::Clock) {
        spec.reactions.excluded_kinds.push(FaultKindId::Clock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DeclaredSystem, Generator, find_built_in};

    #[test]
    fn only_stated_bounds_limit_the_drift_of_a_built_in_scenario() {
        let largest_drift = |states_clock_bounds: bool| {
            let mut system = DeclaredSystem::default();
            system.assumptions.states_clock_bounds = states_clock_bounds;
            let scenario = find_built_in("every-fault").unwrap();
            let generator = Generator::without_measurement(scenario.into(), system).unwrap();

            let faults = (0..20).flat_map(|seed| generator.generate(seed).unwrap().faults);
            let drifts = faults.filter_map(|fault| match fault.kind {
                FaultKind::Clock(clock) => Some(clock.drift_ppm.abs()),
                _ => None,
            });
            drifts.max().unwrap()
        };

        assert_eq!(largest_drift(true), 500);
        assert!(largest_drift(false) > 500);
    }
}
