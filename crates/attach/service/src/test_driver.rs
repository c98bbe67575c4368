//! Drives a test: replays regressions, runs the seeds, and minimizes the first failure.

use crate::coverage_summary::CoverageSummary;
use crate::failure_minimization::{FailureMinimizer, shrink_budget_from_env};
use crate::isolated_runner::{IsolatedRunner, TestRun, Visibility};
use crate::progress_line::ProgressLine;
use crate::service_adapter::TestInstance;
use crate::test_failure::{FailingRun, RunOrigin, TestFailure};
use crate::test_settings::{Isolation, JOBS_VAR, REGRESSIONS_DIR, REPLAY_VAR, ReplayReport, TestSettings};
use schism_checks::Verdict;
use schism_run::generator::create_generator;
use schism_run::{ErrorClass, RunError, UnmetRequirement};
use schism_scenario::recorded_inputs::hash_executable;
use schism_scenario::shrink::FailedCheck;
use schism_scenario::{Generator, KnownFailure, Recording, RunInput, RunSpec, SweepTolerance};
use schism_search::runner::vanished_failure::investigate;
use schism_search::runner::{Capture, RecordingPolicy, RunRequest, RunSummary, Runner, determinism};
use schism_search::shrink::TRIAL_CAPTURE;
use schism_search::sweep::{
    REPLACEMENT_OFFSET, SeedClass, SeedReport, SeedTally, SweepControl, TallyRule, describe_uncovered, sweep,
};
use schism_trace::rng::seed_range::{SEED_ENV_VAR, SeedRange};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The maximum number of changed inputs that the report of an inconclusive replay lists.
const MAX_LISTED_CHANGES: usize = 3;

/// The place of a run in the order in which a single job would run the seeds.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RunPosition {
    /// The distance from the test's first seed to the requested seed.
    offset: u64,
    /// Whether the run replaces the requested seed.
    is_replacement: bool,
}

/// A run that did not pass.
struct Problem {
    report: SeedReport,
    result: Result<TestRun, RunError>,
}

/// The results of a test's seeds.
struct SeedResults {
    tally: SeedTally,
    coverage: CoverageSummary,
    problems: BTreeMap<RunPosition, Problem>,
}

impl RunPosition {
    /// Returns the position of `seed`. A replacement has the offset of the requested seed that it replaces.
    fn new(seed: u64, first_seed: u64, is_replacement: bool) -> RunPosition {
        let requested_seed = if is_replacement {
            seed.wrapping_sub(REPLACEMENT_OFFSET)
        } else {
            seed
        };
        let offset = requested_seed.wrapping_sub(first_seed);
        RunPosition { offset, is_replacement }
    }
}

impl SeedResults {
    /// Adds the result of `seed`, and returns how the sweep should continue.
    fn add(&mut self, seed: u64, position: RunPosition, result: Result<TestRun, RunError>) -> SweepControl {
        let tally = &mut self.tally;
        let gives_up = result.as_ref().is_err_and(|error| tally.should_give_up(error));
        let report = match &result {
            Ok(run) => tally.add_outcome(&run.summary.outcome),
            // Some errors, such as a panic, are failures of the system. The others leave the seed without a verdict.
            Err(error) => match error.clone().into_failure() {
                Ok(failure) => tally.add_failure(seed, failure),
                Err(error) => tally.add_error(seed, &error),
            },
        };

        let control = match report.class {
            SeedClass::Unexpected | SeedClass::HarnessError => SweepControl::Finish,
            SeedClass::NoVerdict if gives_up => SweepControl::Finish,
            _ => report.replaced_by.map_or(SweepControl::Continue, SweepControl::Replace),
        };

        match result {
            Ok(run) if report.class == SeedClass::Expected => self.coverage.add_run(run),
            _ => {
                self.problems.insert(position, Problem { report, result });
            }
        }
        control
    }

    /// Returns the problem that fails the test, if any: the first failure, or else the first seed without a verdict.
    fn decisive_problem(&self) -> Option<(&RunPosition, &Problem)> {
        let first = |classes: &[SeedClass]| {
            self.problems
                .iter()
                .find(|(_, problem)| classes.contains(&problem.report.class))
        };

        let mut failure = first(&[SeedClass::Unexpected, SeedClass::HarnessError]);
        if self.tally.verdict() == Verdict::Violation {
            failure = failure.or(first(&[SeedClass::Unavailable]));
        }
        failure.or(first(&[SeedClass::NoVerdict]))
    }

