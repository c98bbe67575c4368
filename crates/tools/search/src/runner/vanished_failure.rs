//! Tests whether a recorded failure that no longer occurs has been fixed, or is only missed by this schedule.

use super::{Capture, Runner};
use schism_checks::Verdict;
use schism_run::progress::Activity;
use schism_run::{ErrorClass, InconclusiveReason, RunError, UnmetRequirement};
use schism_scenario::{Recording, RunSpec};
use serde::Serialize;
use std::fmt;

/// The number of other schedules that are tried. A failure that occurs under one schedule in eight recurs with a
/// probability of 93 %.
const SCHEDULES: u64 = 20;

const NOT_A_FIX: &str = "the recorded violation did not recur, but no recorded file of the system has changed; to test \
    a fix elsewhere, such as in a library, run other seeds instead of the recording";

const NO_SCHEDULE_PASSED: &str = "the recorded violation did not recur, but every other schedule was inconclusive; to \
    test a fix, run other seeds instead of the recording";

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

/// The findings about a recorded violation that has not recurred.
#[derive(Debug, Clone)]
pub struct Investigation {
    /// The results of other schedules.
    pub schedules: OtherSchedules,
    /// The reason why the replay does not show a fix although no other schedule fails, if there is one.
    pub doubt: Option<InconclusiveReason>,
}

/// Tries other schedules if `recording` has a violation and its replay, with the verdict `replayed`, has none. Returns
/// `None` otherwise.
///
/// # Errors
/// Returns the first error of `runner`, except that a run that panics or hangs counts as a failure, and one that
/// reaches a limit of the simulator as inconclusive.
pub fn investigate(
    runner: &dyn Runner,
    recording: &Recording,
    replayed: Verdict,
    has_system_changed: bool,
) -> Result<Option<Investigation>, RunError> {
    if !recording.verdict.is_violation() || replayed == Verdict::Violation {
        return Ok(None);
    }

    let activity = Activity::begin("the search for another failing schedule".into());
    let mut schedules = OtherSchedules::default();
    for offset in 1..=SCHEDULES {
        activity.set_step(format!("running schedule {offset} of {SCHEDULES}"));
        let seed = recording.spec.seed.wrapping_add(offset);
        match run_to_verdict(runner, &recording.spec.with_seed(seed))? {
            Verdict::Pass => schedules.passed += 1,
            Verdict::Inconclusive => schedules.inconclusive += 1,
            Verdict::Violation => {
                schedules.failing_seed = Some(seed);
                return Ok(Some(Investigation { schedules, doubt: None }));
            }
        }
    }

    // No schedule fails, but that shows a fix only if the system has changed, and some schedule has tested it.
    let problem = if !has_system_changed {
        Some(NOT_A_FIX)
    } else if schedules.passed == 0 {
        Some(NO_SCHEDULE_PASSED)
    } else {
        None
    };
    let doubt = problem.map(|problem| InconclusiveReason::new(UnmetRequirement::Reproduction, problem.into()));
    Ok(Some(Investigation { schedules, doubt }))
}

fn run_to_verdict(runner: &dyn Runner, spec: &RunSpec) -> Result<Verdict, RunError> {
    match runner.run(spec, Capture::default()) {
        Ok(run) => Ok(run.outcome.verdict),
        Err(error) if error.class == ErrorClass::SimulatorLimit => Ok(Verdict::Inconclusive),
        Err(error) => error.into_failure().map(|_panic_or_hang| Verdict::Violation),
    }
}

impl fmt::Display for OtherSchedules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OtherSchedules {
            passed,
            inconclusive,
            failing_seed,
        } = *self;

        match (failing_seed, inconclusive) {
            (Some(seed), _) => {
                write!(
                    f,
                    "the recorded faults still cause a violation under the schedule of seed {seed}"
                )
            }
            (None, 0) => write!(f, "{passed} of {SCHEDULES} other schedules passed"),
            (None, _) => write!(
                f,
                "{passed} of {SCHEDULES} other schedules passed, and the rest were inconclusive"
            ),
        }
    }
}
