//! The interface that the shrinker uses to test candidates.

use crate::{Scenario, ScriptedOp};
use schism_check_core::Violation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A runner of shrink candidates. Called from multiple threads concurrently.
pub trait ShrinkOracle: Sync {
    /// Runs `candidate`, which is always a valid scenario in explicit form. The result must be deterministic.
    fn run(&self, candidate: &Scenario) -> TrialResult;

    /// Returns `true` to make the shrinker run no more candidates and return its best result so far.
    fn is_cancelled(&self) -> bool {
        false
    }

    /// Returns `true` if runs are so slow that the budget allows only a few hundred. The shrinker then skips random
    /// restarts, which would use all of them.
    fn is_slow(&self) -> bool {
        false
    }

    /// Called with each smaller scenario that still fails, so that an interruption does not lose it.
    fn save_progress(&self, _best: &Scenario) {}
}

/// The result of running one shrink candidate.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TrialResult {
    /// The failed checks, most specific first. Empty if none failed.
    pub failed: Vec<FailedCheck>,
    /// A short verdict for the necessity table, such as `passes`, `inconclusive: ...` or `split_brain`.
    pub verdict: String,
    /// The time at which the first violation became certain, in simulated nanoseconds, if known.
    pub at_ns: Option<u64>,
    /// The cost of the trial in simulated milliseconds. Simulated time is used so that the shrinker's result does not
    /// depend on machine speed.
    pub simulated_ms: u64,
    /// The run in explicit form, with its actual message faults and verdict, if available.
    pub explicit: Option<Scenario>,
    /// The requests that the clients of a failed run made outside the script, at the times at which they started.
    pub probes: Vec<ScriptedOp>,
}

/// A check that failed in a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedCheck {
    /// The name of the check, or a pseudo-check such as [`PANIC_CHECK`].
    pub check: String,
    /// A one-sentence explanation of the first violation. May be empty.
    pub explanation: String,
    /// The operation IDs in each certificate for this check.
    pub operations: Vec<Vec<u32>>,
    /// The [symptom](Violation::symptom) of each violation of this check.
    pub symptoms: BTreeSet<String>,
}

impl FailedCheck {
    /// Groups `violations` by check.
    pub fn from_violations(violations: &[Violation]) -> Vec<FailedCheck> {
        let mut failed = Vec::<FailedCheck>::new();
        for violation @ Violation { check, certificate } in violations {
            let index = failed.iter().position(|known| known.check == check.name()).unwrap_or_else(|| {
                let first = FailedCheck::new(check.name(), certificate.to_string());
                failed.push(FailedCheck { symptoms: BTreeSet::new(), ..first });
                failed.len() - 1
            });
            failed[index].operations.push(certificate.operations.clone());
            failed[index].symptoms.insert(violation.symptom());
        }
        failed
    }

    /// Creates a failure without a certificate.
    pub fn new(check: &str, explanation: impl Into<String>) -> FailedCheck {
        let symptoms = [check.to_owned()].into();
        FailedCheck { check: check.to_owned(), explanation: explanation.into(), operations: Vec::new(), symptoms }
    }
}

/// The check name under which a panic is reported.
pub const PANIC_CHECK: &str = "panic";

/// Returns the names of the failed checks, separated by commas.
pub fn join_check_names(failed: &[FailedCheck]) -> String {
    failed.iter().map(|failed| failed.check.as_str()).collect::<Vec<_>>().join(", ")
}

impl TrialResult {
    /// Returns the failure of the check named `check`, if any.
    pub(super) fn failure(&self, check: &str) -> Option<&FailedCheck> {
        self.failed.iter().find(|failed| failed.check == check)
    }

    /// Returns `true` if `check` is the most specific check that failed.
    pub(super) fn fails_first(&self, check: &str) -> bool {
        self.failed.first().is_some_and(|failed| failed.check == check)
    }

    /// Returns the IDs of the operations in the first certificate of `check`, which is the one that reports show.
    pub(super) fn cited_operations(&self, check: &str) -> &[u32] {
        self.failure(check).and_then(|failed| failed.operations.first()).map_or(&[], Vec::as_slice)
    }

    /// Returns the IDs of the operations in the certificates, which are the most likely to be necessary.
    pub(super) fn certificate_operations(&self) -> Vec<u32> {
        self.failed.iter().flat_map(|failed| failed.operations.iter().flatten().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_check_core::{Certificate, CheckName};

    #[test]
    fn violations_are_grouped_by_check() {
        let violation = |check, explanation: &str, operations: &[u32]| {
            let certificate = Certificate {
                finding: explanation.to_owned().into(),
                operations: operations.into(),
                ..Certificate::default()
            };
            Violation { check, certificate }
        };
        let failed = FailedCheck::from_violations(&[
            violation(CheckName::LostWrite, "first", &[1, 2]),
            violation(CheckName::SplitBrain, "other", &[3]),
            violation(CheckName::LostWrite, "second", &[4]),
        ]);
        assert_eq!(join_check_names(&failed), "lost_write, split_brain");
        assert_eq!((&*failed[0].explanation, &*failed[0].operations), ("first", &[vec![1, 2], vec![4]][..]));
        let trial = TrialResult { failed, ..TrialResult::default() };
        assert_eq!(trial.certificate_operations(), [1, 2, 4, 3]);
        assert_eq!(trial.failure("split_brain").unwrap().operations, [[3]]);
    }
}
