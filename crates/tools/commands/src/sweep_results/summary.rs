//! Aggregate statistics of a sweep.

use super::log::{AbortedSeed, LogHeader};
use crate::CommandStatus;
use schism_checks::{CheckName, Verdict};
use schism_faults::enumeration::ScheduleBound;
use schism_faults::kinds::FaultKindId;
use schism_report::coverage_counts::CoverageCounts;
use schism_run::{ErrorClass, PropertyStatus, RunCounters, RunOutcome};
use schism_search::tally::{SearchKind, SeedTally, TallyRule};
use schism_sim::sim::SimulatorKind;
use schism_trace::time::DurationExt;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The build profile: `release` if the cargo profile inherits from `release`, and `debug` otherwise.
const PROFILE: &str = env!("SCHISM_PROFILE");

/// Totals over the seeds of a sweep. Field names are those of the JSON summary.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct SweepSummary {
    /// The scenario's name.
    pub scenario: String,
    /// The system's name.
    pub system: String,
    /// The simulator.
    pub sim: Option<SimulatorKind>,
    /// The counts from which the verdict follows.
    #[serde(flatten)]
    pub tally: SeedTally,
    /// The progress through the schedules of a bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enumeration: Option<EnumerationProgress>,
    /// The number of seeds in which a check failed.
    pub violations: u64,
    /// The number of seeds that violate a safety property.
    pub safety_violations: u64,
    /// The number of seeds in which the system was unavailable despite a connected majority.
    pub unavailable: u64,
    /// The number of seeds in which the system did not recover in time after the faults ended.
    pub liveness_failures: u64,
    /// The number of seeds in which each check failed.
    pub checks: BTreeMap<CheckName, u64>,
    /// The failed seeds by symptom. A seed may have several symptoms.
    pub symptoms: BTreeMap<String, SymptomGroup>,
    /// For each property, the number of seeds with each status.
    pub properties: BTreeMap<CheckName, BTreeMap<&'static str, u64>>,
    /// For each property, the seeds that should have checked it but did not.
    #[serde(skip)]
    pub unchecked: BTreeMap<CheckName, UncheckedSeeds>,
    /// The number of seeds in which the harness panicked or returned an error.
    pub panics: u64,
    /// The number of seeds that stopped advancing.
    pub hangs: u64,
    /// The number of seeds that crashed their worker process, for example through an abort, a stack overflow or memory
    /// exhaustion.
    pub worker_crashes: u64,
    /// The number of seeds that were run twice to check determinism: once in a fresh process, and once in a process
    /// that had already run other seeds.
    pub compared: u64,
    /// The seeds whose two runs differ, which shows that state persists between runs.
    pub differing: Vec<u64>,
    /// The number of seeds that ran before the sweep was resumed.
    pub resumed: u64,
    /// The reason why the sweep stopped before its last seed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// The command that resumes a stopped sweep.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
    /// The number of acknowledged operations.
    pub acked: u64,
    /// The number of operations that definitely failed.
    pub failed: u64,
    /// The number of operations whose outcome is unknown.
    pub unknown: u64,
    /// The number of acknowledged writes that are provably lost.
    pub lost_acked_writes: u64,
    /// The number of operations in split-brain certificates.
    pub conflicting_acks: u64,
    /// Counts of message, link and process events.
    #[serde(flatten)]
    pub counters: RunCounters,
    /// The number of seeds that reached each coverage point.
    pub coverage: CoverageCounts,
    /// The number of processes that met each assertion that should be met, by message.
    pub sometimes: BTreeMap<String, u64>,
    /// The number of times that each of the system's operator commands succeeded.
    pub commands: BTreeMap<String, u64>,
    /// Pairs of fault kinds that both occurred in the sweep, but never in the same run. The sweep cannot have found a
    /// bug that requires both kinds.
    pub fault_pairs_not_covered: Vec<[FaultKindId; 2]>,
    /// The settings of an adaptive scenario, and the pairs of them, that no seed had.
    pub settings_not_covered: Vec<String>,
    /// The number of leader changes.
    pub leader_changes: u64,
    /// The total number of operations.
    pub operations: u64,
    /// The total simulated time, in seconds.
    pub simulated_s: f64,
    /// The elapsed wall-clock time, in seconds.
    pub wall_s: f64,
    /// Seeds per minute of wall-clock time.
    pub seeds_per_minute: f64,
    /// The simulator's tick, in milliseconds.
    pub tick_ms: u64,
    /// The number of seeds that ran in parallel.
    pub jobs: usize,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of nodes and client hosts.
    pub hosts: usize,
    /// The profile of the build: `release` or `debug`.
    pub profile: &'static str,
    /// The total simulated time. Unlike a sum of floats, it does not depend on the order of the seeds.
    #[serde(skip)]
    simulated: Duration,
    /// The part of `simulated` from before the sweep was resumed.
    #[serde(skip)]
    simulated_before_resume: Duration,
    /// The distinct sets of fault kinds that occurred in one seed.
    #[serde(skip)]
    fault_kind_sets: BTreeSet<BTreeSet<FaultKindId>>,
}

