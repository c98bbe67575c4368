//! What a test may conclude from seeds that prove nothing.
//!
//! A run may lack some things by chance: no second leader acknowledged anything, a situation did not occur, or clients
//! asked for too little while a fault lasted. It is enough if one seed of the test had them, so they are required of the
//! test as a whole. Everything else that a run may lack (an answer of the checker, acknowledgements, a fault that had an
//! effect) counts against its seed, and the author of the test decides how many such seeds it tolerates.

use super::reason::{Reason, ReasonKind};
use std::collections::BTreeMap;

/// The policy of a test for seeds that prove nothing.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
#[non_exhaustive]
pub enum Inconclusive {
    /// It fails.
    #[default]
    Fail,
    /// It passes, whatever the runs lacked, and says so on standard error.
    Allow,
    /// It passes if they are no more than this share of all seeds, from 0 to 1.
    UpTo(f64),
}

/// Inconclusive seeds that fail a test.
pub(crate) struct Shortfall {
    /// The first of them, and its reason.
    pub seed: u64,
    pub why: String,
    /// How many they are, and how many seeds the test ran.
    pub count: u64,
    pub seeds: u64,
    /// How many the policy tolerates; `None` if one seed had to meet a requirement and none did.
    pub tolerated: Option<u64>,
}

/// What the seeds of a test lacked.
#[derive(Default)]
pub(crate) struct Tally {
    seeds: u64,
    /// Seeds that lack something that every seed needs, and why.
    own: Vec<(u64, String)>,
    /// What seeds may lack by chance: how many lacked it, and the reason that the first of them gave.
    luck: BTreeMap<ReasonKind, (u64, u64, String)>,
}

impl Tally {
    /// Adds a seed without failures.
    pub(crate) fn add(&mut self, seed: u64, reasons: &[Reason]) {
        self.seeds += 1;
        for reason in reasons.iter().filter(|reason| reason.what.depends_on_seed()) {
            self.luck.entry(reason.what).or_insert_with(|| (0, seed, reason.why.clone())).0 += 1;
        }
        let own = reasons.iter().find(|reason| !reason.what.depends_on_seed());
        self.own.extend(own.map(|reason| (seed, reason.why.clone())));
    }

    /// Returns the seeds that fail the test under `policy`, if any. `is_whole` says whether all seeds of the test were run: a
    /// subset need not meet every requirement.
    pub(crate) fn shortfall(&self, policy: Inconclusive, is_whole: bool) -> Option<Shortfall> {
        let (count, seeds) = (self.own.len() as u64, self.seeds);
        let tolerated = match policy {
            Inconclusive::Fail => 0,
            Inconclusive::UpTo(share) => (share * seeds as f64) as u64,
            Inconclusive::Allow => return None,
        };
        if count > tolerated {
            let (seed, why) = self.own[0].clone();
            return Some(Shortfall { seed, why, count, seeds, tolerated: Some(tolerated) });
        }
        let (count, seed, why) = self.luck.values().find(|(count, ..)| is_whole && *count == seeds)?.clone();
        Some(Shortfall { seed, why, count, seeds, tolerated: None })
    }

    /// The remark about a test that passes although some seeds prove nothing.
    pub(crate) fn note(&self) -> Option<String> {
        let (seed, why) = self.own.first()?;
        Some(format!("{} of {} seeds prove nothing; seed {seed}: {why}", self.own.len(), self.seeds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(seeds: &[&[ReasonKind]], policy: Inconclusive, is_whole: bool) -> Option<String> {
        let mut tally = Tally::default();
        for (kinds, seed) in seeds.iter().zip(10..) {
            tally.add(seed, &Vec::from_iter(kinds.iter().map(|what| Reason::new(*what, format!("{what:?}")))));
        }
        let Shortfall { seed, why, count, tolerated, .. } = tally.shortfall(policy, is_whole)?;
        Some(tolerated.map_or(why, |most| format!("{count} > {most}, first {seed}")))
    }

    #[test]
    fn luck_is_asked_of_all_seeds_together() {
        let lucky: &[&[ReasonKind]] = &[&[ReasonKind::SecondLeader], &[ReasonKind::Trial], &[ReasonKind::SecondLeader]];
        assert_eq!(verdict(lucky, Inconclusive::Fail, true), None);
        let one: &[ReasonKind] = &[ReasonKind::SecondLeader];
        let never = &[one; 3];
        assert_eq!(verdict(never, Inconclusive::Fail, true), Some("SecondLeader".into()));
        assert_eq!(verdict(never, Inconclusive::UpTo(1.0), true), Some("SecondLeader".into()));
        assert_eq!(verdict(never, Inconclusive::Allow, true), None);
        assert_eq!(verdict(never, Inconclusive::Fail, false), None, "one seed is not the test");
    }

    #[test]
    fn what_a_seed_lacks_itself_counts_against_the_quota() {
        let seeds: &[&[ReasonKind]] =
            &[&[], &[ReasonKind::Service, ReasonKind::SecondLeader], &[], &[ReasonKind::Power]];
        assert_eq!(verdict(seeds, Inconclusive::Fail, false), Some("2 > 0, first 11".into()));
        assert_eq!(verdict(seeds, Inconclusive::UpTo(0.49), true), Some("2 > 1, first 11".into()));
        assert_eq!(verdict(seeds, Inconclusive::UpTo(0.5), true), None);
        assert_eq!(verdict(seeds, Inconclusive::Allow, true), None);
    }
}
