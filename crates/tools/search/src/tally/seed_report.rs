//! The report on one seed of a sweep or test.

use schism_scenario::shrink::Failure;
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt;

/// The way in which a seed counts towards the verdict on many.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SeedClass {
    /// The seed has the expected verdict.
    Expected,
    /// The seed has a violation, or lacks an expected one.
    Unexpected,
    /// Each violation is a known failure of the system.
    Known,
    /// The only violation is unavailability, which the scenario declares as a known limitation.
    Unavailable,
    /// The seed is inconclusive, and not by chance.
    Inconclusive,
    /// The seed is inconclusive only because of the faults or the workload that it generated.
    InconclusiveByChance,
    /// The seed could not be simulated to its end. This says nothing about the other seeds.
    NoVerdict,
    /// The harness has failed, or the seed is not deterministic. The results of other seeds are then in doubt too.
    HarnessError,
}

/// The result of one seed. Field names are those of a `failure` in the JSON output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SeedReport {
    /// The seed.
    pub seed: u64,
    /// The way in which the seed counts.
    #[serde(skip)]
    pub class: SeedClass,
    /// A summary of what is wrong. Empty for an expected result.
    pub reason: String,
    /// The checks that failed, most specific first.
    pub checks: Vec<Failure>,
    /// The [symptom](schism_checks::Violation::symptom) of each violation.
    pub symptoms: BTreeSet<String>,
    /// The evidence for the first of `checks`. Empty if there is none.
    pub explanation: String,
    /// The seed that must be run in place of this one.
    pub replaced_by: Option<u64>,
}

impl SeedReport {
    /// Creates the report on a seed in which no check failed.
    pub fn new(seed: u64, class: SeedClass, reason: String) -> SeedReport {
        SeedReport {
            seed,
            class,
            reason,
            checks: Vec::new(),
            symptoms: BTreeSet::new(),
            explanation: String::new(),
            replaced_by: None,
        }
    }
}

impl fmt::Display for SeedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {}", self.seed, self.reason)?;
        if let Some(seed) = self.replaced_by {
            write!(f, " (replaced by seed {seed})")?;
        }
        Ok(())
    }
}
