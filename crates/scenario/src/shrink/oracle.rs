//! The interface through which the shrinker learns whether a candidate fails.

use crate::Scenario;
use schism_check::Violation;
use serde::{Deserialize, Serialize};

/// Runs a candidate. Shared between threads: candidates are tried in parallel.
pub trait Oracle: Sync {
    /// The result of the candidate, which is always a valid scenario in explicit form. The same candidate
    /// must always give the same result.
    fn run(&self, candidate: &Scenario) -> Trial;
}

/// The result of one candidate.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Trial {
    /// What went wrong, the strongest first. Empty: nothing.
    pub failed: Vec<Failed>,
    /// The same in a few words, for the necessity table: `passes`, `inconclusive: ...`, `split_brain`.
    pub verdict: String,
    /// When the first violation was undeniable, in simulated nanoseconds, if that is known.
    pub at_ns: Option<u64>,
    /// What the trial cost, in simulated milliseconds, not in wall-clock time: what a shrinker finds within its
    /// budget must not depend on how fast it ran.
    pub simulated_ms: u64,
    /// The run in explicit form, with the message faults and the verdict that it really had; `None` if it has none.
    pub explicit: Option<Scenario>,
}

/// One thing that went wrong in a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The name of the failed check, or a made-up one such as [`PANIC`].
    pub check: String,
    /// The first evidence, in a sentence; may be empty.
    pub sentence: String,
    /// The ids of the operations that each certificate of this check rests on.
    pub operations: Vec<Vec<u32>>,
}

impl Failed {
    /// What violations show, a failure for each check.
    pub fn all(violations: &[Violation]) -> Vec<Failed> {
        let mut failed = Vec::<Failed>::new();
        for Violation { check, certificate } in violations {
            let at = failed.iter().position(|known| known.check == check.name()).unwrap_or_else(|| {
                failed.push(Failed::named(check.name(), certificate.sentence.clone()));
                failed.len() - 1
            });
            failed[at].operations.push(certificate.operations.clone());
        }
        failed
    }

    /// A failure without a certificate.
    pub fn named(check: &str, sentence: impl Into<String>) -> Failed {
        Failed { check: check.to_owned(), sentence: sentence.into(), operations: Vec::new() }
    }
}

/// The name under which a panic fails.
pub const PANIC: &str = "panic";

/// The names of what failed, as people read them.
pub fn names(failed: &[Failed]) -> String {
    failed.iter().map(|failed| failed.check.as_str()).collect::<Vec<_>>().join(", ")
}

impl Trial {
    /// The failure of this name.
    pub(super) fn failure(&self, check: &str) -> Option<&Failed> {
        self.failed.iter().find(|failed| failed.check == check)
    }

    /// The ids of the operations in the certificates: the first candidates for what the violation needs.
    pub(super) fn evidence(&self) -> Vec<u32> {
        self.failed.iter().flat_map(|failed| failed.operations.iter().flatten().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_check::{Certificate, CheckName};

    #[test]
    fn a_check_is_one_failure_however_often_it_fails() {
        let violation = |check, sentence: &str, operations: &[u32]| {
            let certificate =
                Certificate { sentence: sentence.into(), operations: operations.into(), ..Certificate::default() };
            Violation { check, certificate }
        };
        let failed = Failed::all(&[
            violation(CheckName::LostWrite, "first", &[1, 2]),
            violation(CheckName::SplitBrain, "other", &[3]),
            violation(CheckName::LostWrite, "second", &[4]),
        ]);
        assert_eq!(names(&failed), "lost_write, split_brain");
        assert_eq!((&*failed[0].sentence, &*failed[0].operations), ("first", &[vec![1, 2], vec![4]][..]));
        let trial = Trial { failed, ..Trial::default() };
        assert_eq!(trial.evidence(), [1, 2, 4, 3]);
        assert_eq!(trial.failure("split_brain").unwrap().operations, [[3]]);
    }
}
