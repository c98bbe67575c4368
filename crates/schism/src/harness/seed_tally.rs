//! Aggregates inconclusive seeds into a result for the whole test.
//!
//! Some requirements depend on chance, such as seeing a second leader, hitting a coverage point, or running enough
//! client operations during a fault. Each of these needs to be met by only one seed.
//!
//! The other requirements apply to every seed: the checker must reach a verdict, enough operations must be
//! acknowledged, and faults must be effective. The test's policy sets how many seeds may miss these requirements.

use crate::run::inconclusive::{InconclusiveReason, UnmetRequirement};
use std::collections::BTreeMap;

/// The policy on how many seeds of a test may be inconclusive.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
#[non_exhaustive]
pub enum InconclusivePolicy {
    /// Any inconclusive seed fails the test.
    #[default]
    Fail,
    /// The test passes regardless, and prints a note to stderr.
    Allow,
    /// The test passes if at most this fraction (0 to 1) of the seeds is inconclusive.
    UpTo(f64),
}

/// A summary of the inconclusive seeds that cause a test to fail.
pub(crate) struct InconclusiveSeeds {
    /// The first inconclusive seed.
    pub seed: u64,
    pub reason: String,
    /// The number of inconclusive seeds, out of `seeds` in total.
    pub count: u64,
    pub seeds: u64,
    /// The number of inconclusive seeds that the policy allows. `None` if the test failed because every seed missed the
    /// same chance-dependent requirement.
    pub tolerated: Option<u64>,
}

/// The unmet requirements across the seeds of a test.
#[derive(Default)]
pub(crate) struct InconclusiveTally {
    seeds: u64,
    /// The seeds that missed a per-seed requirement, with the reason.
    inconclusive: Vec<(u64, String)>,
    /// For each chance-dependent requirement: the number of seeds that missed it, the first such seed, and its reason.
    missed_by_chance: BTreeMap<UnmetRequirement, (u64, u64, String)>,
}

impl InconclusiveTally {
    /// Adds a seed without failures.
    pub(crate) fn add(&mut self, seed: u64, reasons: &[InconclusiveReason]) {
        self.seeds += 1;
        for reason in reasons.iter().filter(|reason| reason.requirement.depends_on_seed()) {
            self.missed_by_chance.entry(reason.requirement).or_insert_with(|| (0, seed, reason.message.clone())).0 += 1;
        }
        let per_seed = reasons.iter().find(|reason| !reason.requirement.depends_on_seed());
        self.inconclusive.extend(per_seed.map(|reason| (seed, reason.message.clone())));
    }

    /// Returns the inconclusive seeds if they cause the test to fail under `policy`. Chance-dependent requirements are
    /// checked only if `is_full_run` is set, meaning that all seeds were run.
    pub(crate) fn check(&self, policy: InconclusivePolicy, is_full_run: bool) -> Option<InconclusiveSeeds> {
        let (count, seeds) = (self.inconclusive.len() as u64, self.seeds);
        let tolerated = match policy {
            InconclusivePolicy::Fail => 0,
            InconclusivePolicy::UpTo(fraction) => (fraction * seeds as f64) as u64,
            InconclusivePolicy::Allow => return None,
        };
        if count > tolerated {
            let (seed, reason) = self.inconclusive[0].clone();
            return Some(InconclusiveSeeds { seed, reason, count, seeds, tolerated: Some(tolerated) });
        }
        let (count, seed, reason) =
            self.missed_by_chance.values().find(|(count, ..)| is_full_run && *count == seeds)?.clone();
        Some(InconclusiveSeeds { seed, reason, count, seeds, tolerated: None })
    }

    /// Returns a note for a test that passes despite inconclusive seeds.
    pub(crate) fn note(&self) -> Option<String> {
        let (seed, reason) = self.inconclusive.first()?;
        Some(format!("{} of {} seeds were inconclusive; seed {seed}: {reason}", self.inconclusive.len(), self.seeds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(seeds: &[&[UnmetRequirement]], policy: InconclusivePolicy, is_full_run: bool) -> Option<String> {
        let mut tally = InconclusiveTally::default();
        for (kinds, seed) in seeds.iter().zip(10..) {
            tally.add(
                seed,
                &Vec::from_iter(
                    kinds.iter().map(|requirement| InconclusiveReason::new(*requirement, format!("{requirement:?}"))),
                ),
            );
        }
        let InconclusiveSeeds { seed, reason, count, tolerated, .. } = tally.check(policy, is_full_run)?;
        Some(tolerated.map_or(reason, |max| format!("{count} > {max}, first {seed}")))
    }

    #[test]
    fn chance_dependent_requirement_needs_only_one_seed() {
        let mixed: &[&[UnmetRequirement]] = &[
            &[UnmetRequirement::SecondLeader],
            &[UnmetRequirement::FaultExercised],
            &[UnmetRequirement::SecondLeader],
        ];
        assert_eq!(verdict(mixed, InconclusivePolicy::Fail, true), None);
        let first: &[UnmetRequirement] = &[UnmetRequirement::SecondLeader];
        let never = &[first; 3];
        assert_eq!(verdict(never, InconclusivePolicy::Fail, true), Some("SecondLeader".into()));
        assert_eq!(verdict(never, InconclusivePolicy::UpTo(1.0), true), Some("SecondLeader".into()));
        assert_eq!(verdict(never, InconclusivePolicy::Allow, true), None);
        assert_eq!(
            verdict(never, InconclusivePolicy::Fail, false),
            None,
            "a partial run need not meet every requirement"
        );
    }

    #[test]
    fn per_seed_requirements_count_against_the_policy() {
        let seeds: &[&[UnmetRequirement]] = &[
            &[],
            &[UnmetRequirement::Acknowledgements, UnmetRequirement::SecondLeader],
            &[],
            &[UnmetRequirement::FaultEffective],
        ];
        assert_eq!(verdict(seeds, InconclusivePolicy::Fail, false), Some("2 > 0, first 11".into()));
        assert_eq!(verdict(seeds, InconclusivePolicy::UpTo(0.49), true), Some("2 > 1, first 11".into()));
        assert_eq!(verdict(seeds, InconclusivePolicy::UpTo(0.5), true), None);
        assert_eq!(verdict(seeds, InconclusivePolicy::Allow, true), None);
    }
}
