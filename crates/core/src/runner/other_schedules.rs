//! Tests whether a recorded failure that no longer occurs has been fixed, or is only missed by this schedule.

use crate::run::Verdict;
use crate::scenario::Scenario;
use serde::Serialize;
use std::fmt;

/// The number of other schedules that are tried. A failure that occurs under one schedule in eight recurs with a
/// probability of 93 %.
const SCHEDULES: u64 = 20;

/// The results of the faults and operations of a recording under other seeds, which vary the order of threads, the
/// timeouts and the network's jitter.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct OtherSchedules {
    /// The number of schedules that passed.
    pub passed: u64,
    /// The number of inconclusive schedules, in which a fault usually missed the leader.
    pub inconclusive: u64,
    /// The seed that found a violation, and so ended the search.
    pub failing_seed: Option<u64>,
}

impl OtherSchedules {
    /// Calls `run` with a copy of `recording` and its seed, for one new seed after another, until one fails.
    /// Returns the results, and the failing run if there is one.
    ///
    /// # Errors
    /// Returns the first error of `run`.
    pub fn search<T, E>(
        recording: &Scenario,
        mut run: impl FnMut(&Scenario, u64) -> Result<T, E>,
        verdict: impl Fn(&T) -> Verdict,
    ) -> Result<(OtherSchedules, Option<T>), E> {
        let (mut results, mut candidate) = (OtherSchedules::default(), recording.clone());
        for _ in 0..SCHEDULES {
            let Some(explicit) = &mut candidate.explicit else { break };
            explicit.seed = explicit.seed.wrapping_add(1);
            let seed = explicit.seed;
            let other = run(&candidate, seed)?;
            match verdict(&other) {
                Verdict::Pass => results.passed += 1,
                Verdict::Inconclusive => results.inconclusive += 1,
                Verdict::Violation => return Ok((OtherSchedules { failing_seed: Some(seed), ..results }, Some(other))),
            }
        }
        Ok((results, None))
    }
}

impl fmt::Display for OtherSchedules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OtherSchedules { passed, inconclusive, failing_seed } = *self;
        match (failing_seed, inconclusive) {
            (Some(seed), _) => {
                write!(f, "the recorded faults still cause a violation under the schedule of seed {seed}")
            }
            (None, 0) => write!(f, "{passed} of {SCHEDULES} other schedules passed"),
            (None, _) => write!(f, "{passed} of {SCHEDULES} other schedules passed, and the rest were inconclusive"),
        }
    }
}
