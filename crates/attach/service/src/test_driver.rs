//! Drives a test: replays regressions, runs the seeds, and minimizes the first failure.

use crate::coverage_summary::CoverageSummary;
use crate::isolated_runner::{IsolatedRunner, RunDetails, TestRun, Visibility};
use crate::missing_tests::is_missing_test;
use crate::progress_line::ProgressLine;
use crate::service_adapter::TestInstance;
use crate::test_failure::{FailingRun, RunOrigin, TestFailure};
use crate::test_settings::{Isolation, REGRESSIONS_DIR, REPLAY_VAR, ReplayReport, TestSettings};
use schism_checks::Verdict;
use schism_report::compare::required_availability;
use schism_report::recording_file::file_name_with_hash;
use schism_run::generator::create_generator;
use schism_run::{RunError, UnmetRequirement};
use schism_scenario::recorded_inputs::hash_executable;
use schism_scenario::shrink::FailedCheck;
use schism_scenario::{Generator, KnownFailure, Recording, RunInput, RunSpec, SweepTolerance};
use schism_search::failure::{FailureFiles, FailureRecorder};
use schism_search::runner::vanished_failure::investigate;
use schism_search::runner::{Capture, RecordingPolicy, RunRequest, RunSummary, Runner, determinism};
use schism_search::shrink::{TRIAL_CAPTURE, to_trial};
use schism_search::tally::{Assessment, SearchKind, SeedClass, SeedReport, SeedTally, TallyRule, describe_uncovered};
use schism_search::test_options::{TestOptions, is_single_seed};
use schism_search::{CaseSource, CompletedCase, Search, SearchControl};
use schism_trace::rng::seed_range::{SEED_ENV_VAR, SeedRange};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The maximum number of changed inputs that the report of an inconclusive replay lists.
const MAX_LISTED_CHANGES: usize = 3;

/// The minimum default shrink budget, in simulated milliseconds.
const MIN_SHRINK_BUDGET_MS: u64 = 2_000_000;
/// The minimum default shrink budget, as a multiple of the failing run's duration. The budget scales with the duration
/// because longer runs cost more to shrink.
const MIN_SHRINK_BUDGET_RUNS: u64 = 250;

/// The seeds of a test's scenario.
struct SeedCases<'a> {
    runner: &'a Arc<IsolatedRunner>,
    generator: &'a Generator,
    visibility: Visibility,
    /// The first seed has already run, in the check of determinism.
    first_seed: u64,
    first_result: Result<TestRun, RunError>,
}

impl CaseSource for SeedCases<'_> {
    type Run = TestRun;

    fn run(&self, seed: u64, _is_needed: &(dyn Fn() -> bool + Sync)) -> Result<TestRun, RunError> {
        // The first seed runs again only to print its output.
        if seed == self.first_seed && self.visibility != Visibility::Output {
            return self.first_result.clone();
        }

        let request = RunRequest::Seed(Box::new(self.generator.clone()), seed);
        self.runner.run(request, TRIAL_CAPTURE, self.visibility)
    }

    fn assess<'a>(&self, run: &'a TestRun) -> Assessment<'a> {
        Assessment::Checked(&run.summary.outcome)
    }
}

/// A run that did not pass.
struct Problem {
    /// The position of its seed among the requested ones, counted from 1. A replacement has that of the replaced seed.
    position: u64,
    report: SeedReport,
    result: Result<TestRun, RunError>,
}

/// The results of a test's seeds.
struct SeedResults {
    tally: SeedTally,
    coverage: CoverageSummary,
    /// In the order of the seeds.
    problems: Vec<Problem>,
}

impl AsMut<SeedTally> for SeedResults {
    fn as_mut(&mut self) -> &mut SeedTally {
        &mut self.tally
    }
}

impl SeedResults {
    /// Adds a seed, and returns how the search should continue.
    fn add(&mut self, case: CompletedCase<TestRun>) -> SearchControl {
        let CompletedCase { report, result, .. } = case;
        let class = report.class;
        match result {
            Ok(run) if class == SeedClass::Expected => self.coverage.add_run(run),
            _ => self.problems.push(Problem {
                position: self.tally.requested_seeds(),
                report,
                result,
            }),
        }

        match class {
            SeedClass::Unexpected | SeedClass::HarnessError => SearchControl::Stop,
            _ => SearchControl::Continue,
        }
    }

