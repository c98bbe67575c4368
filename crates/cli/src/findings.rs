//! What a sweep expects of its seeds, and which are not as expected.

use super::exit::Exit;
use crate::campaign::Summary;
use crate::campaign::log::{Entry, Log};
use crate::report::{Report, Text};
use clap::ValueEnum;
use schism::check::CheckName;
use schism::run::{Outcome, Verdict};
use serde::Serialize;

/// What a sweep expects.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Expect {
    /// No violation in any seed.
    Pass,
    /// A violation in every seed.
    Violation,
}

/// A seed that is not as expected.
#[derive(Serialize)]
pub(crate) struct Trouble {
    pub seed: u64,
    pub why: String,
    pub replay: String,
    #[serde(skip)]
    pub class: Class,
    /// The checks that failed, if that was not expected.
    #[serde(skip)]
    pub checks: Vec<String>,
}

/// What kind of trouble it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    /// The harness failed, not the system.
    Harness,
    /// The verdict is another than the expected one.
    Verdict,
    /// The only violation is unavailability, which the scenario declares as a known limitation.
    Unavailable,
    /// The run proves nothing.
    Inconclusive,
}

/// What became of the seeds.
#[derive(Default)]
pub(crate) struct Found {
    /// Seeds that were as expected.
    pub fine: Vec<u64>,
    /// What is wrong with the others.
    pub troubles: Vec<Trouble>,
    /// Seeds that did not pass, within the limits that the scenario tolerates.
    pub tolerated: Vec<Trouble>,
}

impl Found {
    /// Moves the seeds that the scenario tolerates out of `troubles`. That depends on their share, so call it at the end.
    pub(crate) fn set_aside_tolerated(&mut self, summary: &Summary) {
        let is_tolerated = |trouble: &mut Trouble| match trouble.class {
            Class::Unavailable => summary.unavailable <= summary.max_unavailable(),
            Class::Inconclusive => summary.inconclusive <= summary.max_inconclusive(),
            Class::Harness | Class::Verdict => false,
        };
        self.tolerated = self.troubles.extract_if(.., is_tolerated).collect();
    }
}

impl Trouble {
    /// What went wrong in the harness, not in the system.
    pub(crate) fn of_the_harness(seed: u64, why: String, replay: String) -> Trouble {
        Trouble { seed, why, replay, class: Class::Harness, checks: Vec::new() }
    }

    /// Whether it ends a sweep that is to end with failures: an inconclusive seed or a known limitation does not.
    pub(crate) fn is_failure(&self) -> bool {
        matches!(self.class, Class::Harness | Class::Verdict)
    }
}

impl Expect {
    /// Compares an outcome with the expectation. `summary` must count the outcome already. The caller sets `replay`.
    pub(crate) fn trouble(self, outcome: &Outcome, summary: &Summary) -> Option<Trouble> {
        let is_only_unavailable = outcome.violations.iter().all(|found| found.check == CheckName::ConnectedMajority);
        let (class, why) = match (outcome.verdict, self) {
            (Verdict::Violation, Expect::Violation) | (Verdict::Pass, Expect::Pass) => return None,
            (Verdict::Pass, Expect::Violation) => (Class::Verdict, "no violation".into()),
            (Verdict::Inconclusive, _) => {
                (Class::Inconclusive, format!("inconclusive: {}", outcome.inconclusive.join("; ")))
            }
            (Verdict::Violation, Expect::Pass) if is_only_unavailable && summary.max_unavailable() > 0 => {
                (Class::Unavailable, "unavailable despite a connected majority (known limitation)".into())
            }
            (Verdict::Violation, Expect::Pass) => (Class::Verdict, outcome.failed_checks().join(", ")),
        };
        Some(Trouble { seed: outcome.seed, why, replay: String::new(), class, checks: outcome.failed_checks() })
    }