/// The seeds that should have checked a property but did not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UncheckedSeeds {
    /// The number of seeds.
    pub count: u64,
    /// The lowest seed.
    pub first: u64,
}

/// The seeds that have one symptom.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct SymptomGroup {
    /// The number of seeds.
    pub seeds: u64,
    /// The reason why the symptom is accepted, if it is a known failure.
    pub known: Option<String>,
    /// The command that reproduces the smallest of the runs.
    pub replay: String,
    /// The size of that run.
    #[serde(skip)]
    pub smallest: RunSize,
}

/// The size by which runs are compared: the number of operations sent, with ties broken by the seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunSize {
    pub operations: u64,
    pub seed: u64,
}

/// The verdict that a sweep expects of every seed.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ExpectedVerdict {
    /// No violation in any seed.
    Pass,
    /// A violation in every seed.
    Violation,
}

/// The schedules of a bound that have an outcome.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct EnumerationProgress {
    pub bound: ScheduleBound,
    /// The number of schedules within the bound.
    pub schedules: u64,
    /// The number of different schedules that have run.
    pub covered: u64,
}

impl SweepSummary {
    /// Creates an empty summary for the sweep that `header` describes.
    pub(crate) fn new(header: &LogHeader, expect: ExpectedVerdict) -> SweepSummary {
        let header = header.clone();
        let enumeration = header.enumerate.map(|bound| EnumerationProgress {
            schedules: bound.count(),
            bound,
            covered: 0,
        });
        let tally = SeedTally::new(TallyRule {
            kind: SearchKind::of_scenario(header.is_generated),
            aborts_are_violations: false,
            expects_violation: expect == ExpectedVerdict::Violation,
            tolerate: header.tolerate,
            known_failures: header.known_failures,
            profile: header.profile,
            bounds: header.bounds,
            named_kinds: header.named_kinds,
            schedules: enumeration.as_ref().map_or(0, |progress| progress.schedules),
            is_part_of_enumeration: header.shard_info.is_some() || header.seeds == 1,
            repeats_one_seed: false,
            is_unbounded: header.is_unbounded,
        });

        SweepSummary {
            scenario: header.scenario,
            system: header.system,
            sim: Some(header.sim),
            tally,
            enumeration,
            profile: PROFILE,
            ..SweepSummary::default()
        }
    }

    /// Adds the outcome of one seed to the totals other than the tally.
    pub(crate) fn add(&mut self, outcome: &RunOutcome) {
        self.add_verdicts(outcome);
        self.add_coverage(outcome);

        self.acked += outcome.acked;
        self.failed += outcome.failed;
        self.unknown += outcome.unknown;
        self.operations += outcome.acked + outcome.failed + outcome.unknown;
        self.lost_acked_writes += outcome.lost_acked_writes;
        self.conflicting_acks += outcome.conflicting_acks;
        self.leader_changes += outcome.leader_changes;
        self.simulated += outcome.end().since_start();
        self.counters += outcome.counters;

        self.tick_ms = outcome.tick_ms;
        self.nodes = outcome.nodes;
        self.hosts = outcome.hosts;
    }

    fn add_verdicts(&mut self, outcome: &RunOutcome) {
        if outcome.verdict == Verdict::Violation {
            self.violations += 1;
        }
        if outcome.safety_violations().next().is_some() {
            self.safety_violations += 1;
        }
        if outcome.liveness_violations().next().is_some() {
            self.liveness_failures += 1;
        }
        if outcome.violates(CheckName::ConnectedMajority) {
            self.unavailable += 1;
        }

        for (check, status) in &outcome.properties.0 {
            let seeds_by_status = self.properties.entry(*check).or_default();
            *seeds_by_status.entry(status.name()).or_default() += 1;

            if matches!(status, PropertyStatus::NotChecked { .. }) {
                let seeds = self.unchecked.entry(*check).or_insert(UncheckedSeeds {
                    count: 0,
                    first: outcome.seed,
                });
                seeds.count += 1;
                seeds.first = seeds.first.min(outcome.seed);
            }
        }

        let failed: BTreeSet<CheckName> = outcome.violations.iter().map(|violation| violation.check).collect();
        for check in failed {
            *self.checks.entry(check).or_insert(0) += 1;
        }
    }

