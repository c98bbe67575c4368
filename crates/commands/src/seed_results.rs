//! Collects the results of a sweep's seeds, whether they have just run or come from a log.

use super::exit_status::CommandStatus;
use super::fault_args::FaultArgs;
use super::recording_files::format_run_command;
use crate::report::{Report, TextBuilder};
use crate::sweep_results::log::{LogHeader, ParsedLog, SeedEntry};
use crate::sweep_results::{SweepSummary, SymptomGroup};
use clap::ValueEnum;
use schism_core::host::program_output::wording;
use schism_core::run::{RunOutcome, Verdict};
use schism_core::sweep::{SeedClass, SeedReport};
use schism_viewer::shell_quote;
use serde::Serialize;
use std::collections::BTreeSet;

/// The verdict that a sweep expects of every seed.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExpectedVerdict {
    /// No violation in any seed.
    Pass,
    /// A violation in every seed.
    Violation,
}

/// A seed without the expected result.
#[derive(Serialize)]
pub(crate) struct SeedFailure {
    #[serde(flatten)]
    pub report: SeedReport,
    /// The number of nodes, if the seed has an outcome.
    pub nodes: Option<usize>,
    /// The command that reproduces the seed.
    pub replay: String,
    /// Whether this is the first seed with one of its symptoms. Later ones are not shown as text, because they usually
    /// have the same cause and would hide a rare symptom.
    #[serde(skip)]
    is_new: bool,
}

impl Report for SeedFailure {
    const KIND: &str = "failure";

    fn write_text(&self, text: &mut TextBuilder) {
        if self.is_new {
            text.paragraph(None, self.report.to_string());
            if !self.report.explanation.is_empty() {
                text.certificate("  ", &self.report.explanation);
            }
            text.line(format!("  {}", self.replay));
        }
    }
}

/// Returns the symptoms of a seed or, if no check failed, the wording of its reason.
pub(crate) fn group_names(report: &SeedReport) -> BTreeSet<String> {
    if report.symptoms.is_empty() {
        [wording(&report.reason)].into()
    } else {
        report.symptoms.clone()
    }
}

/// The results of a sweep's seeds.
pub(crate) struct SeedResults {
    header: LogHeader,
    pub summary: SweepSummary,
    /// The seeds with the expected result.
    pub expected: Vec<u64>,
    /// The other seeds, including those that are tolerated.
    pub failures: Vec<SeedFailure>,
    /// The number of failures that count towards `--max-failures`. Inconclusive seeds and known limitations do not.
    pub failure_count: u64,
    /// The symptoms that have been shown, and the wording of the reasons of seeds without one.
    shown: BTreeSet<String>,
}

impl SeedResults {
    /// Creates the results of the sweep that `header` describes, starting with the entries of `log`.
    pub(crate) fn new(header: &LogHeader, expect: ExpectedVerdict, log: &ParsedLog) -> SeedResults {
        let summary = SweepSummary::new(header, expect == ExpectedVerdict::Violation);
        let (expected, failures, failure_count, shown) = Default::default();
        let mut results = SeedResults {
            header: header.clone(),
            summary,
            expected,
            failures,
            failure_count,
            shown,
        };
        // The tally needs a seed before its replacement, which may be the smaller number.
        let (requested, replacements): (Vec<_>, Vec<_>) = log
            .entries
            .iter()
            .partition(|(seed, _)| log.headers.iter().any(|header| header.contains(**seed)));
        for (_, entry) in requested.into_iter().chain(replacements) {
            results.add(entry, || None);
        }
        for seed in &log.nondeterministic_seeds {
            let reason = "not deterministic: the logs contain two runs of this seed with different digests";
            results.add_determinism_check(*seed, Err(reason.into()));
        }
        results
    }

