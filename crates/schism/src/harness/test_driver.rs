//! Drives a test: replays regressions, runs the seeds, and minimizes the first failure.

use super::coverage_summary::CoverageSummary;
use super::isolated_runner::{CaptureOptions, HANG_CHECK, HarnessOracle, IsolatedRunner, RunInput, RunResult};
use super::progress_line::ProgressLine;
use super::test_failure::{FailingRun, MinimizedRun, RunOrigin, TestFailure};
use super::test_settings::{Isolation, JOBS_VAR, REPLAY_VAR, SAVE_VAR, SHRINK_VAR, TestSettings};
use crate::rng::seed_range::{SEED_ENV_VAR, SeedRange};
use crate::run::{OtherSchedules, UnmetRequirement, Verdict};
use crate::scenario::recorded_inputs::hash_executable;
use crate::scenario::{self, ExplicitRun, KnownFailure, Scenario, SweepTolerance, SystemProfile};
use crate::shrink::{SLOW_BUDGET_RUNS, ScenarioSize, ShrinkLimits, ShrinkResult, recheck_minimized, shrink};
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::recording_file::{self, file_name_with_hash};
use schism_core::sweep::{
    REPLACEMENT_OFFSET, SeedClass, SeedReport, SeedTally, SweepControl, TallyRule, describe_uncovered, sweep,
};
use schism_viewer::event_format::describe_digest_mismatch;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory of regression files, relative to the package root.
const REGRESSIONS_DIR: &str = "sims/regressions";
/// The minimum default shrink budget, in simulated milliseconds.
const MIN_SHRINK_BUDGET_MS: u64 = 2_000_000;
/// The minimum default shrink budget, as a multiple of the failing run's duration. The budget scales with the duration
/// because longer runs cost more to shrink.
const MIN_SHRINK_BUDGET_RUNS: u64 = 250;

/// The results of a test's seeds.
struct SeedResults {
    tally: SeedTally,
    coverage: CoverageSummary,
    /// The runs that did not pass, in the order in which a single job would run them. The key is the offset of the
    /// requested seed, and whether the run is its replacement.
    problems: BTreeMap<(u64, bool), (SeedReport, RunResult)>,
}

/// Executes all runs of one test.
pub(super) struct TestDriver {
    pub runner: Arc<IsolatedRunner>,
    pub progress: ProgressLine,
}

impl TestDriver {
    fn settings(&self) -> &TestSettings {
        &self.runner.settings
    }

    /// Runs the saved regressions and then the seeds, stopping at the first failure.
    pub(crate) fn run(&self) -> Result<(), TestFailure> {
        if let Some(file) = std::env::var_os(REPLAY_VAR) {
            return self.replay(Path::new(&file), RunOrigin::Replay);
        }
        // Skip regressions if the user requested a specific seed.
        let is_single_seed = std::env::var_os(SEED_ENV_VAR).is_some();
        if !is_single_seed {
            for file in self.regression_files()? {
                self.replay(&file, RunOrigin::Regression)?;
            }
        }
        let seeds =
            SeedRange::from_env(self.settings().seeds).map_err(|error| TestFailure::Harness(error.to_string()))?;
        let jobs = jobs_from_env().map_err(TestFailure::Harness)?;
        shrink_budget_ms(0, false).map_err(TestFailure::Harness)?;
        let first_seed = seeds.iter().start;
        self.runner.measure().map_err(TestFailure::Harness)?;
        let first = self.check_determinism(first_seed)?;
        let rule = self.tally_rule(&first, is_single_seed);

        let runner = self.runner.clone();
        let capture = CaptureOptions { echo: is_single_seed, ..CaptureOptions::default() };
        let run_seed = move |seed| {
            // The first seed has already run, but has not printed its output.
            if seed == first_seed && !capture.echo {
                return Ok(first.clone());
            }
            runner.run(RunInput::Seed(seed), capture)
        };
        self.decide(self.run_seeds(seeds, jobs, rule, run_seed), seeds, jobs)
    }

    /// Returns the rule for the verdict. Limitations that are declared for the test take precedence over those of the
    /// system, which `first` has. A seed that the user has requested alone is judged alone, and no failure is excused.
    fn tally_rule(&self, first: &RunResult, is_single_seed: bool) -> TallyRule {
        let scenario = &self.runner.scenario;
        let of_test = scenario.expect.get(&self.settings().qualified_name());
        let mut tolerate = of_test.and_then(|expectation| expectation.tolerate.clone()).or(first.tolerate.clone());
        if let Some(percent) = self.settings().inconclusive_percent {
            tolerate.get_or_insert_with(SweepTolerance::default).inconclusive_percent = percent;
        }
        if is_single_seed {
            return TallyRule { tolerate, ..TallyRule::default() };
        }
        let profile = self.runner.adapted_scenario().profile().cloned();
        let known_failures = first.known_failures.clone();
        TallyRule { is_generated: scenario.is_generated(), expects_violation: false, tolerate, known_failures, profile }
    }

