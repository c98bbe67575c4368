//! The coarse choices of each seed of an adaptive scenario, such as the size of the cluster and the kind of load.
//!
//! Independent choices leave many combinations untested in a short search. Each block of [`BLOCK_SEEDS`] seeds is
//! therefore a *covering array* of strength two: any two settings of different dimensions occur together in some seed
//! (Kuhn, Wallace and Gallo, "Software Fault Interactions and Implications for Software Testing", IEEE TSE 2004).

use crate::{MeasurementRun, SystemProfile};
use rand::seq::{IndexedRandom, SliceRandom};
use schism_sim::fault::kinds::FaultKindId;
use schism_trace::rng::{self, RngStream};
use std::collections::BTreeSet;

/// The number of consecutive seeds that cover all pairs.
const BLOCK_SEEDS: u64 = 20;
/// The interval between the seeds that may run the scenario as it is written. They do not count towards the coverage.
pub(super) const AS_WRITTEN_INTERVAL: u64 = 10;
/// The number of changes after which the construction accepts an incomplete array.
const MAX_REPAIRS: usize = 2000;

/// A value of one dimension.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub enum Setting {
    /// The size of the cluster.
    #[strum(to_string = "{0}_nodes")]
    Nodes(u16),
    /// The faults come from fixed patterns.
    Patterns,
    /// The faults come from random sequences.
    Sequences,
    /// The faults come from both.
    PatternsAndSequences,
    /// Requests are evenly spaced.
    SteadyLoad,
    /// Several clients use one key at the same time.
    BurstsOnOneKey,
    /// Several clients use different keys at the same time.
    BurstsOnManyKeys,
    /// Clients stay with the node that last served them.
    RoamingClients,
    /// Most clients start each operation at their own node.
    PinnedClients,
    /// Clients give up soon.
    ShortTimeouts,
    /// Clients wait for up to several failovers. A system without elections also gets longer faults.
    LongTimeouts,
    /// All links of a site have the same latency.
    EvenLatency,
    /// Some links are slower than others, and messages have jitter.
    UnevenLatency,
    /// Every key is written often, and none is deleted.
    HotKeys,
    /// Keys are deleted, and some are otherwise only read.
    ColdKeys,
    /// The clocks are right.
    EqualClocks,
    /// Each clock has its own offset and drift.
    SkewedClocks,
    /// The offsets and drifts change several times.
    JumpingClocks,
    /// A sync takes little time.
    FastDisks,
    /// Requests arrive during a sync.
    SlowDisks,
}

/// The coarse choices of one seed.
pub(super) struct SeedConfiguration {
    /// One setting of each dimension. The first is the size.
    settings: Vec<Setting>,
}

impl SeedConfiguration {
    pub(super) fn has(&self, setting: Setting) -> bool {
        self.settings.contains(&setting)
    }
}

impl SystemProfile {
    /// Returns the settings of each dimension that applies to the system. Repeated settings are more frequent.
    fn dimensions(&self) -> Vec<Vec<Setting>> {
        use Setting::*;
        let sizes = self.assumptions.nodes.iter().copied().chain([self.usual_nodes(); 2]);
        let mut dimensions = vec![
            sizes.map(Nodes).collect(),
            [Patterns, Sequences, PatternsAndSequences]
                .into_iter()
                .chain(self.failover_ms.map(|_| Patterns))
                .collect(),
            vec![SteadyLoad, BurstsOnOneKey, BurstsOnManyKeys],
            vec![RoamingClients, PinnedClients],
            vec![ShortTimeouts, LongTimeouts],
            vec![EvenLatency, UnevenLatency],
            vec![HotKeys, ColdKeys],
        ];
        let has_skew =
            self.tolerates(FaultKindId::Clock) && self.assumptions.max_drift_ppm + self.assumptions.max_offset_ms > 0;
        dimensions.extend(has_skew.then(|| vec![EqualClocks, SkewedClocks, JumpingClocks]));
        dimensions.extend((self.syncs && self.tolerates(FaultKindId::SlowDisk)).then(|| vec![FastDisks, SlowDisks]));
        dimensions
    }

    /// Returns `true` if `seed` starts with an outage of one node that outlasts the limit of `connected_majority`. These
    /// seeds come early, because a search needs one to pass.
    pub fn has_long_outage(&self, seed: u64) -> bool {
        seed % AS_WRITTEN_INTERVAL == 1
            && self.property_of_long_outages().is_some()
            && MeasurementRun::from_seed(seed, self).is_none()
    }