    /// An error of the harness outweighs everything: with it, no other figure can be trusted. A finding outweighs
    /// that the sweep was stopped, but seeds that did not run prove nothing, and neither does a sweep without any.
    pub(crate) fn exit(self, summary: &Summary) -> Exit {
        let as_expected = match self {
            Expect::Pass => !summary.has_failures(),
            Expect::Violation => summary.violations + summary.inconclusive == summary.seeds,
        };
        if summary.faults_of_the_harness() > 0 {
            Exit::Harness
        } else if !as_expected {
            Exit::Violation
        } else if summary.inconclusive > summary.max_inconclusive() || summary.not_run > 0 || summary.seeds == 0 {
            Exit::Inconclusive
        } else {
            Exit::Expected
        }
    }
}

impl Report for Trouble {
    const KIND: &str = "failure";

    fn describe(&self, text: &mut Text) {
        text.paragraph(None, format!("seed {}: {}", self.seed, self.why));
        text.line(format!("  {}", self.replay));
    }
}

/// Adds what a log says to a summary, and returns which seeds are not as expected; `replay` gives the command that runs one.
pub(crate) fn recall(log: &Log, expect: Expect, summary: &mut Summary, replay: &dyn Fn(u64) -> String) -> Found {
    let mut found = Found::default();
    for (seed, entry) in &log.entries {
        match entry {
            Entry::Outcome(outcome) => {
                summary.add(outcome);
                match expect.trouble(outcome, summary) {
                    Some(trouble) => found.troubles.push(Trouble { replay: replay(*seed), ..trouble }),
                    None => found.fine.push(*seed),
                }
            }
            Entry::NoOutcome(none) => {
                summary.add_none(none.how);
                found.troubles.push(Trouble::of_the_harness(*seed, none.why.clone(), replay(*seed)));
            }
        }
    }
    for seed in &log.contradictions {
        summary.add_compared(*seed, false);
        let why = "not deterministic: two lines of this seed have two digests".into();
        found.troubles.push(Trouble::of_the_harness(*seed, why, replay(*seed)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::check::Violation;
    use schism::scenario::Tolerance;

    /// The exit code of a sweep of `seeds` seeds, of which the first violate these checks; `None` is an inconclusive seed.
    fn exit(tolerated_percent: u64, seeds: u64, first: &[Option<CheckName>]) -> Exit {
        let pass = crate::fixture::outcome(7);
        let mut summary = Summary::new("chaos", "raft", 1);
        let (unavailable_percent, inconclusive_percent) = (tolerated_percent, tolerated_percent);
        summary.tolerate = Some(Tolerance { unavailable_percent, inconclusive_percent, because: "Known.".into() });
        for seed in 0..seeds as usize {
            summary.add(&match first.get(seed) {
                None => pass.clone(),
                Some(None) => Outcome { verdict: Verdict::Inconclusive, ..pass.clone() },
                Some(&Some(check)) => {
                    let violations = vec![Violation { check, certificate: Default::default() }];
                    Outcome { verdict: Verdict::Violation, violations, ..pass.clone() }
                }
            });
        }
        Expect::Pass.exit(&summary)
    }

    #[test]
    fn a_known_limitation_passes_only_within_its_share() {
        let unavailable = Some(CheckName::ConnectedMajority);
        assert_eq!(exit(5, 40, &[unavailable; 2]), Exit::Expected);
        assert_eq!(exit(5, 40, &[unavailable; 3]), Exit::Violation);
        assert_eq!(exit(0, 40, &[unavailable]), Exit::Violation);
        assert_eq!(exit(5, 40, &[None; 2]), Exit::Expected);
        assert_eq!(exit(5, 40, &[None; 3]), Exit::Inconclusive);
        assert_eq!(exit(100, 2, &[None; 2]), Exit::Inconclusive, "no seed has tested anything");
    }

    #[test]
    fn safety_and_liveness_violations_are_never_tolerated() {
        for check in [CheckName::SplitBrain, CheckName::Panic, CheckName::Liveness, CheckName::CatchUp] {
            assert_eq!(exit(100, 40, &[Some(check)]), Exit::Violation, "{check:?}");
        }
    }
}
