//! The coarse choices of each seed of an adaptive scenario, such as the size of the cluster and the kind of load.
//!
//! Independent choices leave many combinations untested in a short search. Each block of [`BLOCK_SEEDS`] seeds is
//! therefore a *covering array* of strength two: any two settings of different dimensions occur together in some seed
//! (Kuhn, Wallace and Gallo, "Software Fault Interactions and Implications for Software Testing", IEEE TSE 2004).

use crate::{MeasurementRun, SystemProfile};
use rand::seq::{IndexedRandom, SliceRandom};
use schism_faults::kinds::FaultKindId;
use schism_trace::rng::{self, RngStream};
use std::collections::{BTreeMap, BTreeSet};

/// The number of consecutive seeds that cover all pairs.
const BLOCK_SEEDS: u64 = 20;
/// The interval between the seeds that may run the scenario as it is written. They do not count towards the coverage.
pub(super) const AS_WRITTEN_INTERVAL: u64 = 10;
/// The number of changes after which the construction accepts an incomplete array.
const MAX_REPAIRS: usize = 2000;
/// The number of random changes among which a repair chooses. Considering only some keeps the search from undoing its
/// last change forever.
const CHANGES_PER_REPAIR: usize = 4;

// Indices in `SystemProfile::dimensions`.
const SIZE_DIMENSION: usize = 0;
const ROUTING_DIMENSION: usize = 3;
const TIMEOUT_DIMENSION: usize = 4;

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

        let mut sizes = self.assumptions.nodes.clone();
        sizes.extend([self.usual_nodes(); 2]);

        let mut fault_sources = vec![Patterns, Sequences, PatternsAndSequences];
        if self.failover_ms.is_some() {
            fault_sources.push(Patterns);
        }

        let mut dimensions = vec![
            sizes.into_iter().map(Nodes).collect(),
            fault_sources,
            vec![SteadyLoad, BurstsOnOneKey, BurstsOnManyKeys],
            vec![RoamingClients, PinnedClients],
            vec![ShortTimeouts, LongTimeouts],
            vec![EvenLatency, UnevenLatency],
            vec![HotKeys, ColdKeys],
        ];

        let has_skew =
            self.tolerates(FaultKindId::Clock) && self.assumptions.max_drift_ppm + self.assumptions.max_offset_ms > 0;
        if has_skew {
            dimensions.push(vec![EqualClocks, SkewedClocks, JumpingClocks]);
        }
        if self.syncs && self.tolerates(FaultKindId::SlowDisk) {
            dimensions.push(vec![FastDisks, SlowDisks]);
        }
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
        match configuration.settings[SIZE_DIMENSION] {
            Setting::Nodes(nodes) if self.works_with(nodes) => nodes,
            _ => self.usual_nodes(),
        }
    }

    /// Builds the covering array of the block that contains `seed`, with one row for each seed, and returns its row.
    pub(super) fn configuration(&self, seed: u64) -> SeedConfiguration {
        let dimensions = self.dimensions();
        let mut stream = rng::stream(seed / BLOCK_SEEDS, "configurations");
        let mut rows = random_rows(&dimensions, &mut stream);

        let mut array = CoveringArray::default();
        for (number, row) in (0..BLOCK_SEEDS).zip(&mut rows) {
            if number.is_multiple_of(AS_WRITTEN_INTERVAL) {
                // This seed may run the scenario as it is written, so it does not count towards the coverage.
                row[SIZE_DIMENSION] = Setting::Nodes(self.usual_nodes());
            } else {
                array.add_row(row, &self.fixed_cells(number));
            }
        }
        array.repair(&dimensions, &mut stream);

        SeedConfiguration {
            settings: rows.swap_remove((seed % BLOCK_SEEDS) as usize),
        }
    }

    /// Returns the settings that the row `number` of each block must have.
    fn fixed_cells(&self, number: u64) -> Vec<Cell> {
        if !self.has_long_outage(number) {
            return Vec::new();
        }

        let nodes = if number < AS_WRITTEN_INTERVAL {
            self.usual_nodes()
        } else {
            *self.assumptions.nodes.iter().max().expect("a size is permitted")
        };
        // A long outage is costly, and clients must reach the majority throughout it.
        vec![
            Cell::new(SIZE_DIMENSION, Setting::Nodes(nodes)),
            Cell::new(ROUTING_DIMENSION, Setting::RoamingClients),
            Cell::new(TIMEOUT_DIMENSION, Setting::ShortTimeouts),
        ]
    }
}