    /// Returns the size of the cluster of `seed`.
    pub fn nodes_of_seed(&self, seed: u64) -> u16 {
        self.nodes_of(&self.configuration(seed))
    }

    pub(super) fn nodes_of(&self, configuration: &SeedConfiguration) -> u16 {
        match configuration.settings[0] {
            Setting::Nodes(nodes) if self.works_with(nodes) => nodes,
            _ => self.usual_nodes(),
        }
    }

    pub(super) fn configuration(&self, seed: u64) -> SeedConfiguration {
        let dimensions = self.dimensions();
        let mut stream = rng::stream(seed / BLOCK_SEEDS, "configurations");
        let mut rows = vec![Vec::new(); BLOCK_SEEDS as usize];
        for settings in &dimensions {
            let mut column = Vec::from_iter(settings.iter().cycle().take(rows.len()));
            column.shuffle(&mut stream);
            rows.iter_mut()
                .zip(column)
                .for_each(|(row, setting)| row.push(*setting));
        }
        // A long outage is costly, and clients must reach the majority throughout it.
        let largest = *self.assumptions.nodes.iter().max().expect("a size is permitted");
        let fixed = |row: u64| match self.has_long_outage(row) {
            true => {
                let nodes = if row < AS_WRITTEN_INTERVAL {
                    self.usual_nodes()
                } else {
                    largest
                };
                vec![
                    (0, Setting::Nodes(nodes)),
                    (3, Setting::RoamingClients),
                    (4, Setting::ShortTimeouts),
                ]
            }
            false => Vec::new(),
        };
        rows.iter_mut()
            .step_by(AS_WRITTEN_INTERVAL as usize)
            .for_each(|row| row[0] = Setting::Nodes(self.usual_nodes()));
        let mut array = CoveringArray {
            rows: Vec::new(),
            fixed: Vec::new(),
        };
        for (number, row) in (0..)
            .zip(&mut rows)
            .filter(|(number, _)| number % AS_WRITTEN_INTERVAL != 0)
        {
            fixed(number)
                .into_iter()
                .for_each(|(dimension, setting)| row[dimension] = setting);
            array.fixed.extend(
                fixed(number)
                    .into_iter()
                    .map(|(dimension, _)| (array.rows.len(), dimension)),
            );
            array.rows.push(row);
        }
        array.repair(&dimensions, &mut stream);
        SeedConfiguration {
            settings: rows.swap_remove((seed % BLOCK_SEEDS) as usize),
        }
    }
}

/// Returns each pair of settings of different dimensions, with the indices of those dimensions.
fn all_pairs(dimensions: &[Vec<Setting>]) -> Vec<[(usize, Setting); 2]> {
    let cells = dimensions
        .iter()
        .enumerate()
        .flat_map(|(index, all)| all.iter().map(move |setting| (index, *setting)));
    let cells = BTreeSet::from_iter(cells);
    cells
        .iter()
        .flat_map(|a| cells.iter().filter(move |b| a.0 < b.0).map(move |b| [*a, *b]))
        .collect()
}

/// Rows with one setting for each dimension.
struct CoveringArray<'a> {
    rows: Vec<&'a mut Vec<Setting>>,
    /// The cells that must not change, as (row, dimension).
    fixed: Vec<(usize, usize)>,
}

impl CoveringArray<'_> {
    /// Changes one cell at a time until all pairs are covered. Each change covers a missing pair, and uncovers as few
    /// others as possible (Minton et al., "Minimizing Conflicts", Artificial Intelligence 58, 1992).
    fn repair(&mut self, dimensions: &[Vec<Setting>], stream: &mut RngStream) {
        let mut missing = all_pairs(dimensions);
        missing.retain(|pair| {
            !self
                .rows
                .iter()
                .any(|row| pair.iter().all(|(index, setting)| row[*index] == *setting))
        });
        for _ in 0..MAX_REPAIRS {
            let Some(&[a, b]) = missing.choose(stream) else { return };
            let changes = (0..self.rows.len()).flat_map(|row| [(row, a, b), (row, b, a)]);
            let mut changes = Vec::from_iter(changes.filter(|(row, kept, (changed, _))| {
                self.rows[*row][kept.0] == kept.1 && !self.fixed.contains(&(*row, *changed))
            }));
            changes.shuffle(stream);
            // Considering only some changes keeps the search from undoing its last one forever.
            let best = changes
                .into_iter()
                .take(4)
                .min_by_key(|(row, _, new)| self.unique_pairs(*row, new.0).len());
            let Some((row, _, (dimension, setting))) = best else {
                continue;
            };
            missing.extend(self.unique_pairs(row, dimension));
            self.rows[row][dimension] = setting;
            missing.retain(|pair| pair.iter().any(|(index, setting)| self.rows[row][*index] != *setting));
        }
    }

    /// Returns the pairs with the given cell that no other row has.
    fn unique_pairs(&self, row: usize, dimension: usize) -> Vec<[(usize, Setting); 2]> {
        let own = &self.rows[row];
        let similar = Vec::from_iter(self.rows.iter().filter(|other| other[dimension] == own[dimension]));
        let is_unique = |index: &usize| similar.iter().filter(|other| other[*index] == own[*index]).count() == 1;
        let others = (0..own.len()).filter(|index| *index != dimension).filter(is_unique);
        others
            .map(|index| [(dimension, own[dimension]), (index, own[index])])
            .collect()
    }
}