    /// Runs the seeds until one fails.
    fn run_seeds(
        &self,
        seeds: SeedRange,
        jobs: usize,
        rule: TallyRule,
        run_seed: impl Fn(u64) -> Result<RunResult, String> + Send + Sync + 'static,
    ) -> SeedResults {
        let (mut tally, mut coverage) = (SeedTally::new(rule), CoverageSummary::default());
        let mut problems = BTreeMap::new();
        let measurements = tally.pending.clone();
        sweep(seeds.iter().chain(measurements.clone()), jobs, run_seed, &|| SweepControl::Continue, |seed, result| {
            let is_replacement = tally.pending.contains(&seed) && !measurements.contains(&seed);
            let requested = if is_replacement { seed.wrapping_sub(REPLACEMENT_OFFSET) } else { seed };
            let (report, result) = match result {
                Ok(Ok(result)) => (tally.add(seed, &result.properties, &result.failed, &result.reasons), result),
                Ok(Err(reason)) | Err(reason) => {
                    (SeedReport::new(seed, SeedClass::HarnessError, reason), RunResult::default())
                }
            };
            let name = self.settings().libtest_name();
            self.progress.show(&format!("{name}: {} of {} seeds", tally.requested_seeds(), seeds.count()));
            let control = match report.class {
                SeedClass::Unexpected | SeedClass::HarnessError => SweepControl::Finish,
                _ => report.replaced_by.map_or(SweepControl::Continue, SweepControl::Replace),
            };
            if report.class == SeedClass::Expected {
                coverage.add_run(result);
            } else {
                problems.insert((requested.wrapping_sub(seeds.iter().start), is_replacement), (report, result));
            }
            control
        });
        SeedResults { tally, coverage, problems }
    }

    /// Returns the first failure, or prints the summary of a test that passes.
    fn decide(&self, results: SeedResults, seeds: SeedRange, jobs: usize) -> Result<(), TestFailure> {
        let SeedResults { tally, coverage, problems } = results;
        let first = |classes: &[SeedClass]| problems.iter().find(|(_, (report, _))| classes.contains(&report.class));
        let unavailable = first(&[SeedClass::Unavailable]);
        let failure = first(&[SeedClass::Unexpected, SeedClass::HarnessError])
            .or(unavailable.filter(|_| tally.verdict() == Verdict::Violation));
        if let Some(((offset, _), (report, result))) = failure {
            if report.class == SeedClass::HarnessError {
                return Err(TestFailure::Harness(report.reason.clone()));
            }
            // A program may meet a source of nondeterminism only under some seeds.
            if result.inputs.has_processes() && report.seed != seeds.iter().start {
                self.check_determinism(report.seed)?;
            }
            let origin = RunOrigin::Seed {
                seed: report.seed,
                count: offset.saturating_add(1).min(seeds.count()),
                seeds: seeds.count(),
            };
            return Err(TestFailure::Violation(Box::new(self.process_failure(
                origin,
                report.seed,
                result.clone(),
                jobs,
            ))));
        }
        let mut notes = Vec::from_iter(unavailable.map(|(_, (report, _))| report.to_string()));
        if let Some((_, (example, _))) = first(&[SeedClass::Inconclusive]).or(first(&[SeedClass::InconclusiveByChance]))
        {
            let is_allowed = self.settings().allows_inconclusive();
            let limit = if is_allowed { String::new() } else { tally.explain_inconclusive() };
            let summary = format!("{} of {} seeds were inconclusive{limit}", tally.inconclusive, tally.seeds);
            if !tally.tolerates(SeedClass::Inconclusive) && !is_allowed {
                return Err(TestFailure::Inconclusive { summary, example: Some(Box::new(example.clone())) });
            }
            notes.push(format!("{summary}; {example}"));
        }
        if let Some(summary) = tally.describe_missing_evidence().filter(|_| !self.settings().allows_inconclusive()) {
            return Err(TestFailure::Inconclusive { summary, example: None });
        }
        for known @ KnownFailure { symptom, because } in &tally.rule.known_failures {
            let has_symptom = |report: &&SeedReport| report.symptoms.iter().any(|own| known.matches(own));
            let count = problems.values().map(|(report, _)| report).filter(has_symptom).count();
            notes.push(format!("Known failure `{symptom}` in {count} of {} seeds: {because}", tally.seeds));
        }
        notes.extend(
            tally.rule.profile.iter().flat_map(SystemProfile::notes).map(|note| format!("Measurement: {note}")),
        );
        let uncovered = describe_uncovered(&tally.settings.uncovered());
        notes.extend((!uncovered.is_empty()).then(|| format!("Settings {uncovered}")));
        coverage.print_summary(self.settings(), &notes);
        Ok(())
    }