/// Returns the rows of a block, in which the entries of each dimension occur equally often and in random order.
fn random_rows(dimensions: &[Vec<Setting>], stream: &mut RngStream) -> Vec<Vec<Setting>> {
    let mut rows = vec![Vec::new(); BLOCK_SEEDS as usize];
    for settings in dimensions {
        let mut column: Vec<Setting> = settings.iter().copied().cycle().take(rows.len()).collect();
        column.shuffle(stream);

        for (row, setting) in rows.iter_mut().zip(column) {
            row.push(setting);
        }
    }
    rows
}

/// A setting, with the index of its dimension.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cell {
    dimension: usize,
    setting: Setting,
}

impl Cell {
    fn new(dimension: usize, setting: Setting) -> Cell {
        Cell { dimension, setting }
    }

    fn is_in(self, row: &[Setting]) -> bool {
        row[self.dimension] == self.setting
    }
}

/// Returns each pair of settings of different dimensions.
fn all_pairs(dimensions: &[Vec<Setting>]) -> Vec<[Cell; 2]> {
    let mut cells = BTreeSet::new();
    for (dimension, settings) in dimensions.iter().enumerate() {
        cells.extend(settings.iter().map(|setting| Cell::new(dimension, *setting)));
    }

    let mut pairs = Vec::new();
    for first in &cells {
        for second in cells.iter().filter(|second| first.dimension < second.dimension) {
            pairs.push([*first, *second]);
        }
    }
    pairs
}

fn covers(row: &[Setting], [first, second]: [Cell; 2]) -> bool {
    first.is_in(row) && second.is_in(row)
}

/// Rows with one setting for each dimension.
#[derive(Default)]
struct CoveringArray<'a> {
    rows: Vec<&'a mut Vec<Setting>>,
    /// The cells that must not change, as (row, dimension).
    fixed: Vec<(usize, usize)>,
}

impl<'a> CoveringArray<'a> {
    /// Adds `row`, and gives it the `fixed` settings, which no repair changes.
    fn add_row(&mut self, row: &'a mut Vec<Setting>, fixed: &[Cell]) {
        for cell in fixed {
            row[cell.dimension] = cell.setting;
            self.fixed.push((self.rows.len(), cell.dimension));
        }
        self.rows.push(row);
    }

    /// Changes one cell at a time until all pairs are covered. Each change covers a missing pair, and uncovers as few
    /// others as possible (Minton et al., "Minimizing Conflicts", Artificial Intelligence 58, 1992).
    fn repair(&mut self, dimensions: &[Vec<Setting>], stream: &mut RngStream) {
        let mut missing = all_pairs(dimensions);
        missing.retain(|pair| !self.rows.iter().any(|row| covers(row, *pair)));

        for _ in 0..MAX_REPAIRS {
            let Some(&pair) = missing.choose(stream) else { return };

            let mut changes = self.changes_that_cover(pair);
            changes.shuffle(stream);
            changes.truncate(CHANGES_PER_REPAIR);
            let best = changes
                .into_iter()
                .min_by_key(|(row, cell)| self.unique_pairs(*row, cell.dimension).len());
            let Some((row, cell)) = best else {
                continue;
            };

            // Overwriting the cell uncovers the pairs that only its old setting covered.
            missing.extend(self.unique_pairs(row, cell.dimension));
            self.rows[row][cell.dimension] = cell.setting;
            missing.retain(|pair| !covers(self.rows[row], *pair));
        }
    }

    /// Returns the index of each row that has one cell of a pair and may get the other, with that other cell.
    fn changes_that_cover(&self, [first, second]: [Cell; 2]) -> Vec<(usize, Cell)> {
        let mut changes = Vec::new();
        for (index, row) in self.rows.iter().enumerate() {
            for (kept, new) in [(first, second), (second, first)] {
                if kept.is_in(row) && !self.fixed.contains(&(index, new.dimension)) {
                    changes.push((index, new));
                }
            }
        }
        changes
    }