    fn reports(&self) -> impl Iterator<Item = &SeedReport> {
        self.problems.values().map(|problem| &problem.report)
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
    pub progress: ProgressLine,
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

        // An invalid value must not go unnoticed until a seed fails.
        shrink_budget_from_env()?;
        search(self)
    }

    /// Runs the seeds of the test's scenario.
    pub(crate) fn search_seeds(&self) -> Result<(), TestFailure> {
        let is_single_seed = is_single_seed();
        let seeds =
            SeedRange::from_env(self.settings().seeds).map_err(|error| TestFailure::Harness(error.to_string()))?;
        let jobs = jobs_from_env()?;

        let instance = (self.runner.factory)(self.input.settings())?;
        let generator = create_generator(self.input.clone(), &*instance.target.cluster, &|spec| {
            self.measure(spec)
        })?;
        let rule = self.tally_rule(&generator, instance, is_single_seed);
        let run_seed = self.prepare_seed_runner(&generator, seeds.iter().start, is_single_seed)?;

        let results = self.run_seeds(seeds, jobs, rule, run_seed);
        self.check_failures(&results, &generator, seeds, jobs)?;
        self.check_evidence(&results)
    }

    /// Checks that `first_seed` is deterministic, and returns a function that gives the result of any seed.
    fn prepare_seed_runner(
        &self,
        generator: &Generator,
        first_seed: u64,
        is_single_seed: bool,
    ) -> Result<impl Fn(u64) -> Result<TestRun, RunError> + Send + Sync + use<>, TestFailure> {
        let first_spec = generator.generate(first_seed)?;
        let first_result = self.check_determinism(&first_spec)?;

        let runner = self.runner.clone();
        let seed_generator = Box::new(generator.clone());
        let visibility = if is_single_seed {
            Visibility::Output
        } else {
            Visibility::Page
        };

        Ok(move |seed: u64| {
            // The first seed has already run. It runs again only to print its output.
            if seed == first_seed && visibility != Visibility::Output {
                return first_result.clone();
            }
            let request = RunRequest::Seed(seed_generator.clone(), seed);
            runner.run(request, TRIAL_CAPTURE, visibility)
        })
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

        if is_single_seed {
            return TallyRule {
                tolerate,
                ..TallyRule::default()
            };
        }

        TallyRule {
            is_generated: generator.is_random(),
            expects_violation: false,
            tolerate,
            known_failures: instance.target.cluster.known_failures(),
            profile: generator.profile().cloned(),
        }
    }

    /// Runs the seeds until one fails.
    fn run_seeds(
        &self,
        seeds: SeedRange,
        jobs: usize,
        rule: TallyRule,
        run_seed: impl Fn(u64) -> Result<TestRun, RunError> + Send + Sync + 'static,
    ) -> SeedResults {
        let name = self.settings().libtest_name();
        let mut results = SeedResults {
            tally: SeedTally::new(rule),
            coverage: CoverageSummary::default(),
            problems: BTreeMap::new(),
        };

        // Besides the requested seeds, the tally waits for its `pending` ones. At first, those are the seeds of
        // measurements. Any that it adds later replace a requested seed.
        let measurements = results.tally.pending.clone();
        let all_seeds = seeds.iter().chain(measurements.clone());

        let never_interrupt = || SweepControl::Continue;
        sweep(all_seeds, jobs, run_seed, &never_interrupt, |seed, result| {
            let is_replacement = results.tally.pending.contains(&seed) && !measurements.contains(&seed);
            let position = RunPosition::new(seed, seeds.iter().start, is_replacement);

            let result = result.unwrap_or_else(|panic| Err(RunError::new(ErrorClass::Internal, panic)));
            let control = results.add(seed, position, result);

            let completed = results.tally.requested_seeds();
            self.progress
                .show(&format!("{name}: {completed} of {} seeds", seeds.count()));
            control
        });
        results
    }