    /// Returns the problem that fails the test, if any: the first failure, or else the first seed without a verdict.
    fn decisive_problem(&self) -> Option<&Problem> {
        let first = |classes: &[SeedClass]| {
            self.problems
                .iter()
                .find(|problem| classes.contains(&problem.report.class))
        };

        let mut failure = first(&[SeedClass::Unexpected, SeedClass::HarnessError]);
        if self.tally.verdict() == Verdict::Violation {
            failure = failure.or(first(&[SeedClass::Unavailable]));
        }
        failure.or(first(&[SeedClass::NoVerdict]))
    }

    fn reports(&self) -> impl Iterator<Item = &SeedReport> {
        self.problems.iter().map(|problem| &problem.report)
    }

    fn first_report(&self, class: SeedClass) -> Option<&SeedReport> {
        self.reports().find(|report| report.class == class)
    }

    /// Returns notes on the known failures, the measurements, and the settings that no seed covered.
    fn search_notes(&self) -> Vec<String> {
        let tally = &self.tally;
        let mut notes = Vec::new();

        for known @ KnownFailure { symptom, because, .. } in &tally.rule.known_failures {
            let has_symptom = |report: &&SeedReport| report.symptoms.iter().any(|own| known.matches(own));
            let count = self.reports().filter(has_symptom).count();
            notes.push(format!(
                "Known failure `{symptom}` in {count} of {} seeds: {because}",
                tally.seeds
            ));
        }

        if let Some(profile) = &tally.rule.profile {
            for note in profile.notes() {
                notes.push(format!("Measurement: {note}"));
            }
        }

        let uncovered = describe_uncovered(&tally.settings.uncovered());
        if !uncovered.is_empty() {
            notes.push(format!("Settings {uncovered}"));
        }
        notes
    }
}

/// Executes all runs of one test.
pub(crate) struct TestDriver {
    pub runner: Arc<IsolatedRunner>,
    pub input: RunInput,
    pub replay_report: ReplayReport,
    pub options: TestOptions,
    pub progress: ProgressLine,
}

/// A runner that counts the shrinker's candidates in the progress line.
struct ShrinkRunner<'a>(&'a TestDriver);

impl Runner for ShrinkRunner<'_> {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        let name = self.0.settings().location.libtest_name();
        self.0.progress.record_run(&format!("{name} failed; minimizing"));
        self.0.run(spec, capture)
    }
}

impl Runner for TestDriver {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        Ok(self.runner.run(spec.into(), capture, Visibility::Hidden)?.summary)
    }
}

impl TestDriver {
    pub(crate) fn settings(&self) -> &TestSettings {
        &self.runner.settings
    }

    /// Returns the number of concurrent runs. Defaults to 1, because `cargo test` already runs tests in parallel.
    fn jobs(&self) -> usize {
        self.options.jobs.map_or(1, NonZeroUsize::get)
    }

    pub(crate) fn failure_files(&self) -> FailureFiles {
        FailureFiles {
            system: self.settings().qualified_name(),
            output_dir: self.runner.output_dir.clone(),
            regressions_dir: self.regressions_dir(),
            executable: hash_executable(),
        }
    }

    fn regressions_dir(&self) -> PathBuf {
        Path::new(self.settings().location.manifest_dir).join(REGRESSIONS_DIR)
    }

    /// Runs the saved regressions and then `search`, stopping at the first failure.
    pub(crate) fn run_test(
        &self,
        search: impl FnOnce(&TestDriver) -> Result<(), TestFailure>,
    ) -> Result<(), TestFailure> {
        if let Some(file) = std::env::var_os(REPLAY_VAR) {
            return self.replay(Path::new(&file), RunOrigin::Replay);
        }

        // Skip regressions if the user requested a specific seed.
        if !is_single_seed() {
            for file in self.regression_files()? {
                self.replay(&file, RunOrigin::Regression)?;
            }
        }

        search(self)
    }

