//! Collects the results of a sweep's seeds, whether they have just run or come from a log.

use super::exit_status::CommandStatus;
use super::fault_args::FaultArgs;
use super::recording_files::format_run_command;
use crate::report::{Report, TextBuilder};
use crate::sweep_results::SweepSummary;
use crate::sweep_results::log::{LogHeader, ParsedLog, SeedEntry};
use clap::ValueEnum;
use schism_core::run::Verdict;
use schism_core::sweep::{SeedClass, SeedReport, Symptom};
use schism_viewer::shell_quote;
use serde::Serialize;
use std::collections::BTreeMap;

/// The number of seeds with one symptom that are shown as text and recorded. Later ones usually have the same cause,
/// and would hide a rare symptom.
const MAX_SHOWN_PER_SYMPTOM: u64 = 3;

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
    /// The number of seeds with this symptom so far.
    #[serde(skip)]
    occurrence: u64,
}

impl SeedFailure {
    /// Returns `true` if this is one of the first seeds with its symptom.
    pub(crate) fn is_shown(&self) -> bool {
        self.occurrence <= MAX_SHOWN_PER_SYMPTOM
    }
}

impl Report for SeedFailure {
    const KIND: &str = "failure";

    fn write_text(&self, text: &mut TextBuilder) {
        if self.is_shown() {
            text.paragraph(None, self.report.to_string());
            if !self.report.explanation.is_empty() {
                text.certificate("  ", &self.report.explanation);
            }
            text.line(format!("  {}", self.replay));
        } else if self.occurrence == MAX_SHOWN_PER_SYMPTOM + 1 {
            text.paragraph(None, format!("{}; more seeds like this are counted, but not shown", self.report));
        }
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
    occurrences: BTreeMap<Symptom, u64>,
}

impl SeedResults {
    /// Creates the results of the sweep that `header` describes, starting with the entries of `log`.
    pub(crate) fn new(header: &LogHeader, expect: ExpectedVerdict, log: &ParsedLog) -> SeedResults {
        let summary = SweepSummary::new(header, expect == ExpectedVerdict::Violation);
        let (expected, failures, failure_count, occurrences) = Default::default();
        let mut results =
            SeedResults { header: header.clone(), summary, expected, failures, failure_count, occurrences };
        // The tally needs a seed before its replacement, which may be the smaller number.
        let (requested, replacements): (Vec<_>, Vec<_>) =
            log.entries.iter().partition(|(seed, _)| log.headers.iter().any(|header| header.contains(**seed)));
        for (_, entry) in requested.into_iter().chain(replacements) {
            results.add(entry);
        }
        for seed in &log.nondeterministic_seeds {
            let reason = "not deterministic: the logs contain two runs of this seed with different digests";
            results.add_determinism_check(*seed, Err(reason.into()));
        }
        results
    }

    /// Adds a seed, and returns its failure unless it has the expected result.
    pub(crate) fn add(&mut self, entry: &SeedEntry) -> Option<&mut SeedFailure> {
        let (report, nodes) = match entry {
            SeedEntry::Outcome(outcome) => (self.summary.add(outcome), Some(outcome.nodes)),
            SeedEntry::NoOutcome(aborted) => (self.summary.add_aborted(aborted), None),
        };
        if report.class == SeedClass::Expected {
            self.expected.push(report.seed);
            return None;
        }
        Some(self.add_failure(report, nodes))
    }

    /// Adds the comparison of two runs of a seed, and returns a failure if they differ.
    pub(crate) fn add_determinism_check(&mut self, seed: u64, result: Result<(), String>) -> Option<&SeedFailure> {
        self.summary.compared += 1;
        let report = SeedReport::new(seed, SeedClass::HarnessError, result.err()?);
        self.summary.differing.push(seed);
        let failure = self.add_failure(report, None);
        failure.replay += " --check-determinism";
        Some(failure)
    }

    fn add_failure(&mut self, report: SeedReport, nodes: Option<usize>) -> &mut SeedFailure {
        self.failure_count += u64::from(matches!(report.class, SeedClass::HarnessError | SeedClass::Unexpected));
        let occurrence = *self.occurrences.entry(report.symptom()).and_modify(|count| *count += 1).or_insert(1);
        let replay = self.reproduce_command(report.seed);
        self.failures.push(SeedFailure { report, nodes, replay, occurrence });
        self.failures.last_mut().expect("a failure was just added")
    }

    /// Returns the command that runs one seed of the sweep.
    pub(crate) fn reproduce_command(&self, seed: u64) -> String {
        let LogHeader { argument, system, sim, random_sequences, enumerate, .. } = &self.header;
        let options = FaultArgs { random_sequences: *random_sequences, enumerate: enumerate.clone() }.to_options();
        format_run_command(&(shell_quote(argument) + &options), system, seed, *sim)
    }

    /// Returns the failures that are not tolerated. Call this after the sweep, because tolerances are fractions of the
    /// total number of seeds.
    pub(crate) fn untolerated(&self) -> impl Iterator<Item = &SeedFailure> {
        self.failures.iter().filter(|failure| !self.summary.tally.tolerates(failure.report.class))
    }

    /// Returns the exit status of the sweep. A harness error takes precedence, because it makes all other results
    /// unreliable. A sweep that was stopped before its last seed does not pass.
    pub(crate) fn status(&self) -> CommandStatus {
        match self.summary.tally.verdict() {
            _ if self.summary.harness_errors() > 0 => CommandStatus::Harness,
            Verdict::Pass if self.summary.not_run > 0 => CommandStatus::Inconclusive,
            verdict => verdict.into(),
        }
    }
}