    /// Checks that a run of `seed` and the replay of its recording are identical, and returns the first. With thread
    /// isolation, another seed runs in between.
    fn check_determinism(&self, seed: u64) -> Result<RunResult, TestFailure> {
        let capture = CaptureOptions { trace: true, ..CaptureOptions::default() };
        let run = |seed, capture| self.runner.run(RunInput::Seed(seed), capture).map_err(TestFailure::Harness);
        let first = run(seed, capture)?;
        if self.settings().isolation == Isolation::Thread {
            run(seed.wrapping_add(1), CaptureOptions::default())?;
        }
        // A scripted test has no recording, and neither has a run that did not complete.
        let recording = first.explicit.as_deref().filter(|_| !self.settings().is_scripted).map(parse_recording);
        let input = recording.as_ref().map_or(RunInput::Seed(seed), RunInput::Explicit);
        let second = self.runner.run(input, capture).map_err(TestFailure::Harness)?;
        if first.digest == second.digest {
            return Ok(first);
        }
        let remedy = match self.settings().isolation {
            _ if first.inputs.has_processes() => {
                "this is a limit of the simulator, not a failure of the service; look for files outside the data \
                 directory that change between runs, and for the `rdrand` instruction"
            }
            Isolation::Thread => "start every task with Host::spawn, or use isolation = \"process\"",
            Isolation::Process if first.threads > 0 => {
                "the nodes start threads, which the seed does not control; do that work on the node's own thread, or \
                 run the service's binary with `Program`"
            }
            Isolation::Process if cfg!(feature = "interpose") => {
                "look for threads, and for code that reads time or randomness directly from the CPU or the kernel"
            }
            Isolation::Process => {
                "look for HashMap iteration, the system clock, threads and unseeded random numbers; on Linux, \
                 the `interpose` feature makes all of these deterministic except threads"
            }
        };
        let difference = match [first, second].map(|result| recording_file::decode_trace(&result.trace?[..])) {
            [Some(first), Some(second)] => describe_digest_mismatch(&first.trace, &second.trace),
            _ => "one run did not complete".into(),
        };
        Err(TestFailure::Harness(format!("seed {seed} is not deterministic: {difference}; {remedy}")))
    }

    /// Replays a file. Any failure fails the test, regardless of the recorded verdict.
    fn replay(&self, file: &Path, origin: fn(PathBuf) -> RunOrigin) -> Result<(), TestFailure> {
        if self.settings().is_scripted {
            return Err(TestFailure::Harness(format!(
                "a scripted test cannot replay a file; use {SEED_ENV_VAR} instead"
            )));
        }
        let scenario =
            scenario::load(&file.display().to_string()).map_err(|error| TestFailure::Harness(error.to_plain_text()))?;
        let origin = origin(file.to_owned());
        let capture = CaptureOptions { echo: matches!(origin, RunOrigin::Replay(_)), ..CaptureOptions::default() };
        let run = |scenario: &Scenario, capture| {
            self.runner.run(RunInput::Explicit(scenario), capture).map_err(TestFailure::Harness)
        };
        let mut result = run(&scenario, capture)?;
        let failure = scenario.explicit.as_ref().filter(|explicit| explicit.verdict.is_violation());
        if failure.is_some() && result.failed.is_empty() {
            let run_other = |candidate: &Scenario, _| run(candidate, CaptureOptions::default());
            let (schedules, failing) = OtherSchedules::search(&scenario, run_other, RunResult::verdict)?;
            result = failing.unwrap_or(result);
            eprintln!(
                "{}: the replay of {} has no violation; {schedules}",
                self.settings().libtest_name(),
                file.display()
            );
        }
        if !result.failed.is_empty() {
            return Err(TestFailure::Violation(Box::new(FailingRun { origin, result, minimized: None, saved: None })));
        }
        let other_leader = result.reasons.iter().find(|reason| reason.requirement == UnmetRequirement::RequiredLeader);
        let other_leader = other_leader.filter(|_| !self.settings().allows_inconclusive());
        let unchanged = failure.and_then(|recorded| self.describe_unchanged(recorded, &result));
        match other_leader.map(|reason| reason.message.clone()).or(unchanged) {
            Some(reason) => Err(TestFailure::Harness(format!("{} is inconclusive: {reason}", file.display()))),
            None => Ok(()),
        }
    }

