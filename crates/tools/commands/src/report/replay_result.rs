//! The reports of a replay, which compare a recording with a new run.

use super::report_trait::Report;
use schism_checks::{CheckName, Verdict};
use schism_report::terminal_style::{Highlight, pluralize};
use schism_report::text::TextBuilder;
use schism_run::RunOutcome;
use schism_scenario::{RecordedVerdict, Recording};
use schism_search::runner::vanished_failure::OtherSchedules;
use serde::Serialize;

/// The number of changed inputs that the text lists. Another release of Python changes hundreds.
const MAX_SHOWN_INPUTS: usize = 10;

/// The result of comparing a replay with its recording.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplayStatus {
    /// The events, the verdict and the failed checks are the same.
    Identical,
    /// The verdict is the same, but the digest differs or is unknown, or more checks fail.
    Diverged,
    /// Different checks fail than in the recording.
    DifferentViolation,
    /// The run now passes.
    Passes,
    /// The run is now inconclusive.
    Inconclusive,
    /// The file is invalid or the harness failed.
    #[default]
    Unreadable,
}

impl ReplayStatus {
    /// Classifies a replay. Additional failed checks do not count as a different violation, because a newer version may
    /// run more checks.
    pub(crate) fn new(recorded: &RecordedVerdict, replayed: &RunOutcome) -> ReplayStatus {
        if *recorded == replayed.to_recorded_verdict() {
            return ReplayStatus::Identical;
        }

        let failed = replayed.failed_checks();
        let is_reproduced = !recorded.checks.is_empty() && recorded.checks.iter().all(|check| failed.contains(check));
        match replayed.verdict {
            Verdict::Violation if is_reproduced => ReplayStatus::Diverged,
            Verdict::Violation => ReplayStatus::DifferentViolation,
            verdict if recorded.verdict == verdict => ReplayStatus::Diverged,
            Verdict::Pass => ReplayStatus::Passes,
            Verdict::Inconclusive => ReplayStatus::Inconclusive,
        }
    }
}

/// Returns the names of a recording's failed checks or, if there are none, its verdict.
pub(crate) fn summarize_verdict(recorded: &RecordedVerdict) -> String {
    if recorded.checks.is_empty() {
        recorded.verdict.name().to_owned()
    } else {
        CheckName::join(&recorded.checks)
    }
}

/// The difference between a recording and a replay that is not identical.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, strum::Display)]
pub(crate) enum Divergence {
    #[default]
    #[strum(to_string = "the digest differs")]
    Events,
    #[strum(to_string = "more checks fail")]
    Checks,
    #[strum(to_string = "the digest is unknown")]
    UnknownDigest,
}

/// The result for one file in a batch of replays.
#[derive(Default, Serialize)]
pub(crate) struct ReplayEntry {
    pub file: String,
    pub result: ReplayStatus,
    pub reason: Option<String>,
    pub first_diverging_event: Option<String>,
    pub changed_inputs: Vec<String>,
    /// Whether the recording was made by this executable. Only its trace says so.
    pub same_build: Option<bool>,
    /// Whether a second replay is the same as the first, if that differs from the recording.
    pub is_deterministic: Option<bool>,
    /// The results of other schedules, if the recorded violation did not recur.
    pub other_schedules: Option<OtherSchedules>,
    pub updated: bool,
    /// The unexpected violation of one of several replays, or the reason why it is inconclusive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The way in which a replay with the recorded verdict differs.
    #[serde(skip)]
    pub divergence: Divergence,
}

impl ReplayEntry {
    /// Compares the outcome of a run with its recording.
    pub(crate) fn new(file: &str, recorded: &Recording, replayed: &RunOutcome) -> ReplayEntry {
        let result = ReplayStatus::new(&recorded.verdict, replayed);
        let divergence = match recorded.verdict.digest {
            None => Divergence::UnknownDigest,
            Some(digest) if digest == replayed.digest => Divergence::Checks,
            Some(_) => Divergence::Events,
        };
        ReplayEntry {
            file: file.into(),
            result,
            divergence,
            ..ReplayEntry::default()
        }
    }

    /// Returns what is known about the cause of a divergence, and the results of other schedules.
    fn notes(&self) -> Vec<String> {
        let mut notes: Vec<String> = self.changed_inputs.iter().take(MAX_SHOWN_INPUTS).cloned().collect();
        let hidden = self.changed_inputs.len().saturating_sub(MAX_SHOWN_INPUTS);
        if hidden > 0 {
            notes.push(format!("{hidden} more inputs differ; `--format json` lists all"));
        }

        if let Some(conclusion) = self.conclusion() {
            notes.push(conclusion.to_owned());
        }
        if let Some(event) = &self.first_diverging_event {
            notes.push(event.clone());
        }
        if let Some(schedules) = self.other_schedules {
            notes.push(schedules.to_string());
        }
        notes
    }

