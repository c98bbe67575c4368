//! Classifies the seeds of a sweep against the expected verdict.

use super::exit_status::CommandStatus;
use crate::report::{Report, TextBuilder};
use crate::sweep_results::SweepSummary;
use crate::sweep_results::log::{ParsedLog, SeedEntry};
use clap::ValueEnum;
use schism_core::check::CheckName;
use schism_core::run::{RunOutcome, Verdict};
use serde::Serialize;

/// The verdict that a sweep expects of every seed.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExpectedVerdict {
    /// No violation in any seed.
    Pass,
    /// A violation in every seed.
    Violation,
}

/// A seed with an unexpected result.
#[derive(Serialize)]
pub(crate) struct SeedFailure {
    pub seed: u64,
    pub reason: String,
    pub replay: String,
    #[serde(skip)]
    pub class: FailureClass,
    /// The checks that failed unexpectedly.
    #[serde(skip)]
    pub checks: Vec<String>,
}

/// The kind of a seed's unexpected result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureClass {
    /// The harness failed, not the system.
    Harness,
    /// The verdict differs from the expected one.
    Verdict,
    /// The only violation is unavailability, which the scenario declares as a known limitation.
    Unavailable,
    /// The run was inconclusive.
    Inconclusive,
}

/// The seeds of a sweep, grouped by result.
#[derive(Default)]
pub(crate) struct SeedResults {
    /// The seeds with the expected result.
    pub expected: Vec<u64>,
    /// The seeds with an unexpected result.
    pub failures: Vec<SeedFailure>,
    /// The seeds that did not pass but are within the scenario's tolerance.
    pub tolerated: Vec<SeedFailure>,
}

impl SeedResults {
    /// Moves the seeds that the scenario tolerates from `failures` to `tolerated`. Call this after the sweep, because
    /// tolerances are fractions of the total number of seeds.
    pub(crate) fn extract_tolerated(&mut self, summary: &SweepSummary) {
        let is_tolerated = |failure: &mut SeedFailure| match failure.class {
            FailureClass::Unavailable => summary.unavailable <= summary.max_unavailable(),
            FailureClass::Inconclusive => summary.inconclusive <= summary.max_inconclusive(),
            FailureClass::Harness | FailureClass::Verdict => false,
        };
        self.tolerated = self.failures.extract_if(.., is_tolerated).collect();
    }
}

impl SeedFailure {
    /// Creates a failure that was caused by the harness, not by the system.
    pub(crate) fn harness_error(seed: u64, reason: String, replay: String) -> SeedFailure {
        SeedFailure { seed, reason, replay, class: FailureClass::Harness, checks: Vec::new() }
    }

    /// Returns `true` if this seed counts towards `--max-failures`. Inconclusive seeds and known limitations do not.
    pub(crate) fn counts_towards_limit(&self) -> bool {
        matches!(self.class, FailureClass::Harness | FailureClass::Verdict)
    }
}

impl ExpectedVerdict {
    /// Returns a failure if `outcome` does not match this expectation. `summary` must already include the
    /// outcome. The caller must fill in the failure's `replay` command.
    pub(crate) fn classify(self, outcome: &RunOutcome, summary: &SweepSummary) -> Option<SeedFailure> {
        let is_only_unavailable =
            outcome.violations.iter().all(|violation| violation.check == CheckName::ConnectedMajority);
        let (class, reason) = match (outcome.verdict, self) {
            (Verdict::Violation, ExpectedVerdict::Violation) | (Verdict::Pass, ExpectedVerdict::Pass) => return None,
            (Verdict::Pass, ExpectedVerdict::Violation) => (FailureClass::Verdict, "no violation".into()),
            (Verdict::Inconclusive, _) => {
                (FailureClass::Inconclusive, format!("inconclusive: {}", outcome.inconclusive.join("; ")))
            }
            (Verdict::Violation, ExpectedVerdict::Pass) if is_only_unavailable && summary.max_unavailable() > 0 => {
                (FailureClass::Unavailable, "unavailable despite a connected majority (known limitation)".into())
            }
            (Verdict::Violation, ExpectedVerdict::Pass) => (FailureClass::Verdict, outcome.failed_checks().join(", ")),
        };
        Some(SeedFailure { seed: outcome.seed, reason, replay: String::new(), class, checks: outcome.failed_checks() })
    }