    /// Explains why a replay without the recorded failure is inconclusive, unless the system has changed.
    fn describe_unchanged(&self, recorded: &ExplicitRun, replayed: &RunResult) -> Option<String> {
        let changes = recorded.inputs.compare(&(&replayed.inputs).into());
        // The test's own code is part of the system. It is the only explanation if all other inputs are the same.
        let is_rebuilt =
            recorded.inputs.test_executable.is_none() || recorded.inputs.test_executable != hash_executable();
        let is_other_test = recorded.system != self.settings().qualified_name();
        if is_other_test || changes.has_system_changed || is_rebuilt && changes.descriptions.is_empty() {
            return None;
        }
        let differences = String::from_iter(changes.descriptions.iter().take(3).map(|change| format!("; {change}")));
        Some(format!(
            "the failure did not recur, but no recorded file of the system has changed{differences}. If the fix is \
             elsewhere, such as in a library, delete the recording"
        ))
    }

    /// Returns the regression files for this test, sorted by name.
    fn regression_files(&self) -> Result<Vec<PathBuf>, TestFailure> {
        let dir = Path::new(self.settings().location.manifest_dir).join(REGRESSIONS_DIR);
        let Ok(entries) = std::fs::read_dir(&dir) else { return Ok(Vec::new()) };
        let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
        files.sort();
        let belongs_to_test = |path: &PathBuf| -> Result<bool, TestFailure> {
            let recording = scenario::load(&path.display().to_string())
                .map_err(|error| TestFailure::Harness(error.to_plain_text()))?;
            Ok(recording.explicit.is_some_and(|explicit| explicit.system == self.settings().qualified_name()))
        };
        files
            .into_iter()
            .filter_map(|path| belongs_to_test(&path).map(|belongs| belongs.then_some(path)).transpose())
            .collect()
    }

    /// Minimizes and saves a failing run, and returns the details for the report.
    fn process_failure(&self, origin: RunOrigin, seed: u64, mut result: RunResult, jobs: usize) -> FailingRun {
        if self.settings().is_scripted {
            return FailingRun { origin, result, minimized: None, saved: None };
        }
        let recorded = match &result.explicit {
            Some(text) => parse_recording(text),
            None => self.runner.adapted_scenario().to_explicit(&self.settings().qualified_name(), seed),
        };
        // Do not shrink a run that hangs. Detecting a hang takes a minute, and shrinking needs hundreds of runs.
        let budget = if result.failed[0].check == HANG_CHECK {
            0
        } else {
            shrink_budget_ms(result.simulated_ms, result.inputs.has_processes())
                .expect("the shrink budget was validated before the first run")
        };
        let stem = format!("{}-{seed}", self.settings().location.function);
        // Derive the name from the scenario so that the next invocation finds the file.
        let file = file_name_with_hash(&format!("{stem}-shrunk"), &self.runner.scenario.to_toml());
        let file = self.runner.output_dir.join(file);
        let limits = ShrinkLimits { jobs, simulated_ms: budget };
        let shrunk = (budget > 0).then(|| self.minimize(&recorded, &result.failed[0].check, &file, &limits)).flatten();
        let (minimized, output) = match shrunk {
            Some((shrunk, is_cached)) => {
                let text = format_recording(&shrunk.scenario);
                // Rerun the minimized scenario to obtain its operations, which the shrinker does not keep.
                if let Ok(rerun) = self.runner.run(RunInput::Explicit(&shrunk.scenario), CaptureOptions::default()) {
                    (result.table, result.attempts, result.sites) = (rerun.table, rerun.attempts, rerun.sites);
                }
                (Some(MinimizedRun { file: file.clone(), shrunk, is_cached, budget_s: budget / 1000 }), (file, text))
            }
            // If the failure does not reproduce, it cannot be minimized. Save the full run.
            None => {
                let file = self.runner.output_dir.join(file_name_with_hash(&stem, &recorded.to_toml()));
                (None, (file, format_recording(&recorded)))
            }
        };
        // If the file cannot be written, the run can still be reproduced from its seed.
        let written = write_atomic(&output.0, &output.1);
        let minimized = minimized.filter(|_| written.is_ok());
        let saved = self.save_regression(&output.0, &output.1);
        FailingRun { origin, result, minimized, saved }
    }

