//! Facts about the leaders of a run, which several reports state in the same way.

use schism_checks::CheckName;
use schism_run::CompletedRun;

/// The shortest duration that does not round to `0.0 s`.
pub(super) const MIN_DURATION_S: f64 = 0.05;

/// Returns whether two leaders both acknowledged writes.
pub(super) fn has_two_writers(run: &CompletedRun) -> bool {
    // One write on each leader is a split-brain, but has no duration.
    run.outcome.two_writers_s > 0.0 || run.outcome.violates(CheckName::SplitBrain)
}

/// Describes something that occurred for `duration_s` seconds.
pub(super) fn describe_occurrence(duration_s: f64) -> String {
    if duration_s < MIN_DURATION_S {
        "briefly".into()
    } else {
        format!("for {duration_s:.1} s")
    }
}
