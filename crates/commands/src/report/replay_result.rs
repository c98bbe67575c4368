//! The reports of a replay, which compare a recording with a new run.

use super::report_trait::{Report, TextBuilder};
use crate::recording_files::build_id;
use schism_core::report::recording_file::RecordedTrace;
use schism_core::run::{CompletedRun, RunOutcome, Verdict};
use schism_core::scenario::program_hashes::describe_changed_programs;
use schism_core::scenario::{ExplicitRun, RecordedVerdict};
use schism_viewer::event_format;
use schism_viewer::terminal_style::{Highlight, pluralize};
use serde::Serialize;

/// The result of comparing a replay with its recording.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplayStatus {
    /// Every event, verdict and counter is the same.
    Identical,
    /// The verdict is the same, but the digest differs.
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
    fn new(recorded: &RecordedVerdict, replayed: &RunOutcome) -> ReplayStatus {
        let failed = replayed.failed_checks();
        let is_reproduced = !recorded.checks.is_empty() && recorded.checks.iter().all(|check| failed.contains(check));
        match replayed.verdict {
            _ if recorded.digest == replayed.digest => ReplayStatus::Identical,
            Verdict::Violation if is_reproduced => ReplayStatus::Diverged,
            Verdict::Violation => ReplayStatus::DifferentViolation,
            verdict if recorded.verdict == verdict.name() => ReplayStatus::Diverged,
            Verdict::Pass => ReplayStatus::Passes,
            Verdict::Inconclusive => ReplayStatus::Inconclusive,
        }
    }

    /// Returns `true` if the run still has its recorded verdict.
    pub(crate) fn is_as_recorded(self) -> bool {
        matches!(self, ReplayStatus::Identical | ReplayStatus::Diverged)
    }
}

/// Returns the names of a recording's failed checks or, if there are none, its verdict.
pub(crate) fn summarize_verdict(recorded: &RecordedVerdict) -> String {
    if recorded.checks.is_empty() { recorded.verdict.clone() } else { recorded.checks.join(", ") }
}

/// The result for one file in a batch of replays.
#[derive(Default, Serialize)]
pub(crate) struct ReplayEntry {
    pub file: String,
    pub result: ReplayStatus,
    pub reason: Option<String>,
    pub first_diverging_event: Option<String>,
    pub changed_programs: Vec<String>,
    /// Whether the recording was made by this executable, and with the same programs.
    pub same_build: Option<bool>,
    pub updated: bool,
}

impl ReplayEntry {
    /// Compares a run with its recording. `trace` is the recorded trace, if available.
    pub(crate) fn new(
        file: &str,
        recorded: &ExplicitRun,
        replayed: &CompletedRun,
        trace: Option<RecordedTrace>,
    ) -> ReplayEntry {
        let result = ReplayStatus::new(&recorded.verdict, &replayed.outcome);
        let changed_programs = match result {
            ReplayStatus::Identical => Vec::new(),
            _ => describe_changed_programs(&recorded.programs, &replayed.programs),
        };
        let same_build = trace.as_ref().map(|recorded| recorded.build == build_id() && changed_programs.is_empty());
        let differs =
            |recorded: RecordedTrace| event_format::describe_digest_mismatch(&recorded.trace, &replayed.trace);
        let first_diverging_event = trace.filter(|_| result != ReplayStatus::Identical).map(differs);
        ReplayEntry {
            file: file.into(),
            result,
            first_diverging_event,
            changed_programs,
            same_build,
            ..ReplayEntry::default()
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
            _ => (Highlight::Bad, "changed"),
        };
        let updated = if self.updated { " (updated)" } else { "" };
        text.line(format!("{} {}{updated}", text.style.paint(highlight, &format!("{label:<10}")), self.file));
        for note in self.reason.iter().chain(&self.changed_programs).chain(&self.first_diverging_event) {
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
            ReplayStatus::Identical => "identical: all events, verdicts and counters match the recording".into(),
            ReplayStatus::Diverged => {
                format!("diverged: the verdict is as recorded ({recorded}), but the digest differs")
            }
            ReplayStatus::DifferentViolation => format!("different violation (recorded: {recorded})"),
            ReplayStatus::Passes => format!("now passes (recorded: {recorded})"),
            ReplayStatus::Inconclusive => format!("now inconclusive (recorded: {recorded})"),
            ReplayStatus::Unreadable => format!("cannot be run (recorded: {recorded})"),
        });
        if entry.result == ReplayStatus::Identical || self.is_overridden {
            return;
        }
        entry.changed_programs.iter().for_each(|change| text.line(change));
        let unknown = "the first differing event is unknown because the recording has no trace file";
        text.line(entry.first_diverging_event.as_deref().unwrap_or(unknown));
        if entry.same_build == Some(true) {
            text.line("the run is not deterministic: the replay differs from a recording made by the same build");
        }
    }
}

/// The number of files with each result.
#[derive(Default, Serialize)]
pub(crate) struct ReplayTotals {
    files: u64,
    identical: u64,
    diverged: u64,
    pub changed: u64,
    pub unreadable: u64,
    updated: u64,
}

impl ReplayTotals {
    /// Counts one file.
    pub(crate) fn add(&mut self, entry: &ReplayEntry) {
        self.files += 1;
        self.updated += u64::from(entry.updated);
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
        let ReplayTotals { files, identical, diverged, changed, unreadable, updated } = *self;
        let updated = if updated > 0 { format!(", {updated} updated") } else { String::new() };
        let counts = format!("{identical} identical, {diverged} diverged, {changed} changed, {unreadable} unreadable");
        text.paragraph(None, format!("{}: {counts}{updated}", pluralize(files, "file")));
    }
}