    /// Minimizes a failing run.
    ///
    /// If `file` holds an earlier minimized run that still fails, and `SCHISM_SHRINK` is unset, that run is reused
    /// instead. The returned flag is `true` in this case. A search that was interrupted continues from its best run.
    fn minimize(
        &self,
        recorded: &Scenario,
        check: &str,
        file: &Path,
        limits: &ShrinkLimits,
    ) -> Option<(ShrinkResult, bool)> {
        let is_slow = recorded.explicit.as_ref().is_some_and(|explicit| explicit.inputs.has_processes());
        let partial_file = &file.with_extension("partial");
        let oracle = HarnessOracle { runner: self.runner.clone(), progress: &self.progress, is_slow, partial_file };
        // With an explicit budget, the result must not depend on an earlier or a concurrent search.
        let read = |file: &Path| {
            let text = std::fs::read_to_string(file).ok().filter(|_| std::env::var_os(SHRINK_VAR).is_none())?;
            Scenario::parse("the minimized run", &text).ok()
        };
        if let Some(cached) = read(file)
            && let Ok(shrunk) =
                recheck_minimized(&cached, ScenarioSize::from_scenario(recorded), check, &oracle, limits)
        {
            return Some((shrunk, true));
        }
        let resumed = read(partial_file).and_then(|partial| shrink(&partial, check, &oracle, limits).ok());
        let shrunk = resumed.or_else(|| shrink(recorded, check, &oracle, limits).ok());
        // The file does not exist if no candidate failed.
        let _ = std::fs::remove_file(partial_file);
        Some((ShrinkResult { before: ScenarioSize::from_scenario(recorded), ..shrunk? }, false))
    }

    /// Saves a run as a regression if `SCHISM_SAVE` is set.
    fn save_regression(&self, written: &Path, text: &str) -> Option<Result<PathBuf, String>> {
        if std::env::var(SAVE_VAR).map_or(true, |value| value == "0") {
            return None;
        }
        if std::env::var_os("CI").is_some() {
            return Some(Err(format!("{SAVE_VAR} writes to the source tree, which is disabled when CI is set")));
        }
        let dir = Path::new(self.settings().location.manifest_dir).join(REGRESSIONS_DIR);
        let path = dir.join(written.file_name().expect("the path should have a file name"));
        Some(write_atomic(&path, text).map(|()| path).map_err(|error| error.to_string()))
    }
}

fn parse_recording(text: &str) -> Scenario {
    Scenario::parse("the recorded run", text).expect("a recorded run should be parseable")
}

/// Returns the contents of the file for `recording`, which identifies this executable.
fn format_recording(recording: &Scenario) -> String {
    let mut recording = recording.clone();
    recording.explicit.iter_mut().for_each(|explicit| explicit.inputs.test_executable = hash_executable());
    recording.to_toml()
}

/// Returns the shrink budget, in simulated milliseconds, for a run that lasted `run_ms`. A budget of 0 disables
/// shrinking.
fn shrink_budget_ms(run_ms: u64, is_slow: bool) -> Result<u64, String> {
    let default_ms = match is_slow {
        true => run_ms.saturating_mul(SLOW_BUDGET_RUNS),
        false => MIN_SHRINK_BUDGET_MS.max(run_ms.saturating_mul(MIN_SHRINK_BUDGET_RUNS)),
    };
    let Ok(text) = std::env::var(SHRINK_VAR) else { return Ok(default_ms) };
    let seconds = text.parse::<u64>().map_err(|_| {
        format!(
            "invalid {SHRINK_VAR} value `{text}`: expected a budget in simulated seconds (default {}), or 0 to disable \
         shrinking",
            default_ms / 1000
        )
    })?;
    Ok(seconds.saturating_mul(1000))
}

/// Returns the number of concurrent runs. Defaults to 1, because `cargo test` already runs tests in parallel.
fn jobs_from_env() -> Result<usize, String> {
    match std::env::var(JOBS_VAR) {
        Err(_) => Ok(1),
        Ok(text) => match text.parse() {
            Ok(jobs) if jobs > 0 => Ok(jobs),
            _ => Err(format!("invalid {JOBS_VAR} value `{text}`: expected a positive integer")),
        },
    }
}

/// Returns `target/schism`, located relative to the test executable.
pub(super) fn output_dir() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let deps = executable.ancestors().find(|path| path.file_name().is_some_and(|name| name == "deps"));
    let target = deps.and_then(|deps| deps.parent()?.parent());
    target.map_or_else(|| PathBuf::from("target"), Path::to_owned).join("schism")
}
