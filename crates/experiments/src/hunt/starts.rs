//! What a search starts from: one scenario, or several that take turns.
//!
//! Each has schedules of its own that its runs made worth keeping. The next run belongs to the scenario that had the least
//! simulated time for how much of it was new, so that one whose runs show what others have shown soon has few turns, and
//! never none.

use super::Kept;
use super::immunity::Immunity;
use super::mutate::Mutator;
use schism::fault::draw::Draw;
use schism::fault::generate::Nemesis;
use schism::fault::kinds::FaultKind;
use schism::fault::ranges::Ranges;
use schism::fault::state::SLOWEST_PPM;
use schism::run::System;
use schism::scenario::{Safety, Scenario, Swarm, catalogue};
use std::collections::BTreeMap;

/// What so many runs reached, or fewer, is rare.
const RARE: u64 = 2;
/// Of so many schedules drawn from the corpus the best one is changed.
const TOURNAMENT: u64 = 4;

/// A scenario that a search starts from.
pub(super) struct Start {
    pub scenario: Scenario,
    pub mutator: Mutator,
    /// Its schedules whose runs reached something new.
    pub corpus: Vec<Kept>,
    /// How many runs it had.
    pub runs: u64,
    /// How much of what they reached no run had reached before.
    pub news: u64,
}

impl Start {
    /// A scenario that had no turn yet. One without a nemesis may go wrong in the ways in which its own faults do, and in those
    /// that every system can take.
    pub(crate) fn new(scenario: Scenario) -> Start {
        let nemesis = scenario.nemesis.clone().unwrap_or_else(|| around(&scenario));
        // The closing failover is a fault like any other here, so the window includes it.
        let nemesis = Nemesis { until_ms: nemesis.until_ms + nemesis.failover_ms, failover_ms: 0, ..nemesis };
        let Ranges { drift_ppm, offset_ms, .. } = nemesis.ranges;
        let own = || Swarm { max_drift_ppm: drift_ppm, max_offset_ms: offset_ms, ..Swarm::default() };
        let bounds = scenario.swarm.clone().unwrap_or_else(own);
        Start { scenario, mutator: Mutator { nemesis, bounds }, corpus: Vec::new(), runs: 0, news: 0 }
    }

    /// Draws no more faults that cannot act.
    pub(crate) fn restrict(&mut self, immunity: Immunity) {
        let topology = self.scenario.topology();
        let nemeses = self.scenario.nemesis.iter_mut().chain([&mut self.mutator.nemesis]);
        nemeses.for_each(|nemesis| immunity.restrict(nemesis, &topology));
    }

    /// How long it must wait for its next turn, compared with others.
    pub(crate) fn wait(&self) -> u128 {
        let spent_ms = u128::from(self.runs * self.scenario.timing.duration_ms);
        spent_ms * spent_ms / u128::from(1 + self.news)
    }

    /// Where the schedule to change next is in the corpus: of some, the one that reached most of what few runs did, and that
    /// was not changed often.
    pub(crate) fn pick(&self, reached: &BTreeMap<u64, u64>, draw: &mut Draw) -> usize {
        let tried = (0..TOURNAMENT).map(|_| draw.between(0, self.corpus.len() as u64 - 1) as usize);
        let worth = |at: &usize| {
            let kept = &self.corpus[*at];
            let rare = kept.features.iter().filter(|feature| reached[feature] <= RARE).count() as u64;
            // Nearly every run reaches something that no other has, so what counts is how much.
            (rare * 1000 / (1 + kept.used), *at)
        };
        tried.max_by_key(worth).expect("it tries some")
    }
}

/// A nemesis for a scenario whose faults are written down. It begins when a first leader serves clients, or with the first of
/// those faults if that is sooner, and draws their kinds and those that need not be named. Clocks drift no more than they do there:
/// a system may hold while they are only set wrong.
fn around(scenario: &Scenario) -> Nemesis {
    let topology = scenario.topology();
    let until_ms = scenario.timing.duration_ms;
    let served_ms = (scenario.workload.start_ms + scenario.timing.election_max_ms).min(until_ms - 1);
    let start_ms = scenario.faults.iter().map(|fault| fault.at_ms).fold(served_ms, u64::min);
    let own = scenario.faults.iter().map(|fault| fault.kind.name());
    let usual = Nemesis::default();
    let mut kinds: Vec<String> = usual.wanted(&topology).into_iter().chain(own).map(str::to_owned).collect();
    kinds.sort_unstable();
    kinds.dedup();
    let drifts = scenario.faults.iter().filter_map(|fault| match &fault.kind {
        FaultKind::Clock(clock) => Some(clock.drift_ppm.unsigned_abs()),
        _ => None,
    });
    let drift_ppm = drifts.max().map_or(usual.ranges.drift_ppm, |most| most.min(SLOWEST_PPM.unsigned_abs()));
    let ranges = Ranges { drift_ppm, ..usual.ranges };
    Nemesis { start_ms, until_ms, max_ms: usual.max_ms.min(until_ms - start_ms), kinds, ranges, ..usual }
}

/// The scenarios that expect a system to hold: what a search starts from if none is named. Those with a nemesis come first.
pub(crate) fn scenarios_for(system: System) -> Vec<Scenario> {
    let promised = system.promises_as();
    let holds = |scenario: &Scenario| scenario.expect.get(promised).is_some_and(|found| found.safety == Safety::Holds);
    let mut scenarios: Vec<Scenario> = catalogue().into_iter().filter(holds).map(Scenario::prefer_fast).collect();
    scenarios.sort_by_key(|scenario| scenario.nemesis.is_none());
    scenarios
}
