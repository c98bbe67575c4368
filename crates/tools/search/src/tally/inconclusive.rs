//! The limits on inconclusive runs. Every kind of search applies the same rule, with its own values.

use schism_checks::CheckName;
use schism_run::UnmetRequirement;
use schism_trace::rng;
use serde::{Deserialize, Serialize};

/// The distance, modulo 2^64, from a seed to its replacement. No sweep is this long, so no shard runs another's seed.
pub const REPLACEMENT_OFFSET: u64 = 1_000_000_000_000_000_000;

/// The origin of the cases of a search, which determines how many may be inconclusive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SearchKind {
    /// The seeds of a scenario that lists or enumerates its faults.
    #[default]
    ListedFaults,
    /// The seeds of a scenario that generates its faults.
    GeneratedFaults,
    /// The fixed schedules of a property test. They are not fitted to the system, so some of their faults miss it.
    Schedules,
    /// The cases that proptest generates. It continues until so many `cases` are conclusive, or it has rejected too many.
    Property {
        /// The number of conclusive cases that are needed.
        cases: u64,
    },
    /// The seeds of a course's trial. A grade must not depend on luck, so each is replaced until it is conclusive.
    Trial {
        /// The number of seeds.
        seeds: u64,
        /// The size of a replacement. Students must be able to type it.
        seed_bits: u32,
    },
}

/// The cause of an inconclusive run. If a run has several, the greatest applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum InconclusiveCause {
    /// The faults or the workload of the seed missed the situation that the scenario tests.
    Chance,
    /// One run cannot tell whether the cause is the seed or the system.
    Unknown,
    /// The system lacks something that the scenario needs under every seed.
    System,
}

/// The values of the rule. Percentages refer to all runs, including replacements.
#[derive(Default)]
pub(super) struct InconclusiveLimits {
    /// The number of times that a seed is replaced because of [`InconclusiveCause::Chance`].
    replacements_for_chance: u64,
    /// The same for [`InconclusiveCause::Unknown`].
    replacements_for_unknown: u64,
    /// The percentage of the runs that may be inconclusive by chance.
    pub chance_percent: u64,
    /// The percentage that may be inconclusive for any reason. A scenario can raise it.
    pub any_percent: u64,
    /// The number of conclusive runs that a pass needs, if that is more than one.
    pub min_conclusive: u64,
}

impl SearchKind {
    /// Returns the kind of a search over the seeds of a scenario.
    pub fn of_scenario(generates_faults: bool) -> SearchKind {
        if generates_faults {
            SearchKind::GeneratedFaults
        } else {
            SearchKind::ListedFaults
        }
    }

    pub(super) fn limits(self) -> InconclusiveLimits {
        let none = InconclusiveLimits::default();
        match self {
            SearchKind::ListedFaults => none,
            // Correct systems typically have about 1 %.
            SearchKind::GeneratedFaults => InconclusiveLimits {
                replacements_for_chance: 1,
                chance_percent: 5,
                ..none
            },
            SearchKind::Schedules => InconclusiveLimits {
                any_percent: 50,
                ..none
            },
            SearchKind::Property { cases } => InconclusiveLimits {
                any_percent: 100,
                min_conclusive: cases,
                ..none
            },
            // If the faults miss under three seeds in ten, a correct program runs out of replacements once in 170,000 seeds.
            SearchKind::Trial { seeds, .. } => InconclusiveLimits {
                replacements_for_chance: 9,
                replacements_for_unknown: 2,
                any_percent: 100,
                min_conclusive: seeds,
                ..none
            },
        }
    }

    /// Returns the replacement of `requested` with this `number`, counted from 1.
    pub(super) fn replacement(self, requested: u64, number: u64) -> u64 {
        match self {
            SearchKind::Trial { seed_bits, .. } => rng::hash(requested, &[number]) >> (u64::BITS - seed_bits),
            _ => requested.wrapping_add(REPLACEMENT_OFFSET.wrapping_mul(number)),
        }
    }
}

impl InconclusiveLimits {
    pub(super) fn max_replacements(&self, cause: InconclusiveCause) -> u64 {
        match cause {
            InconclusiveCause::Chance => self.replacements_for_chance,
            InconclusiveCause::Unknown => self.replacements_for_unknown,
            InconclusiveCause::System => 0,
        }
    }
}

impl InconclusiveCause {
    /// Returns why a run misses `requirement`. If the cause is taken for chance but is the system or the scenario, too
    /// many seeds miss it.
    pub(super) fn of(requirement: UnmetRequirement) -> InconclusiveCause {
        use UnmetRequirement::*;
        match requirement {
            // Replacing the runs that exceed a budget would discard the most complex ones, which are likeliest to fail.
            CheckerBudget | Evidence(CheckName::ConnectedMajority) => InconclusiveCause::Unknown,
            Determinism | Reproduction | RoleReported | WitnessSupported | Feature => InconclusiveCause::System,
            SecondLeader | RequiredLeader | Coverage(_) | FaultExercised | FaultEffective => InconclusiveCause::Chance,
            Acknowledgements | LeaderReached | Evidence(_) => InconclusiveCause::Chance,
        }
    }
}
