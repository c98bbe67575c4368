//! Collects the results of a sweep's seeds, whether they have just run or come from a log.

use super::fault_args::FaultArgs;
use super::recording_files::format_run_command;
use super::seed_runner::RunComparison;
use crate::report::Report;
use crate::sweep_results::log::{LogHeader, ParsedLog, SeedEntry};
use crate::sweep_results::{ExpectedVerdict, RunSize, SweepSummary, SymptomGroup};
use schism_report::shell_quote;
use schism_report::text::TextBuilder;
use schism_run::{RunError, RunOutcome};
use schism_search::tally::{Assessment, SeedClass, SeedReport};
use schism_sim::host::program_output::wording;
use serde::Serialize;
use std::collections::BTreeSet;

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
        let summary = SweepSummary::new(header, expect);
        let mut results = SeedResults {
            header: header.clone(),
            summary,
            expected: Vec::new(),
            failures: Vec::new(),
            failure_count: 0,
            shown: BTreeSet::new(),
        };

        // The tally needs a seed before its replacement, which may be the smaller number.
        let is_requested = |seed: u64| log.headers.iter().any(|logged| logged.contains(seed));
        let (requested, replacements): (Vec<_>, Vec<_>) =
            log.entries.iter().partition(|(seed, _)| is_requested(**seed));
        for (_, entry) in requested.into_iter().chain(replacements) {
            results.add_logged(entry);
        }

        for seed in &log.nondeterministic_seeds {
            let reason = "not deterministic: the logs contain two runs of this seed with different digests";
            results.add_determinism_check(*seed, RunComparison::Different { reason: reason.into() });
        }
        results
    }

    /// Adds a seed of a log, which no search has counted.
    pub(crate) fn add_logged(&mut self, entry: &SeedEntry) {
        let tally = &mut self.summary.tally;
        let report = match entry {
            SeedEntry::Outcome(outcome) => tally.add_run(outcome.seed, Assessment::Checked(outcome)),
            SeedEntry::NoOutcome(aborted) => {
                tally.add_error(aborted.seed, &RunError::new(aborted.cause, &aborted.reason))
            }
        };

        // A log holds no recording that could be saved.
        let no_recording = || None;
        self.add(report, entry, no_recording);
    }

    /// Adds a seed for which the tally has returned `report`, and returns its failure unless it has the expected result.
    ///
    /// If the run is the smallest so far with one of its symptoms, calls `record`, which may save its recording and
    /// return the command that replays it.
    pub(crate) fn add(
        &mut self,
        report: SeedReport,
        entry: &SeedEntry,
        record: impl FnOnce() -> Option<String>,
    ) -> Option<&SeedFailure> {
        let replay = match entry {
            SeedEntry::Outcome(outcome) => {
                self.summary.add(outcome);
                self.add_symptoms(&report, outcome, record)
            }
            SeedEntry::NoOutcome(aborted) => {
                self.summary.add_aborted(aborted);
                None
            }
        };
        if report.class == SeedClass::Expected {
            self.expected.push(report.seed);
            return None;
        }

        let nodes = entry.outcome().map(|outcome| outcome.nodes);
        let replay = replay.unwrap_or_else(|| self.reproduce_command(report.seed));
        Some(self.add_failure(report, nodes, replay))
    }

    /// Counts the symptoms of a run. Returns the command that reproduces it, if it is the smallest with any of them.
    /// Only in that case is `record` called, which may save the run and return a command that replays the saved file.
    fn add_symptoms(
        &mut self,
        report: &SeedReport,
        outcome: &RunOutcome,
        record: impl FnOnce() -> Option<String>,
    ) -> Option<String> {
        let size = RunSize {
            operations: outcome.acked + outcome.failed + outcome.unknown,
            seed: report.seed,
        };
        let is_smallest = |symptom| {
            self.summary
                .symptoms
                .get(symptom)
                .is_none_or(|group| size < group.smallest)
        };
        let mut replay = None;
        if report.symptoms.iter().any(is_smallest) {
            let recorded = record();
            replay = Some(recorded.unwrap_or_else(|| self.reproduce_command(report.seed)));
        }

        for symptom in &report.symptoms {
            self.count_symptom(symptom, size, replay.as_deref());
        }
        replay
    }

    /// Counts a run with `symptom`. If it is the smallest of them, its `replay` command becomes that of the symptom.
    fn count_symptom(&mut self, symptom: &str, size: RunSize, replay: Option<&str>) {
        let known = self.summary.tally.rule.find_known(symptom);
        let empty_group = SymptomGroup {
            seeds: 0,
            known: known.map(|known| known.because.clone()),
            replay: String::new(),
            smallest: size,
        };
        let group = self.summary.symptoms.entry(symptom.to_owned()).or_insert(empty_group);

        group.seeds += 1;
        if let Some(replay) = replay
            && size <= group.smallest
        {
            group.smallest = size;
            group.replay = replay.to_owned();
        }
    }

    /// Adds the comparison of two runs of a seed, and returns a failure if they differ.
    pub(crate) fn add_determinism_check(&mut self, seed: u64, comparison: RunComparison) -> Option<&SeedFailure> {
        self.summary.compared += 1;
        let RunComparison::Different { reason } = comparison else {
            return None;
        };

        self.summary.differing.push(seed);
        let report = SeedReport::new(seed, SeedClass::HarnessError, reason);
        let replay = self.reproduce_command(seed) + " --check-determinism";
        Some(self.add_failure(report, None, replay))
    }

    fn add_failure(&mut self, report: SeedReport, nodes: Option<usize>, replay: String) -> &SeedFailure {
        if matches!(report.class, SeedClass::HarnessError | SeedClass::Unexpected) {
            self.failure_count += 1;
        }

        let names = group_names(&report);
        let is_new = !names.is_subset(&self.shown);
        self.shown.extend(names);

        self.failures.push(SeedFailure {
            report,
            nodes,
            replay,
            is_new,
        });
        self.failures.last().expect("a failure was just added")
    }

    /// Returns the command that runs one seed of the sweep.
    pub(crate) fn reproduce_command(&self, seed: u64) -> String {
        let header = &self.header;
        let faults = FaultArgs {
            random_sequences: header.random_sequences,
            enumerate: header.enumerate.clone(),
        };
        let arguments = shell_quote(&header.argument) + &faults.to_options();
        format_run_command(&arguments, &header.system, seed, header.sim)
    }

    /// Returns the failures that are not tolerated. Call this after the sweep, because tolerances are fractions of the
    /// total number of seeds.
    pub(crate) fn untolerated(&self) -> impl Iterator<Item = &SeedFailure> {
        self.failures
            .iter()
            .filter(|failure| !self.summary.tally.tolerates(failure.report.class))
    }
}
