//! The scenarios from which the fuzzer starts, and how runs are divided among them.
//!
//! Each scenario has its own corpus. The next run is assigned to the scenario that has used the least simulated time in
//! relation to the new coverage it has produced. Unproductive scenarios get fewer runs but are never starved.

use super::CorpusEntry;
use super::fault_filter::FaultFilter;
use super::schedule_mutation::ScheduleMutator;
use schism::fault::combined_effects::MIN_DRIFT_PPM;
use schism::fault::kinds::FaultKind;
use schism::fault::nemesis::Nemesis;
use schism::fault::nemesis_ranges::NemesisRanges;
use schism::fault::sampler::FaultParameterSampler;
use schism::run::System;
use schism::scenario::{ExpectedSafety, Scenario, SwarmConfig, built_in_scenarios};
use std::collections::BTreeMap;

/// A feature is rare if at most this many runs have reached it.
const MAX_RARE_FEATURE_RUNS: u64 = 2;
/// The number of corpus entries compared in tournament selection.
const TOURNAMENT_SIZE: u64 = 4;

/// A starting scenario with its corpus and statistics.
pub(super) struct StartingScenario {
    pub scenario: Scenario,
    pub mutator: ScheduleMutator,
    /// The schedules whose runs reached new coverage.
    pub corpus: Vec<CorpusEntry>,
    /// The number of runs assigned to this scenario.
    pub runs: u64,
    /// The number of features first reached by those runs.
    pub new_features: u64,
}

impl StartingScenario {
    /// Creates a starting scenario with an empty corpus. If `scenario` has no nemesis, one is derived from the
    /// scenario's explicit faults.
    pub(crate) fn new(scenario: Scenario) -> StartingScenario {
        let nemesis = scenario.nemesis.clone().unwrap_or_else(|| derive_nemesis(&scenario));
        // The fuzzer treats the final failover as an ordinary fault, so extend the window to include it.
        let nemesis = Nemesis { until_ms: nemesis.until_ms + nemesis.failover_ms, failover_ms: 0, ..nemesis };
        let NemesisRanges { drift_ppm, offset_ms, .. } = nemesis.ranges;
        let default_bounds =
            || SwarmConfig { max_drift_ppm: drift_ppm, max_offset_ms: offset_ms, ..SwarmConfig::default() };
        let bounds = scenario.swarm.clone().unwrap_or_else(default_bounds);
        StartingScenario {
            scenario,
            mutator: ScheduleMutator { nemesis, bounds },
            corpus: Vec::new(),
            runs: 0,
            new_features: 0,
        }
    }

    /// Stops generating the fault kinds that `filter` excludes.
    pub(crate) fn restrict(&mut self, filter: FaultFilter) {
        let topology = self.scenario.topology();
        let nemeses = self.scenario.nemesis.iter_mut().chain([&mut self.mutator.nemesis]);
        nemeses.for_each(|nemesis| filter.restrict(nemesis, &topology));
    }

    /// Returns the scheduling cost of this scenario. The scenario with the lowest cost runs next.
    pub(crate) fn scheduling_cost(&self) -> u128 {
        let spent_ms = u128::from(self.runs * self.scenario.timing.duration_ms);
        spent_ms * spent_ms / u128::from(1 + self.new_features)
    }

    /// Returns the index of the corpus entry to mutate next. Tournament selection favours entries with many rare
    /// features and few previous mutations.
    pub(crate) fn select_entry(
        &self,
        feature_counts: &BTreeMap<u64, u64>,
        sampler: &mut FaultParameterSampler,
    ) -> usize {
        let contestants =
            (0..TOURNAMENT_SIZE).map(|_| sampler.uniform_between(0, self.corpus.len() as u64 - 1) as usize);
        let score = |index: &usize| {
            let entry = &self.corpus[*index];
            let rare =
                entry.features.iter().filter(|feature| feature_counts[feature] <= MAX_RARE_FEATURE_RUNS).count() as u64;
            // Nearly every run reaches some rare feature, so compare how many.
            (rare * 1000 / (1 + entry.mutation_count), *index)
        };
        contestants.max_by_key(score).expect("the tournament should not be empty")
    }
}

/// Derives a nemesis for a scenario that has only explicit faults.
///
/// The nemesis starts once the first leader serves clients, or at the first explicit fault if that is earlier. It uses
/// the default fault kinds plus the kinds that appear in the scenario. It injects no more clock drift than the scenario
/// does, because a system may tolerate clock offsets but not drift.
fn derive_nemesis(scenario: &Scenario) -> Nemesis {
    let topology = scenario.topology();
    let until_ms = scenario.timing.duration_ms;
    let served_ms = (scenario.workload.start_ms + scenario.timing.election_max_ms).min(until_ms - 1);
    let start_ms = scenario.faults.iter().map(|fault| fault.at_ms).fold(served_ms, u64::min);
    let scenario_kinds = scenario.faults.iter().map(|fault| fault.kind.name());
    let default = Nemesis::default();
    let mut kinds: Vec<String> =
        default.enabled_kinds(&topology).into_iter().chain(scenario_kinds).map(str::to_owned).collect();
    kinds.sort_unstable();
    kinds.dedup();
    let drifts = scenario.faults.iter().filter_map(|fault| match &fault.kind {
        FaultKind::Clock(clock) => Some(clock.drift_ppm.unsigned_abs()),
        _ => None,
    });
    let drift_ppm = drifts.max().map_or(default.ranges.drift_ppm, |max| max.min(MIN_DRIFT_PPM.unsigned_abs()));
    let ranges = NemesisRanges { drift_ppm, ..default.ranges };
    Nemesis { start_ms, until_ms, max_ms: default.max_ms.min(until_ms - start_ms), kinds, ranges, ..default }
}

/// Returns the default starting scenarios: the built-in scenarios that `system` is expected to pass. Scenarios with a
/// nemesis come first.
pub(crate) fn default_scenarios(system: System) -> Vec<Scenario> {
    let expectations_name = system.expectations_from();
    let holds = |scenario: &Scenario| {
        scenario.expect.get(expectations_name).is_some_and(|expectation| expectation.safety == ExpectedSafety::Holds)
    };
    let mut scenarios: Vec<Scenario> =
        built_in_scenarios().into_iter().filter(holds).map(Scenario::prefer_fast).collect();
    scenarios.sort_by_key(|scenario| scenario.nemesis.is_none());
    scenarios
}