    /// Returns what can be said about a divergence in addition to the changed inputs.
    fn conclusion(&self) -> Option<&'static str> {
        if self.is_deterministic == Some(false) {
            return Some("the run is not deterministic: two replays differ");
        }
        if self.result == ReplayStatus::Diverged && self.divergence == Divergence::UnknownDigest {
            return Some("the recording has no digest; `replay --update` adds one");
        }

        let was_replayed_twice = self.is_deterministic.is_some();
        if !was_replayed_twice || !self.changed_inputs.is_empty() {
            None
        } else if self.same_build == Some(false) {
            Some("another build of schism made the recording")
        } else {
            Some("no recorded input differs, and two replays agree")
        }
    }
}

impl Report for ReplayEntry {
    const KIND: &str = "replay";

    fn write_text(&self, text: &mut TextBuilder) {
        let (highlight, label) = match self.result {
            ReplayStatus::Identical => (Highlight::Good, "identical"),
            ReplayStatus::Diverged => (Highlight::Warn, "diverged"),
            ReplayStatus::Unreadable => (Highlight::Bad, "unreadable"),
            ReplayStatus::Passes => (Highlight::Good, "changed"),
            _ => (Highlight::Bad, "changed"),
        };
        let highlight = if self.failure.is_some() {
            Highlight::Bad
        } else {
            highlight
        };
        let updated = if self.updated { " (updated)" } else { "" };
        let label = text.style.paint(highlight, &format!("{label:<10}"));
        text.line(format!("{label} {}{updated}", self.file));

        for note in self.failure.iter().chain(&self.reason).chain(&self.notes()) {
            text.row(11, "", note);
        }
    }
}

/// The result of a single replay, printed below the run's outcome.
#[derive(Serialize)]
pub(crate) struct ReplayVerdict {
    #[serde(flatten)]
    pub entry: ReplayEntry,
    /// A short description of the recorded result.
    #[serde(skip)]
    pub recorded: String,
    /// Whether the system, seed or simulator was overridden.
    #[serde(skip)]
    pub is_overridden: bool,
}

impl Report for ReplayVerdict {
    const KIND: &str = ReplayEntry::KIND;

    fn write_text(&self, text: &mut TextBuilder) {
        let ReplayVerdict { entry, recorded, .. } = self;
        text.line(match entry.result {
            ReplayStatus::Identical => "identical: all events and verdicts match the recording".into(),
            ReplayStatus::Diverged => {
                format!(
                    "diverged: the verdict is as recorded ({recorded}), but {}",
                    entry.divergence
                )
            }
            ReplayStatus::DifferentViolation => format!("different violation (recorded: {recorded})"),
            ReplayStatus::Passes => format!("now passes (recorded: {recorded})"),
            ReplayStatus::Inconclusive => format!("now inconclusive (recorded: {recorded})"),
            ReplayStatus::Unreadable => format!("cannot be run (recorded: {recorded})"),
        });

        for note in entry.notes() {
            text.line(note);
        }

        let is_difference_expected = self.is_overridden || entry.result == ReplayStatus::Passes;
        if entry.divergence == Divergence::Events && !is_difference_expected && entry.first_diverging_event.is_none() {
            text.line("the first differing event is unknown because the recording has no trace file");
        }
    }
}

/// The number of files with each result.
#[derive(Default, Serialize)]
pub(crate) struct ReplayTotals {
    files: u64,
    identical: u64,
    diverged: u64,
    changed: u64,
    unreadable: u64,
    updated: u64,
    failures: u64,
}

impl ReplayTotals {
    /// Counts one file.
    pub(crate) fn add(&mut self, entry: &ReplayEntry) {
        self.files += 1;
        if entry.updated {
            self.updated += 1;
        }
        if entry.failure.is_some() {
            self.failures += 1;
        }

        match entry.result {
            ReplayStatus::Identical => self.identical += 1,
            ReplayStatus::Diverged => self.diverged += 1,
            ReplayStatus::Unreadable => self.unreadable += 1,
            _ => self.changed += 1,
        }
    }
}

impl Report for ReplayTotals {
    const KIND: &str = "replays";

    fn write_text(&self, text: &mut TextBuilder) {
        let ReplayTotals {
            files,
            identical,
            diverged,
            changed,
            unreadable,
            updated,
            failures,
        } = *self;

        let updated = if updated > 0 {
            format!(", {updated} updated")
        } else {
            String::new()
        };
        let counts = format!("{identical} identical, {diverged} diverged, {changed} changed, {unreadable} unreadable");
        text.paragraph(None, format!("{}: {counts}{updated}", pluralize(files, "file")));
        if failures > 0 {
            text.paragraph(
                Highlight::Bad,
                format!("{} did not pass", pluralize(failures, "replay")),
            );
        }
    }
}