    /// Runs the seeds of the test's scenario.
    pub(crate) fn search_seeds(&self) -> Result<(), TestFailure> {
        let is_single_seed = is_single_seed();
        let instance = (self.runner.factory)(self.input.settings())?;
        self.check_size_without_adaptation(&instance.target.cluster.assumptions().nodes)?;
        let generator = create_generator(self.input.clone(), &*instance.target.cluster, &|spec| {
            self.measure(spec)
        })?;
        let rule = self.tally_rule(&generator, instance, is_single_seed);

        // Each seed of an enumeration is one schedule, and a pass needs all of them.
        let default_seeds = SeedRange::with_count(self.settings().seeds.max(rule.schedules));
        let seeds = self.options.seeds.unwrap_or(default_seeds);

        let first_seed = seeds.iter().start;
        let cases = SeedCases {
            runner: &self.runner,
            generator: &generator,
            visibility: if is_single_seed {
                Visibility::Output
            } else {
                Visibility::Page
            },
            first_seed,
            first_result: self.check_determinism(&generator.generate(first_seed)?)?,
        };

        let results = self.run_seeds(&cases, seeds, rule);
        self.check_failures(&results, &generator, seeds)?;
        self.check_evidence(&results)
    }

    /// Checks that the default scenario has one of the system's `sizes` if overrides of its nemesis keep it from adapting.
    /// The user has not chosen its size, so a failure there would not be the system's fault.
    fn check_size_without_adaptation(&self, sizes: &[u16]) -> Result<(), TestFailure> {
        let nodes = self.input.settings().topology().node_count;
        let is_permitted = sizes.iter().any(|size| usize::from(*size) == nodes);
        if is_permitted || self.settings().scenario != "service" || self.settings().nemesis.is_empty() {
            return Ok(());
        }

        Err(TestFailure::Harness(format!(
            "with `nemesis`, the default scenario has {nodes} nodes, but the system declares `nodes = {sizes:?}`; name a \
             `scenario` of such a size"
        )))
    }

    /// Returns the rule for the verdict. Limitations that are declared for the test take precedence over those of the
    /// system. A seed that the user has requested alone is judged alone, and no failure is excused.
    fn tally_rule(&self, generator: &Generator, instance: TestInstance, is_single_seed: bool) -> TallyRule {
        let of_test = self.input.settings().expect.get(&self.settings().qualified_name());
        let mut tolerate = of_test
            .and_then(|expectation| expectation.tolerate.clone())
            .or(instance.tolerate);

        if let Some(percent) = self.settings().inconclusive_percent {
            let tolerance = tolerate.get_or_insert_with(SweepTolerance::default);
            tolerance.inconclusive_percent = percent;
        }

        let rule = TallyRule {
            aborts_are_violations: true,
            tolerate,
            bounds: required_availability(self.input.settings(), &self.settings().qualified_name()),
            repeats_one_seed: is_single_seed,
            ..TallyRule::default()
        };
        if is_single_seed {
            return rule;
        }

        TallyRule {
            kind: SearchKind::of_scenario(generator.is_random()),
            known_failures: instance.target.cluster.known_failures(),
            profile: generator.profile().cloned(),
            named_kinds: generator.named_kinds().to_vec(),
            schedules: generator.schedule_bound().map_or(0, |bound| bound.count()),
            ..rule
        }
    }

    /// Runs the seeds until one fails.
    fn run_seeds(&self, cases: &SeedCases<'_>, seeds: SeedRange, rule: TallyRule) -> SeedResults {
        let name = self.settings().location.libtest_name();
        let mut results = SeedResults {
            tally: SeedTally::new(rule),
            coverage: CoverageSummary::default(),
            problems: Vec::new(),
        };

        let all_seeds = seeds.iter().chain(results.tally.pending_seeds());
        Search::new(cases, self.jobs()).run(all_seeds, &mut results, |results, case| {
            let completed = results.tally.requested_seeds();
            self.progress
                .show(&format!("{name}: {completed} of {} seeds", seeds.count()));
            results.add(case)
        });
        results
    }

