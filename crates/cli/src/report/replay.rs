//! A recorded run compared with the same run today.

use super::model::{Report, Text};
use crate::recordings::build;
use schism::report::recording::RecordedTrace;
use schism::run::{Outcome, Run, Verdict};
use schism::scenario::Recorded;
use schism_viewer::event;
use schism_viewer::style::{Tone, count};
use serde::Serialize;

/// How a replay differs from its recording.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplayResult {
    /// Every event, verdict and counter is the same.
    Identical,
    /// The verdict is the same, the events are not.
    Diverged,
    /// Other checks fail than were recorded.
    DifferentViolation,
    /// No check fails now, unlike in the recording.
    Passes,
    /// The run proves nothing now, unlike the recording.
    Inconclusive,
    /// It cannot be run: the file is wrong, or the harness fails.
    #[default]
    Unreadable,
}

impl ReplayResult {
    /// Additional failed checks do not make a different violation: a newer version checks more.
    fn new(recorded: &Recorded, now: &Outcome) -> ReplayResult {
        let failed = now.failed_checks();
        let is_there = !recorded.checks.is_empty() && recorded.checks.iter().all(|check| failed.contains(check));
        match now.verdict {
            _ if recorded.digest == now.digest => ReplayResult::Identical,
            Verdict::Violation if is_there => ReplayResult::Diverged,
            Verdict::Violation => ReplayResult::DifferentViolation,
            verdict if recorded.verdict == verdict.name() => ReplayResult::Diverged,
            Verdict::Pass => ReplayResult::Passes,
            Verdict::Inconclusive => ReplayResult::Inconclusive,
        }
    }

    /// Whether the run still ends as recorded.
    pub(crate) fn is_as_recorded(self) -> bool {
        matches!(self, ReplayResult::Identical | ReplayResult::Diverged)
    }
}

/// The failed checks of a recording, or else its verdict.
pub(crate) fn headline(recorded: &Recorded) -> String {
    if recorded.checks.is_empty() { recorded.verdict.clone() } else { recorded.checks.join(", ") }
}

/// The replay of one file, as an entry in a list.
#[derive(Default, Serialize)]
pub(crate) struct ReplayEntry {
    pub file: String,
    pub result: ReplayResult,
    pub why: Option<String>,
    pub first_diverging_event: Option<String>,
    pub same_build: Option<bool>,
    pub refreshed: bool,
}

impl ReplayEntry {
    /// Compares a run with its recording; `trace` is the one beside the file.
    pub(crate) fn new(file: &str, recorded: &Recorded, now: &Run, trace: Option<RecordedTrace>) -> ReplayEntry {
        let result = ReplayResult::new(recorded, &now.outcome);
        let same_build = trace.as_ref().map(|recorded| recorded.build == build());
        let differs = |recorded: RecordedTrace| event::what_differs(&recorded.trace, &now.trace);
        let first_diverging_event = trace.filter(|_| result != ReplayResult::Identical).map(differs);
        ReplayEntry { file: file.into(), result, first_diverging_event, same_build, ..ReplayEntry::default() }
    }
}

impl Report for ReplayEntry {
    const KIND: &str = "replay";

    fn describe(&self, text: &mut Text) {
        let (tone, word) = match self.result {
            ReplayResult::Identical => (Tone::Good, "identical"),
            ReplayResult::Diverged => (Tone::Warn, "diverged"),
            ReplayResult::Unreadable => (Tone::Bad, "unreadable"),
            _ => (Tone::Bad, "changed"),
        };
        let refreshed = if self.refreshed { " (refreshed)" } else { "" };
        text.line(format!("{} {}{refreshed}", text.style.paint(tone, &format!("{word:<10}")), self.file));
        for remark in self.why.iter().chain(&self.first_diverging_event) {
            text.row(11, "", remark);
        }
    }
}

/// The replay of one file, below the outcome of its run.
#[derive(Serialize)]
pub(crate) struct ReplayVerdict {
    #[serde(flatten)]
    pub entry: ReplayEntry,
    /// What was recorded, in a few words.
    #[serde(skip)]
    pub recorded: String,
    /// Whether the system, the seed or the simulator is not the recorded one.
    #[serde(skip)]
    pub is_other_run: bool,
    /// Whether a run of the system is a function of its seed.
    #[serde(skip)]
    pub is_deterministic: bool,
}

impl Report for ReplayVerdict {
    const KIND: &str = ReplayEntry::KIND;

    fn describe(&self, text: &mut Text) {
        let ReplayVerdict { entry, recorded, .. } = self;
        text.line(match entry.result {
            ReplayResult::Identical => "identical: every event, verdict and counter is as recorded".into(),
            ReplayResult::Diverged => format!("diverged: the verdict is as recorded ({recorded}), the events are not"),
            ReplayResult::DifferentViolation => format!("different violation: recorded was {recorded}"),
            ReplayResult::Passes => format!("passes now: recorded was {recorded}"),
            ReplayResult::Inconclusive => format!("inconclusive now: recorded was {recorded}"),
            ReplayResult::Unreadable => format!("cannot be run now: recorded was {recorded}"),
        });
        if entry.result == ReplayResult::Identical || self.is_other_run {
            return;
        }
        let unknown = "no trace is beside the file, so the first event that differs is not known";
        text.line(entry.first_diverging_event.as_deref().unwrap_or(unknown));
        if !self.is_deterministic {
            text.line("in real time no two runs are the same");
        } else if entry.same_build == Some(true) {
            text.line("this very build made the recording: that is nondeterminism");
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
    refreshed: u64,
}

impl ReplayTotals {
    /// Counts one file.
    pub(crate) fn add(&mut self, entry: &ReplayEntry) {
        self.files += 1;
        self.refreshed += u64::from(entry.refreshed);
        match entry.result {
            ReplayResult::Identical => self.identical += 1,
            ReplayResult::Diverged => self.diverged += 1,
            ReplayResult::Unreadable => self.unreadable += 1,
            _ => self.changed += 1,
        }
    }
}

impl Report for ReplayTotals {
    const KIND: &str = "replays";

    fn describe(&self, text: &mut Text) {
        let ReplayTotals { files, identical, diverged, changed, unreadable, refreshed } = *self;
        let refreshed = if refreshed > 0 { format!(", {refreshed} refreshed") } else { String::new() };
        let counts = format!("{identical} identical, {diverged} diverged, {changed} changed, {unreadable} unreadable");
        text.paragraph(None, format!("{}: {counts}{refreshed}", count(files, "file")));
    }
}