    /// Returns the pairs with the given cell that no other row has.
    fn unique_pairs(&self, row: usize, dimension: usize) -> Vec<[Cell; 2]> {
        let cell = Cell::new(dimension, self.rows[row][dimension]);
        let rows_with_cell: Vec<_> = self.rows.iter().filter(|row| cell.is_in(row)).collect();

        let mut pairs = Vec::new();
        for (other_dimension, setting) in self.rows[row].iter().enumerate() {
            let other = Cell::new(other_dimension, *setting);
            if other != cell && rows_with_cell.iter().filter(|row| other.is_in(row)).count() == 1 {
                pairs.push([cell, other]);
            }
        }
        pairs
    }
}

/// The pairs of settings that no seed of a search has had yet.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SettingCoverage {
    missing: Vec<[Setting; 2]>,
    covered: BTreeSet<Setting>,
    /// The number of seeds that have run in each block, until one is complete.
    block_sizes: BTreeMap<u64, u64>,
    has_complete_block: bool,
}

impl SettingCoverage {
    /// Creates the coverage of a search without seeds. Sizes that were left out do not count.
    pub fn new(profile: &SystemProfile) -> SettingCoverage {
        let pairs = all_pairs(&profile.dimensions())
            .into_iter()
            .map(|[first, second]| [first.setting, second.setting]);
        let missing = pairs.filter(|pair| !matches!(pair[0], Setting::Nodes(nodes) if !profile.works_with(nodes)));
        SettingCoverage {
            missing: missing.collect(),
            ..SettingCoverage::default()
        }
    }

    /// Adds a seed that has run.
    pub fn add(&mut self, profile: &SystemProfile, seed: u64) {
        if MeasurementRun::from_seed(seed, profile).is_some() {
            return;
        }

        if !self.has_complete_block {
            let size = self.block_sizes.entry(seed / BLOCK_SEEDS).or_default();
            *size += 1;
            self.has_complete_block = *size == BLOCK_SEEDS;
        }

        let is_sampled = !seed.is_multiple_of(AS_WRITTEN_INTERVAL);
        if is_sampled && !self.missing.is_empty() {
            let configuration = profile.configuration(seed);
            self.missing
                .retain(|pair| !pair.iter().all(|setting| configuration.has(*setting)));
            self.covered.extend(configuration.settings);
        }
    }

    /// Explains why the seeds are too few to have had every setting, unless all seeds of some block have run.
    pub fn describe_shortfall(&self) -> Option<String> {
        if self.has_complete_block {
            return None;
        }

        let largest = self.block_sizes.values().max().unwrap_or(&0);
        Some(format!(
            "only {largest} of the {BLOCK_SEEDS} seeds that cover the settings have run"
        ))
    }

    /// Returns the names of the settings that no seed has had, and then of the missing pairs of the others.
    pub fn uncovered(&self) -> Vec<String> {
        let is_covered = |setting: &Setting| self.covered.contains(setting);
        let settings: BTreeSet<&Setting> = self
            .missing
            .iter()
            .flatten()
            .filter(|setting| !is_covered(setting))
            .collect();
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

        assert!(profile.has_long_outage(1));
        assert!(!profile.has_long_outage(2));
        assert!(profile.has_long_outage(11));
        assert!(!profile.has_long_outage(MeasurementRun::Size(1).seed()));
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
                for seed in seeds {
                    coverage.add(&profile, seed);
                }
                coverage.uncovered()
            };

            for block_start in [0, 20, 40, 1_000_000_000] {
                let missing = uncovered(block_start..block_start + BLOCK_SEEDS);
                assert!(missing.is_empty(), "{missing:?}");
            }

            // The list names single settings first, and then pairs in the form `a + b`.
            let missing = uncovered(0..3);
            let lacks_clock_setting = missing.iter().any(|name| name.ends_with("_clocks"));
            assert!(lacks_clock_setting, "{missing:?}");
            let ends_with_pair = missing.last().unwrap().contains(" + ");
            assert!(ends_with_pair, "{missing:?}");
        }
    }
}