    /// Returns the first failure after minimizing it or, if there is none, the first seed without a verdict.
    fn check_failures(
        &self,
        results: &SeedResults,
        generator: &Generator,
        seeds: SeedRange,
    ) -> Result<(), TestFailure> {
        let Some(Problem {
            position,
            report,
            result,
        }) = results.decisive_problem()
        else {
            return Ok(());
        };
        if matches!(report.class, SeedClass::HarnessError | SeedClass::NoVerdict) {
            return Err(TestFailure::Harness(report.to_string()));
        }
        // A run that only misses a bound on availability has no violation to minimize.
        if let Ok(run) = result
            && run.summary.outcome.verdict == Verdict::Pass
        {
            return Err(TestFailure::Search(report.to_string()));
        }

        let origin = RunOrigin::Seed {
            seed: report.seed,
            count: *position,
            seeds: seeds.count(),
        };
        let failing = self.record_failure(origin, &generator.generate(report.seed)?, result.clone())?;
        Err(TestFailure::Violation(Box::new(failing)))
    }

    /// Minimizes and saves the failing run of `spec`, and returns the details for the report.
    fn record_failure(
        &self,
        origin: RunOrigin,
        spec: &RunSpec,
        result: Result<TestRun, RunError>,
    ) -> Result<FailingRun, TestFailure> {
        let details = result.as_ref().map(|run| run.details.clone()).unwrap_or_default();
        let threads = result.as_ref().map_or(0, |run| run.threads);
        let result = result.map(|run| run.summary);

        // Only its seed repeats the run of a scripted test.
        if self.settings().is_scripted {
            if result.is_ok() {
                self.check_determinism(spec)??;
            }
            return Ok(FailingRun::new(origin, to_trial(spec, result)?.failed, details));
        }

        // Derive the name from the scenario so that the next invocation finds the file.
        let stem = format!("{}-{}-shrunk", self.settings().location.function, spec.seed);
        let cache_name = file_name_with_hash(&stem, &self.input.to_toml());
        let recorder = FailureRecorder {
            runner: &ShrinkRunner(self),
            files: self.failure_files(),
            options: self.options,
            jobs: self.jobs(),
            default_budget_ms: |run_ms| run_ms.saturating_mul(MIN_SHRINK_BUDGET_RUNS).max(MIN_SHRINK_BUDGET_MS),
            determinism_remedy: self.determinism_remedy(threads),
            cache_file: Some(self.runner.output_dir.join(cache_name)),
            simplify: &|spec, _| spec,
        };
        let recorded = recorder.record(spec, result)?;

        let mut failing = FailingRun::new(origin, recorded.failed, details);
        failing.saved = recorded.saved;
        match recorded.file {
            Ok(file) if recorded.minimized.is_some() => failing.minimized_file = Some(file),
            Ok(_) => {}
            Err(error) => _ = failing.saved.get_or_insert(Err(error)),
        }

        // Rerun the minimized run to obtain its operations, which the shrinker does not keep.
        let rerun = || {
            self.runner
                .run((&recorded.spec).into(), Capture::default(), Visibility::Operations)
        };
        if recorded.minimized.is_some()
            && let Ok(run) = rerun()
        {
            failing.details = RunDetails {
                html_report: failing.details.html_report,
                ..run.details
            };
        }
        failing.minimized = recorded.minimized;
        Ok(failing)
    }

    /// Checks that seeds without a failure amount to a pass, and prints their summary if they do.
    fn check_evidence(&self, results: &SeedResults) -> Result<(), TestFailure> {
        let tally = &results.tally;
        let inconclusive_note = self.check_inconclusive_seeds(results)?;
        if !self.settings().allows_inconclusive()
            && let Some(summary) = tally.describe_missing_evidence()
        {
            return Err(TestFailure::Inconclusive { summary, example: None });
        }

        let mut notes = Vec::new();
        if let Some(report) = results.first_report(SeedClass::Unavailable) {
            notes.push(report.to_string());
        }
        if let Some(note) = inconclusive_note {
            notes.push(note);
        }
        notes.extend(results.search_notes());

        // A scripted test covers what its author has chosen.
        if !self.settings().is_scripted {
            for checks in tally.untested.describe_checks() {
                notes.push(format!("No evidence for {checks}"));
            }
            for feature in tally.untested.describe_features() {
                notes.push(format!("Not tested: {feature}"));
            }
            for fault in tally.untested.describe_faults() {
                notes.push(format!("Not tested: {fault}"));
            }
        }

        results.coverage.print_summary(self.settings(), &notes);
        Ok(())
    }