    /// Returns the first failure after minimizing it or, if there is none, the first seed without a verdict.
    fn check_failures(
        &self,
        results: &SeedResults,
        generator: &Generator,
        seeds: SeedRange,
        jobs: usize,
    ) -> Result<(), TestFailure> {
        let Some((position, Problem { report, result })) = results.decisive_problem() else {
            return Ok(());
        };
        if matches!(report.class, SeedClass::HarnessError | SeedClass::NoVerdict) {
            return Err(TestFailure::Harness(report.to_string()));
        }

        // A program may meet a source of nondeterminism only under some seeds.
        let spec = generator.generate(report.seed)?;
        let has_processes = result.as_ref().is_ok_and(|run| run.summary.inputs.has_processes());
        let is_already_checked = report.seed == seeds.iter().start;
        if has_processes && !is_already_checked {
            self.check_determinism(&spec)??;
        }

        // This is the `n` of "n of m seeds" in the report.
        let ordinal = position.offset.saturating_add(1).min(seeds.count());
        let origin = RunOrigin::Seed {
            seed: report.seed,
            count: ordinal,
            seeds: seeds.count(),
        };
        let minimizer = FailureMinimizer {
            runner: &self.runner,
            input: &self.input,
            progress: &self.progress,
        };
        let failing = minimizer.process_failure(origin, &spec, result.clone(), jobs)?;
        Err(TestFailure::Violation(Box::new(failing)))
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

        determinism::check(self, spec, &first.summary, self.determinism_remedy(first))
            .map_err(|difference| TestFailure::Harness(format!("seed {} is {difference}", spec.seed)))?;
        Ok(result)
    }

    fn determinism_remedy(&self, run: &TestRun) -> &'static str {
        match self.settings().isolation {
            Isolation::Thread => "start every task with Host::spawn, or use isolation = \"process\"",
            Isolation::Process if run.threads > 0 => {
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
            let name = self.settings().libtest_name();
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

        let decisive_doubt = doubts
            .iter()
            .find(|doubt| self.is_required_of_replay(doubt.requirement));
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

    /// A replay only has to show that the recorded failure is gone. The seeds that follow provide the other evidence.
    fn is_required_of_replay(&self, requirement: UnmetRequirement) -> bool {
        match requirement {
            UnmetRequirement::Reproduction => true,
            UnmetRequirement::RequiredLeader => !self.settings().allows_inconclusive(),
            _ => false,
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

        let failure = |failed, details, steps| {
            TestFailure::Violation(Box::new(FailingRun {
                origin,
                failed,
                details,
                steps,
                minimized: None,
                saved: None,
            }))
        };

        match self.runner.run(spec.into(), capture, visibility) {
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
        let dir = Path::new(self.settings().location.manifest_dir).join(REGRESSIONS_DIR);
        let Ok(entries) = std::fs::read_dir(&dir) else {
            return Ok(Vec::new());
        };

        let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
        files.sort();

        let name = self.settings().qualified_name();
        let mut own_files = Vec::new();
        for path in files {
            let input = schism_scenario::load_input(&path.display().to_string(), None)?;
            if input.recording().is_some_and(|recording| recording.system == name) {
                own_files.push(path);
            }
        }
        Ok(own_files)
    }
}

fn is_single_seed() -> bool {
    std::env::var_os(SEED_ENV_VAR).is_some()
}

/// Returns the number of concurrent runs. Defaults to 1, because `cargo test` already runs tests in parallel.
fn jobs_from_env() -> Result<usize, TestFailure> {
    let Ok(text) = std::env::var(JOBS_VAR) else {
        return Ok(1);
    };
    match text.parse() {
        Ok(jobs) if jobs > 0 => Ok(jobs),
        _ => Err(TestFailure::Harness(format!(
            "invalid {JOBS_VAR} value `{text}`: expected a positive integer"
        ))),
    }
}

/// Returns `target/schism`, located relative to the test executable.
pub(crate) fn output_dir() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let deps = executable
        .ancestors()
        .find(|path| path.file_name().is_some_and(|name| name == "deps"));
    let target = deps.and_then(|deps| deps.parent()?.parent());
    target.unwrap_or(Path::new("target")).join("schism")
}