    fn add_coverage(&mut self, outcome: &RunOutcome) {
        self.coverage.add_run(&outcome.coverage);
        add_counts(&mut self.sometimes, &outcome.sometimes);
        add_counts(&mut self.commands, &outcome.commands);
        self.fault_kind_sets.insert(outcome.fault_kinds.clone());
    }

    /// Adds a seed that was aborted without an outcome to the totals other than the tally.
    pub(crate) fn add_aborted(&mut self, aborted: &AbortedSeed) {
        match aborted.cause {
            ErrorClass::Panicked | ErrorClass::Internal => self.panics += 1,
            ErrorClass::Crashed => self.worker_crashes += 1,
            ErrorClass::TimedOut => self.hangs += 1,
            _ => {}
        }
    }

    /// Records that the seeds added so far ran before the sweep was resumed. These seeds are excluded from the
    /// throughput figures.
    pub(crate) fn mark_resumed(&mut self) {
        self.resumed = self.tally.seeds;
        self.simulated_before_resume = self.simulated;
    }

    /// Returns the simulated seconds since the sweep was started or resumed.
    pub(crate) fn simulated_since_resume_s(&self) -> f64 {
        (self.simulated - self.simulated_before_resume).decimal_secs()
    }

    /// Returns the number of seeds that failed because of the harness. If this is nonzero, the other results are
    /// unreliable.
    pub(crate) fn harness_errors(&self) -> u64 {
        self.panics + self.hangs + self.worker_crashes + self.differing.len() as u64
    }

    /// Returns the exit status of the sweep. A harness error takes precedence, because it makes all other results
    /// unreliable. A seed without a verdict does not, but prevents a pass.
    pub(crate) fn status(&self) -> CommandStatus {
        if self.harness_errors() > 0 {
            return CommandStatus::Harness;
        }

        match self.tally.verdict() {
            Verdict::Inconclusive if self.tally.no_verdict > 0 => CommandStatus::Harness,
            verdict => verdict.into(),
        }
    }

    /// Computes the final statistics from the wall-clock time (zero if unknown) and the number of requested seeds that
    /// did not run.
    pub(crate) fn finish(&mut self, wall: Duration, missing: u64) {
        if let Some(progress) = &mut self.enumeration {
            progress.covered = self.tally.covered_schedules();
        }
        self.tally.not_run = missing.saturating_add(self.tally.pending_seeds().len() as u64);
        self.differing.sort_unstable();

        self.simulated_s = self.simulated.decimal_secs();
        self.wall_s = wall.as_secs_f64();
        self.seeds_per_minute = if wall.is_zero() {
            0.0
        } else {
            (self.tally.seeds - self.resumed) as f64 * 60.0 / self.wall_s
        };

        self.fault_pairs_not_covered = uncovered_pairs(&self.fault_kind_sets);
        self.settings_not_covered = self.tally.settings.uncovered();
    }
}

fn add_counts(totals: &mut BTreeMap<String, u64>, counts: &BTreeMap<String, u64>) {
    for (name, count) in counts {
        let total = totals.entry(name.clone()).or_default();
        *total = total.saturating_add(*count);
    }
}