    /// Fails if too many seeds were inconclusive. Otherwise, returns a note on them if there were any.
    fn check_inconclusive_seeds(&self, results: &SeedResults) -> Result<Option<String>, TestFailure> {
        let example = results
            .first_report(SeedClass::Inconclusive)
            .or(results.first_report(SeedClass::InconclusiveByChance));
        let Some(example) = example else { return Ok(None) };

        let tally = &results.tally;
        let mut summary = format!("{} of {} seeds were inconclusive", tally.inconclusive, tally.seeds);
        if !self.settings().allows_inconclusive() {
            summary += &tally.explain_inconclusive();
            if !tally.tolerates(SeedClass::Inconclusive) {
                return Err(TestFailure::Inconclusive {
                    summary,
                    example: Some(Box::new(example.clone())),
                });
            }
        }
        Ok(Some(format!("{summary}; {example}")))
    }

    /// Checks that a run and the replay of its recording are identical, and returns the result of the first.
    ///
    /// The outer error reports nondeterminism. The inner one is that of the first run, which is then not replayed.
    fn check_determinism(&self, spec: &RunSpec) -> Result<Result<TestRun, RunError>, TestFailure> {
        // A scripted test cannot replay a recording.
        let recording = if self.settings().is_scripted {
            RecordingPolicy::Never
        } else {
            RecordingPolicy::Always
        };
        let capture = Capture {
            recording,
            trace: true,
            ..Capture::default()
        };
        let result = self.runner.run(spec.into(), capture, Visibility::Page);
        let Ok(first) = &result else { return Ok(result) };

        if self.settings().isolation == Isolation::Thread {
            // tokio drops tasks in an order that depends on their IDs modulo a power of two. One more run and one more
            // task shift the IDs by an odd number, so that any dependence on them shows.
            let _ = self.run(spec, Capture::default());
            #[allow(clippy::disallowed_methods, reason = "the task is never run")]
            drop(tokio::task::LocalSet::new().spawn_local(async {}));
        }

        determinism::check(self, spec, &first.summary, self.determinism_remedy(first.threads))
            .map_err(|difference| TestFailure::Harness(format!("seed {} is {difference}", spec.seed)))?;
        Ok(result)
    }

    /// Returns the advice for a run whose nodes have started so many `threads`.
    fn determinism_remedy(&self, threads: u32) -> &'static str {
        match self.settings().isolation {
            Isolation::Thread => "start every task with Host::spawn, or use isolation = \"process\"",
            Isolation::Process if threads > 0 => {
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
        }
    }

    /// Replays a file. Any failure fails the test, regardless of the recorded verdict. So does a replay that is too
    /// inconclusive to show that the failure is gone.
    fn replay(&self, file: &Path, origin: fn(PathBuf) -> RunOrigin) -> Result<(), TestFailure> {
        if self.settings().is_scripted {
            return Err(TestFailure::Harness(format!(
                "a scripted test cannot replay a file; use {SEED_ENV_VAR} instead"
            )));
        }

        let recording = schism_scenario::load_recording(file)?;
        let replayed = self.run_without_failure(&recording.spec, origin(file.to_owned()))?;

        let mut doubts = replayed.outcome.inconclusive_reasons();
        let changes = recording.inputs.compare(&(&replayed.inputs).into());
        let has_changed = changes.has_system_changed || self.has_test_changed(&recording, &changes.descriptions);

        // If the recorded violation has vanished, try its faults under other schedules.
        if let Some(investigation) = investigate(self, &recording, replayed.outcome.verdict, has_changed)? {
            let name = self.settings().location.libtest_name();
            eprintln!(
                "{name}: the replay of {} has no violation; {}",
                file.display(),
                investigation.schedules
            );

            if let Some(seed) = investigation.schedules.failing_seed {
                return Err(self.reproduce_failure(&recording.spec.with_seed(seed), origin(file.to_owned())));
            }
            if let Some(doubt) = investigation.doubt {
                doubts.push(doubt);
            }
        }

        let origin = origin(file.to_owned());
        let decisive_doubt = doubts
            .iter()
            .find(|doubt| self.is_required_of_replay(doubt.requirement, &origin));
        let Some(reason) = decisive_doubt else {
            return Ok(());
        };

        let differences: String = changes
            .descriptions
            .iter()
            .take(MAX_LISTED_CHANGES)
            .map(|change| format!("; {change}"))
            .collect();
        Err(TestFailure::Harness(format!(
            "{} is inconclusive: {}{differences}",
            file.display(),
            reason.message
        )))
    }

