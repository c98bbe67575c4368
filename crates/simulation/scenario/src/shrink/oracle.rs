//! The interface that the shrinker uses to test candidates.

use crate::{Recording, RunSpec, ScriptedOp};
use schism_checks::{CheckName, Violation};
use schism_trace::time::ScenarioTime;
use serde::{Serialize, Serializer};
use std::collections::BTreeSet;
use std::fmt;

/// A runner of shrink candidates. Called from multiple threads concurrently.
pub trait ShrinkOracle: Sync {
    /// Runs `candidate`, which is always valid. The result must be deterministic.
    fn run(&self, candidate: &RunSpec) -> TrialResult;

    /// Returns `true` to make the shrinker run no more candidates and return its best result so far.
    fn is_cancelled(&self) -> bool {
        false
    }

    /// Returns `true` if runs are so slow that the budget allows only a few hundred. The shrinker then skips random
    /// restarts, which would use all of them.
    fn is_slow(&self) -> bool {
        false
    }

    /// Called with each smaller run that still fails, so that an interruption does not lose it.
    fn save_progress(&self, _best: &Recording) {}
}

/// The result of running one shrink candidate.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TrialResult {
    /// The failed checks, most specific first. Empty if none failed.
    pub failed: Vec<FailedCheck>,
    /// A short verdict for the necessity table, such as `passes`, `inconclusive: ...` or `split_brain`.
    pub verdict: String,
    /// The time at which the first violation became certain, if known.
    pub at: Option<ScenarioTime>,
    /// The cost of the trial in simulated milliseconds. Simulated time is used so that the shrinker's result does not
    /// depend on machine speed.
    pub simulated_ms: u64,
    /// The recording, with the actual message faults and verdict, if the run has completed and failed.
    pub recording: Option<Recording>,
    /// The requests that the clients of a failed run made outside the script, at the times at which they started.
    pub probes: Vec<ScriptedOp>,
}

/// The way in which a run has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The run completed, and violates this check.
    Check(CheckName),
    /// A panic or an exit ended the whole simulation, so that no check ran.
    Aborted,
    /// The simulation stopped making progress.
    Hung,
}

impl Failure {
    /// Returns the name that reports show. To a user, an aborted run is a panic like that of a single node.
    pub fn name(self) -> &'static str {
        match self {
            Failure::Check(check) => check.name(),
            Failure::Aborted => "panic",
            Failure::Hung => "hang",
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for Failure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// A failure of a run, with a summary of its evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedCheck {
    /// The failure.
    pub check: Failure,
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
        for violation in violations {
            let check = Failure::Check(violation.check);
            let operations = violation.certificate.operations.clone();

            match failed.iter_mut().find(|known| known.check == check) {
                Some(known) => {
                    known.operations.push(operations);
                    known.symptoms.insert(violation.symptom());
                }
                None => failed.push(FailedCheck {
                    check,
                    explanation: violation.certificate.to_string(),
                    operations: vec![operations],
                    symptoms: BTreeSet::from([violation.symptom()]),
                }),
            }
        }
        failed
    }

    /// Creates a failure without a certificate.
    pub fn new(check: Failure, explanation: impl Into<String>) -> FailedCheck {
        let symptoms = [check.to_string()].into();
        FailedCheck {
            check,
            explanation: explanation.into(),
            operations: Vec::new(),
            symptoms,
        }
    }
}

/// Returns the names of the failed checks, separated by commas.
pub fn join_check_names(failed: &[FailedCheck]) -> String {
    failed
        .iter()
        .map(|failed| failed.check.name())
        .collect::<Vec<_>>()
        .join(", ")
}

impl TrialResult {
    /// Returns `at` in milliseconds.
    pub(super) fn at_ms(&self) -> Option<u64> {
        self.at.map(ScenarioTime::as_millis)
    }

    /// Returns the evidence for `check`, if the run has that failure.
    pub(super) fn failure(&self, check: Failure) -> Option<&FailedCheck> {
        self.failed.iter().find(|failed| failed.check == check)
    }

    /// Returns `true` if `check` is the most specific check that failed.
    pub(super) fn fails_first(&self, check: Failure) -> bool {
        self.failed.first().is_some_and(|failed| failed.check == check)
    }

    /// Returns the IDs of the operations in the first certificate of `check`, which is the one that reports show.
    pub(super) fn cited_operations(&self, check: Failure) -> &[u32] {
        self.failure(check)
            .and_then(|failed| failed.operations.first())
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the IDs of the operations in the certificates, which are the most likely to be necessary.
    pub(super) fn certificate_operations(&self) -> Vec<u32> {
        self.failed
            .iter()
            .flat_map(|failed| failed.operations.iter().flatten().copied())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::{Certificate, CheckName};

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
        assert_eq!(failed[0].explanation, "first");
        assert_eq!(failed[0].operations, [vec![1, 2], vec![4]]);

        let trial = TrialResult {
            failed,
            ..TrialResult::default()
        };
        assert_eq!(trial.certificate_operations(), [1, 2, 4, 3]);
        assert_eq!(
            trial.failure(Failure::Check(CheckName::SplitBrain)).unwrap().operations,
            [[3]]
        );
    }
}
