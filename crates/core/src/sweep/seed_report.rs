//! The report on one seed of a sweep or test.

use crate::check::CheckName;
use crate::host::program_output::line_shape;
use serde::Serialize;
use std::fmt;

/// The way in which a seed counts towards the verdict on many.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SeedClass {
    /// The seed has the expected verdict.
    Expected,
    /// The seed has a violation, or lacks an expected one.
    Unexpected,
    /// The only violation is unavailability, which the scenario declares as a known limitation.
    Unavailable,
    /// The seed is inconclusive, and not by chance.
    Inconclusive,
    /// The seed is inconclusive only because of the faults or the workload that it generated.
    InconclusiveByChance,
    /// The seed has no verdict, or is not deterministic.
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
    /// The checks that failed, most severe first.
    pub checks: Vec<String>,
    /// The evidence for the first of `checks`. Empty if there is none.
    pub explanation: String,
    /// The seed that must be run in place of this one.
    pub replaced_by: Option<u64>,
}

/// A key that is equal for seeds that probably fail for the same cause.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Symptom(SeedClass, Vec<String>, u64);

impl SeedReport {
    /// Creates the report on a seed in which no check failed.
    pub fn new(seed: u64, class: SeedClass, reason: String) -> SeedReport {
        SeedReport { seed, class, reason, checks: Vec::new(), explanation: String::new(), replaced_by: None }
    }

    /// Returns the failed checks, together with the wording of the last output before an exit. If no check failed, the
    /// wording of the reason is used instead.
    pub fn symptom(&self) -> Symptom {
        let wording = match self.checks.first() {
            None => &self.reason,
            Some(check) if check == CheckName::Panic.name() => self.explanation.lines().last().unwrap_or_default(),
            Some(_) => "",
        };
        Symptom(self.class, self.checks.clone(), line_shape(wording))
    }
}

impl fmt::Display for SeedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {}", self.seed, self.reason)?;
        self.replaced_by.map_or(Ok(()), |seed| write!(f, " (replaced by seed {seed})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn symptom(checks: &[&str], explanation: &str) -> Symptom {
        let (checks, explanation) = (checks.iter().map(|check| (*check).into()).collect(), explanation.into());
        SeedReport { checks, explanation, ..SeedReport::new(0, SeedClass::Unexpected, String::new()) }.symptom()
    }

    #[test]
    fn symptoms_differ_by_check_and_by_the_last_output_of_an_exit() {
        let exit = |line: &str| symptom(&["panic"], &format!("n1 exited; its last output:\nstarting\n{line}"));
        assert_eq!(exit("12:01 record 7 is invalid"), exit("12:09 record 31 is invalid"));
        assert_ne!(exit("12:01 record 7 is invalid"), exit("12:01 file 7 is missing"));
        let stale_read = symptom(&["linearizability"], "client 1 read 3");
        assert_eq!(stale_read, symptom(&["linearizability"], "client 1 found k0 absent"));
        assert_ne!(stale_read, symptom(&["linearizability", "lost_write"], "client 1 read 3"));
    }
}