    /// Returns the exit status of a sweep. A harness error takes precedence, because it makes all other results
    /// unreliable. An unexpected verdict comes next. A sweep that was stopped early or ran no seeds is inconclusive.
    pub(crate) fn status(self, summary: &SweepSummary) -> CommandStatus {
        let as_expected = match self {
            ExpectedVerdict::Pass => !summary.has_failures(),
            ExpectedVerdict::Violation => summary.violations + summary.inconclusive == summary.seeds,
        };
        if summary.harness_errors() > 0 {
            CommandStatus::Harness
        } else if !as_expected {
            CommandStatus::Violation
        } else if summary.inconclusive > summary.max_inconclusive() || summary.not_run > 0 || summary.seeds == 0 {
            CommandStatus::Inconclusive
        } else {
            CommandStatus::Expected
        }
    }
}

impl Report for SeedFailure {
    const KIND: &str = "failure";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraph(None, format!("seed {}: {}", self.seed, self.reason));
        text.line(format!("  {}", self.replay));
    }
}

/// Adds the entries of a log to `summary` and classifies its seeds. `replay` returns the command that reproduces a
/// seed.
pub(crate) fn classify_log(
    log: &ParsedLog,
    expect: ExpectedVerdict,
    summary: &mut SweepSummary,
    replay: &dyn Fn(u64) -> String,
) -> SeedResults {
    let mut results = SeedResults::default();
    for (seed, entry) in &log.entries {
        match entry {
            SeedEntry::Outcome(outcome) => {
                summary.add(outcome);
                match expect.classify(outcome, summary) {
                    Some(failure) => results.failures.push(SeedFailure { replay: replay(*seed), ..failure }),
                    None => results.expected.push(*seed),
                }
            }
            SeedEntry::NoOutcome(aborted) => {
                summary.add_aborted(aborted.cause);
                results.failures.push(SeedFailure::harness_error(*seed, aborted.reason.clone(), replay(*seed)));
            }
        }
    }
    for seed in &log.nondeterministic_seeds {
        summary.add_determinism_check(*seed, false);
        let reason = "not deterministic: the logs contain two runs of this seed with different digests".into();
        results.failures.push(SeedFailure::harness_error(*seed, reason, replay(*seed)));
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_core::check::Violation;
    use schism_core::scenario::SweepTolerance;

    /// Returns the exit status of a sweep with `seeds` seeds. `first` gives the results of the first few seeds: each
    /// entry is the check that the seed violates, or `None` for an inconclusive seed. The remaining seeds pass.
    fn sweep_status(tolerated_percent: u64, seeds: u64, first: &[Option<CheckName>]) -> CommandStatus {
        let pass = crate::test_fixtures::passing_outcome(7);
        let mut summary = SweepSummary::new("chaos", "raft", 1);
        let (unavailable_percent, inconclusive_percent) = (tolerated_percent, tolerated_percent);
        summary.tolerate = Some(SweepTolerance { unavailable_percent, inconclusive_percent, because: "Known.".into() });
        for seed in 0..seeds as usize {
            summary.add(&match first.get(seed) {
                None => pass.clone(),
                Some(None) => RunOutcome { verdict: Verdict::Inconclusive, ..pass.clone() },
                Some(&Some(check)) => {
                    let violations = vec![Violation { check, certificate: Default::default() }];
                    RunOutcome { verdict: Verdict::Violation, violations, ..pass.clone() }
                }
            });
        }
        ExpectedVerdict::Pass.status(&summary)
    }

    #[test]
    fn known_limitation_is_tolerated_up_to_its_limit() {
        let unavailable = Some(CheckName::ConnectedMajority);
        assert_eq!(sweep_status(5, 40, &[unavailable; 2]), CommandStatus::Expected);
        assert_eq!(sweep_status(5, 40, &[unavailable; 3]), CommandStatus::Violation);
        assert_eq!(sweep_status(0, 40, &[unavailable]), CommandStatus::Violation);
        assert_eq!(sweep_status(5, 40, &[None; 2]), CommandStatus::Expected);
        assert_eq!(sweep_status(5, 40, &[None; 3]), CommandStatus::Inconclusive);
        assert_eq!(
            sweep_status(100, 2, &[None; 2]),
            CommandStatus::Inconclusive,
            "a sweep needs at least one conclusive seed"
        );
    }

    #[test]
    fn safety_and_liveness_violations_are_never_tolerated() {
        for check in [CheckName::SplitBrain, CheckName::Panic, CheckName::Liveness, CheckName::CatchUp] {
            assert_eq!(sweep_status(100, 40, &[Some(check)]), CommandStatus::Violation, "{check:?}");
        }
    }
}