    /// Repeats a run that has failed, and returns its failure. If it now passes, returns that it is not deterministic.
    fn reproduce_failure(&self, spec: &RunSpec, origin: RunOrigin) -> TestFailure {
        match self.run_without_failure(spec, origin) {
            Err(failure) => failure,
            Ok(_) => TestFailure::Harness(format!("seed {} is not deterministic: it failed only once", spec.seed)),
        }
    }

    /// A regression only has to show that the recorded failure is gone, because the seeds that follow provide the other
    /// evidence. No seeds follow a replay that the user has requested.
    fn is_required_of_replay(&self, requirement: UnmetRequirement, origin: &RunOrigin) -> bool {
        match requirement {
            UnmetRequirement::Reproduction => true,
            _ if self.settings().allows_inconclusive() => false,
            UnmetRequirement::RequiredLeader => true,
            _ => matches!(origin, RunOrigin::Replay(_)),
        }
    }

    /// Executes a run from a file, and returns its failure as an error.
    fn run_without_failure(&self, spec: &RunSpec, origin: RunOrigin) -> Result<RunSummary, TestFailure> {
        let visibility = if matches!(origin, RunOrigin::Replay(_)) {
            Visibility::Output
        } else {
            Visibility::Operations
        };

        let capture = Capture {
            report: self.replay_report == ReplayReport::Steps,
            ..Capture::default()
        };

        let recording_file = match &origin {
            RunOrigin::Replay(file) | RunOrigin::Regression(file) => Some(file.as_path()),
            RunOrigin::Seed { .. } => None,
        };
        let result = self.runner.run_from(recording_file, spec.into(), capture, visibility);

        let failure = |failed, details, steps| {
            TestFailure::Violation(Box::new(FailingRun {
                steps,
                ..FailingRun::new(origin, failed, details)
            }))
        };

        match result {
            Ok(run) if run.summary.outcome.verdict == Verdict::Violation => {
                let failed = FailedCheck::from_violations(&run.summary.outcome.violations);
                Err(failure(failed, run.details, run.summary.report))
            }
            Ok(run) => Ok(run.summary),
            Err(error) => Err(failure(vec![error.into_failure()?], Default::default(), None)),
        }
    }

    /// Returns `true` if the test's own code, which is part of the system, explains why a replay differs. A new build
    /// does so only if there are no `other_changes`.
    fn has_test_changed(&self, recording: &Recording, other_changes: &[String]) -> bool {
        let executable = recording.inputs.test_executable;
        let is_rebuilt = executable.is_none() || executable != hash_executable();
        let is_other_test = recording.system != self.settings().qualified_name();
        is_other_test || (is_rebuilt && other_changes.is_empty())
    }

    /// Returns the regression files for this test, sorted by name.
    fn regression_files(&self) -> Result<Vec<PathBuf>, TestFailure> {
        let Ok(entries) = std::fs::read_dir(self.regressions_dir()) else {
            return Ok(Vec::new());
        };

        let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
        files.sort();

        let name = self.settings().qualified_name();
        let mut own_files = Vec::new();
        for path in files {
            let input = schism_scenario::load_input(&path.display().to_string(), None)?;
            let Some(recording) = input.recording() else { continue };
            if recording.system == name {
                own_files.push(path);
            } else if is_missing_test(&recording.system, &self.settings().location) {
                return Err(TestFailure::Harness(format!(
                    "no test replays {}, because `{}` does not exist; set `system` in that file to the test's new name, or \
                     delete the file",
                    path.display(),
                    recording.system
                )));
            }
        }
        Ok(own_files)
    }
}