/// Returns the pairs of fault kinds that never occur in the same set.
fn uncovered_pairs(sets: &BTreeSet<BTreeSet<FaultKindId>>) -> Vec<[FaultKindId; 2]> {
    let kinds: BTreeSet<&FaultKindId> = sets.iter().flatten().collect();

    let mut pairs = Vec::new();
    for (index, &a) in kinds.iter().enumerate() {
        for &b in kinds.iter().skip(index + 1) {
            let is_covered = sets.iter().any(|set| set.contains(a) && set.contains(b));
            if !is_covered {
                pairs.push([*a, *b]);
            }
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Report;
    use crate::sweep_results::log::test_header;
    use crate::test_fixtures::{self, split_brain_outcome};
    use schism_checks::Violation;
    use schism_report::terminal_style::TerminalStyle;
    use schism_report::text::TextBuilder;
    use schism_run::RunError;
    use schism_search::tally::Assessment;

    fn add(summary: &mut SweepSummary, outcome: &RunOutcome) {
        summary.tally.add_run(outcome.seed, Assessment::Checked(outcome));
        summary.add(outcome);
    }

    fn add_aborted(summary: &mut SweepSummary, cause: ErrorClass) {
        summary.tally.add_error(0, &RunError::new(cause, ""));
        summary.add_aborted(&AbortedSeed {
            seed: 0,
            cause,
            reason: String::new(),
        });
    }

    /// Returns an outcome that has the verdict "pass", but lists a liveness violation.
    fn pass_with_liveness_violation() -> RunOutcome {
        let mut passing = RunOutcome {
            leader_changes: 1,
            ..test_fixtures::passing_outcome(3)
        };
        passing.violations.push(Violation {
            check: CheckName::Liveness,
            certificate: Default::default(),
        });
        passing
    }

    #[test]
    fn summary_counts_seeds_by_result() {
        let mut summary = SweepSummary::new(&test_header(0, 9), ExpectedVerdict::Pass);
        let failing = split_brain_outcome();
        let passing = pass_with_liveness_violation();
        for _ in 0..3 {
            add(&mut summary, &failing);
        }
        add(&mut summary, &passing);

        // There are four harness errors: three more seeds are aborted, and one is not deterministic.
        add_aborted(&mut summary, ErrorClass::Panicked);
        add_aborted(&mut summary, ErrorClass::TimedOut);
        add_aborted(&mut summary, ErrorClass::Crashed);
        summary.differing.push(1);

        let wall_time = Duration::from_secs(2);
        let missing_seeds = 2;
        summary.finish(wall_time, missing_seeds);

        assert_eq!(summary.panics, 1);
        assert_eq!(summary.hangs, 1);
        assert_eq!(summary.worker_crashes, 1);
        assert_eq!(summary.harness_errors(), 4);
        assert_eq!(summary.tally.not_run, missing_seeds);

        assert_eq!(summary.tally.seeds, 7);
        assert_eq!(summary.violations, 3);
        assert_eq!(summary.liveness_failures, 1);
        assert_eq!(
            summary.checks,
            BTreeMap::from([(CheckName::SplitBrain, 3), (CheckName::Liveness, 1)])
        );
        assert_eq!(
            summary.properties[&CheckName::SplitBrain],
            BTreeMap::from([("held", 1), ("violated", 3)])
        );

        let operations = |outcome: &RunOutcome| outcome.acked + outcome.failed + outcome.unknown;
        assert_eq!(summary.operations, 3 * operations(&failing) + operations(&passing));
        assert_eq!(summary.seeds_per_minute, 210.0, "7 seeds in 2 seconds");
    }

    #[test]
    fn unchecked_property_is_reported_with_its_lowest_seed() {
        let mut summary = SweepSummary::new(&test_header(0, 9), ExpectedVerdict::Pass);
        let mut outcome = split_brain_outcome();
        let status = PropertyStatus::NotChecked { reason: String::new() };
        outcome.properties.0.insert(CheckName::Liveness, status);
        for seed in [5, 3, 8] {
            outcome.seed = seed;
            add(&mut summary, &outcome);
        }

        let text = TextBuilder::build(TerminalStyle::PLAIN, |text| summary.write_text(text));
        assert!(text.contains("liveness in 3 seeds (first: seed 3)"), "{text}");
    }

    #[test]
    fn goal_of_a_search_must_be_achieved_by_some_seed() {
        let mut summary = SweepSummary::new(&test_header(0, 9), ExpectedVerdict::Pass);
        let rows = [
            (false, CommandStatus::Inconclusive),
            (true, CommandStatus::Expected),
            (false, CommandStatus::Expected),
        ];
        for (seed, (is_achieved, status)) in (0..).zip(rows) {
            let mut outcome = test_fixtures::passing_outcome(seed);
            outcome
                .search_goals
                .insert("reached the assertion `m`".into(), is_achieved);
            add(&mut summary, &outcome);
            assert_eq!(summary.status(), status);
        }
    }

    #[test]
    fn speed_of_resumed_sweep_excludes_earlier_seeds() {
        let mut summary = SweepSummary::new(&test_header(0, 3), ExpectedVerdict::Pass);
        let outcome = test_fixtures::passing_outcome(3);

        add(&mut summary, &outcome);
        add_aborted(&mut summary, ErrorClass::TimedOut);
        summary.mark_resumed();
        add(&mut summary, &outcome);
        summary.finish(Duration::from_secs(1), 0);

        assert_eq!(summary.tally.seeds, 3);
        assert_eq!(summary.resumed, 2);
        assert_eq!(summary.seeds_per_minute, 60.0);
        assert_eq!(summary.simulated_since_resume_s() * 2.0, summary.simulated_s);
    }

    #[test]
    fn summary_lists_uncovered_fault_pairs() {
        let set = |kinds: &[FaultKindId]| kinds.iter().copied().collect::<BTreeSet<FaultKindId>>();
        let sets = BTreeSet::from([
            set(&[FaultKindId::Crash, FaultKindId::Pause]),
            set(&[FaultKindId::Clock, FaultKindId::Crash]),
            set(&[]),
        ]);
        assert_eq!(uncovered_pairs(&sets), [[FaultKindId::Clock, FaultKindId::Pause]]);

        let all = set(&[FaultKindId::Clock, FaultKindId::Crash, FaultKindId::Pause]);
        assert!(uncovered_pairs(&BTreeSet::from([all])).is_empty());
    }
}