    /// Adds a seed, and returns its failure unless it has the expected result.
    ///
    /// If the run is the smallest so far with one of its symptoms, calls `record`, which may save its recording and
    /// return the command that replays it.
    pub(crate) fn add(&mut self, entry: &SeedEntry, record: impl FnOnce() -> Option<String>) -> Option<&SeedFailure> {
        let (report, outcome) = match entry {
            SeedEntry::Outcome(outcome) => (self.summary.add(outcome), Some(&**outcome)),
            SeedEntry::NoOutcome(aborted) => (self.summary.add_aborted(aborted), None),
        };
        let recorded = outcome.and_then(|outcome| self.add_symptoms(&report, outcome, record));
        if report.class == SeedClass::Expected {
            self.expected.push(report.seed);
            return None;
        }
        let replay = recorded.unwrap_or_else(|| self.reproduce_command(report.seed));
        Some(self.add_failure(report, outcome.map(|outcome| outcome.nodes), replay))
    }

    /// Counts the symptoms of a run. Returns the command that reproduces it, if it is the smallest with any of them.
    fn add_symptoms(
        &mut self,
        report: &SeedReport,
        outcome: &RunOutcome,
        record: impl FnOnce() -> Option<String>,
    ) -> Option<String> {
        let size = (outcome.acked + outcome.failed + outcome.unknown, report.seed);
        let is_smallest = |symptom| {
            self.summary
                .symptoms
                .get(symptom)
                .is_none_or(|group| size < group.smallest)
        };
        let replay = report.symptoms.iter().any(is_smallest).then(record);
        let replay = replay.map(|recorded| recorded.unwrap_or_else(|| self.reproduce_command(report.seed)));
        for symptom in &report.symptoms {
            let known = self
                .summary
                .tally
                .rule
                .find_known(symptom)
                .map(|known| known.because.clone());
            let new = SymptomGroup {
                seeds: 0,
                known,
                replay: String::new(),
                smallest: size,
            };
            let group = self.summary.symptoms.entry(symptom.clone()).or_insert(new);
            group.seeds += 1;
            if let Some(replay) = replay.as_ref().filter(|_| size <= group.smallest) {
                (group.smallest, group.replay) = (size, replay.clone());
            }
        }
        replay
    }

    /// Adds the comparison of two runs of a seed, and returns a failure if they differ.
    pub(crate) fn add_determinism_check(&mut self, seed: u64, result: Result<(), String>) -> Option<&SeedFailure> {
        self.summary.compared += 1;
        let report = SeedReport::new(seed, SeedClass::HarnessError, result.err()?);
        self.summary.differing.push(seed);
        Some(self.add_failure(report, None, self.reproduce_command(seed) + " --check-determinism"))
    }

    fn add_failure(&mut self, report: SeedReport, nodes: Option<usize>, replay: String) -> &SeedFailure {
        self.failure_count += u64::from(matches!(report.class, SeedClass::HarnessError | SeedClass::Unexpected));
        let shown = self.shown.len();
        self.shown.extend(group_names(&report));
        self.failures.push(SeedFailure {
            report,
            nodes,
            replay,
            is_new: self.shown.len() > shown,
        });
        self.failures.last().expect("a failure was just added")
    }

    /// Returns the command that runs one seed of the sweep.
    pub(crate) fn reproduce_command(&self, seed: u64) -> String {
        let LogHeader {
            argument,
            system,
            sim,
            random_sequences,
            enumerate,
            ..
        } = &self.header;
        let options = FaultArgs {
            random_sequences: *random_sequences,
            enumerate: enumerate.clone(),
        }
        .to_options();
        format_run_command(&(shell_quote(argument) + &options), system, seed, *sim)
    }

    /// Returns the failures that are not tolerated. Call this after the sweep, because tolerances are fractions of the
    /// total number of seeds.
    pub(crate) fn untolerated(&self) -> impl Iterator<Item = &SeedFailure> {
        self.failures
            .iter()
            .filter(|failure| !self.summary.tally.tolerates(failure.report.class))
    }

    /// Returns the exit status of the sweep. A harness error takes precedence, because it makes all other results
    /// unreliable. A seed without a verdict does not, but prevents a pass. A sweep that
    /// was stopped before its last seed does not pass.
    pub(crate) fn status(&self) -> CommandStatus {
        match self.summary.tally.verdict() {
            _ if self.summary.harness_errors() > 0 => CommandStatus::Harness,
            Verdict::Inconclusive if self.summary.tally.no_verdict > 0 => CommandStatus::Harness,
            Verdict::Pass if self.summary.not_run > 0 => CommandStatus::Inconclusive,
            verdict => verdict.into(),
        }
    }
}
