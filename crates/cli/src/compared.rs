//! A recorded run beside the same run today.

use super::exit::Failure;
use super::recordings::build;
use schism::report::recording::RecordedTrace;
use schism::run::{Outcome, Run, Verdict};
use schism::scenario::{Explicit, Recorded, Scenario};
use schism_viewer::event;
use serde::Serialize;
use std::collections::BTreeSet;

/// How a replay went.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Went {
    /// Every event, verdict and counter is the same.
    Identical,
    /// The verdict is the same, the events are not.
    Diverged,
    /// Other checks fail than were recorded.
    DifferentViolation,
    /// No check fails now, and that was recorded otherwise.
    Passes,
    /// The run proves nothing now, and that was recorded otherwise.
    Inconclusive,
    /// It cannot be run: the file is wrong, or the harness fails.
    Unreadable,
}

/// The line of JSON.
#[derive(Serialize)]
pub struct Line {
    pub file: String,
    pub result: Went,
    pub why: Option<String>,
    pub first_diverging_event: Option<String>,
    pub same_build: Option<bool>,
    pub refreshed: bool,
}

/// The recorded run of a file.
pub fn recorded<'a>(scenario: &'a Scenario, file: &str) -> Result<&'a Explicit, Failure> {
    let help = "`schism run` records one that fails, and with --out any";
    scenario.explicit.as_ref().ok_or_else(|| Failure::input(format!("{file} carries no recorded run; {help}")))
}

/// A run beside what was recorded.
pub struct Compared {
    pub result: Went,
    pub first_diverging_event: Option<String>,
    pub same_build: Option<bool>,
}

impl Compared {
    /// Compares; the trace is the one beside the recording.
    pub fn of(recorded: &Recorded, now: &Run, trace: Option<RecordedTrace>) -> Compared {
        let result = compare(recorded, &now.outcome);
        let same_build = trace.as_ref().map(|recorded| recorded.build == build());
        let differs = |recorded: RecordedTrace| event::what_differs(&recorded.trace, &now.trace);
        let first_diverging_event = trace.filter(|_| result != Went::Identical).map(differs);
        Compared { result, first_diverging_event, same_build }
    }
}

/// What was recorded, in short.
pub fn said(recorded: &Recorded) -> String {
    if recorded.checks.is_empty() { recorded.verdict.clone() } else { recorded.checks.join(", ") }
}

impl Went {
    /// What that means; `was` is what was recorded.
    pub fn words(self, was: &str) -> String {
        match self {
            Went::Identical => "identical: every event, verdict and counter is as recorded".to_string(),
            Went::Diverged => format!("diverged: the verdict is as recorded ({was}), the events are not"),
            Went::DifferentViolation => format!("different violation: recorded was {was}"),
            Went::Passes => format!("passes now: recorded was {was}"),
            Went::Inconclusive => format!("inconclusive now: recorded was {was}"),
            Went::Unreadable => format!("cannot be run now: recorded was {was}"),
        }
    }

    /// Whether it still ends as recorded.
    pub fn is_as_recorded(self) -> bool {
        matches!(self, Went::Identical | Went::Diverged)
    }
}

/// How a run went, compared with what was recorded. That more checks fail than did is no other violation: a newer version checks
/// more.
fn compare(recorded: &Recorded, now: &Outcome) -> Went {
    let found: BTreeSet<String> = now.failed_checks().into_iter().collect();
    let is_there = !recorded.checks.is_empty() && recorded.checks.iter().all(|check| found.contains(check));
    match now.verdict {
        _ if recorded.digest == now.digest => Went::Identical,
        Verdict::Violation if is_there => Went::Diverged,
        Verdict::Violation => Went::DifferentViolation,
        verdict if recorded.verdict == verdict.name() => Went::Diverged,
        Verdict::Pass => Went::Passes,
        Verdict::Inconclusive => Went::Inconclusive,
    }
}