/// The pairs of settings that no seed of a search has had yet.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SettingCoverage {
    missing: Vec<[Setting; 2]>,
    covered: BTreeSet<Setting>,
}

impl SettingCoverage {
    /// Creates the coverage of a search without seeds. Sizes that were left out do not count.
    pub fn new(profile: &SystemProfile) -> SettingCoverage {
        let pairs = all_pairs(&profile.dimensions())
            .into_iter()
            .map(|pair| pair.map(|(_, setting)| setting));
        let missing = pairs.filter(|pair| !matches!(pair[0], Setting::Nodes(nodes) if !profile.works_with(nodes)));
        SettingCoverage {
            missing: missing.collect(),
            covered: BTreeSet::new(),
        }
    }

    /// Adds a seed that has run.
    pub fn add(&mut self, profile: &SystemProfile, seed: u64) {
        let is_sampled =
            MeasurementRun::from_seed(seed, profile).is_none() && !seed.is_multiple_of(AS_WRITTEN_INTERVAL);
        if is_sampled && !self.missing.is_empty() {
            let configuration = profile.configuration(seed);
            self.missing
                .retain(|pair| !pair.iter().all(|setting| configuration.has(*setting)));
            self.covered.extend(configuration.settings);
        }
    }

    /// Returns the names of the settings that no seed has had, and then of the missing pairs of the others.
    pub fn uncovered(&self) -> Vec<String> {
        let is_covered = |setting: &Setting| self.covered.contains(setting);
        let settings = BTreeSet::from_iter(self.missing.iter().flatten().filter(|setting| !is_covered(setting)));
        let pairs = self.missing.iter().filter(|pair| pair.iter().all(is_covered));
        settings
            .into_iter()
            .map(Setting::to_string)
            .chain(pairs.map(|[a, b]| format!("{a} + {b}")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultAssumptions;

    #[test]
    fn measurement_is_not_taken_for_a_seed_with_a_long_outage() {
        let assumptions = FaultAssumptions {
            nodes: vec![3, 1],
            ..FaultAssumptions::default()
        };
        let profile = SystemProfile {
            assumptions,
            promises_failover: true,
            ..SystemProfile::default()
        };
        let seeds = [1, 2, 11, MeasurementRun::Size(1).seed()];
        assert_eq!(
            seeds.map(|seed| profile.has_long_outage(seed)),
            [true, false, true, false]
        );
    }

    #[test]
    fn each_block_of_seeds_covers_all_pairs_and_part_of_one_does_not() {
        for (nodes, promises_failover) in [(vec![3, 1, 2, 4, 5], true), (vec![3, 5], false), (vec![1], false)] {
            let assumptions = FaultAssumptions {
                nodes,
                ..FaultAssumptions::default()
            };
            let profile = SystemProfile {
                assumptions,
                promises_failover,
                syncs: true,
                ..SystemProfile::default()
            };
            let uncovered = |seeds: std::ops::Range<u64>| {
                let mut coverage = SettingCoverage::new(&profile);
                seeds.for_each(|seed| coverage.add(&profile, seed));
                coverage.uncovered()
            };
            for first in [0, 20, 40, 1_000_000_000] {
                assert_eq!(uncovered(first..first + BLOCK_SEEDS), [""; 0]);
            }
            let few = uncovered(0..3);
            assert!(
                few.iter().any(|name| name.ends_with("_clocks")) && few.last().unwrap().contains(" + "),
                "{few:?}"
            );
        }
    }
}
