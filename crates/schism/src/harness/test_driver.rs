//! Drives a test: replays regressions, runs the seeds, and minimizes the first failure.

use super::coverage_summary::CoverageSummary;
use super::failure_minimization::shrink_budget_from_env;
use super::isolated_runner::{IsolatedRunner, TestRun, Visibility};
use super::progress_line::ProgressLine;
use super::service_adapter::TestInstance;
use super::test_failure::{FailingRun, RunOrigin, TestFailure};
use super::test_settings::{Isolation, JOBS_VAR, REPLAY_VAR, TestSettings};
use crate::rng::seed_range::{SEED_ENV_VAR, SeedRange};
use crate::run::{ErrorClass, RunError, UnmetRequirement, Verdict};
use crate::scenario::recorded_inputs::hash_executable;
use crate::scenario::{self, Generator, KnownFailure, Recording, RunInput, RunSpec, SweepTolerance, SystemProfile};
use crate::shrink::{FailedCheck, TRIAL_CAPTURE};
use schism_core::plan::create_generator;
use schism_core::runner::vanished_failure::investigate;
use schism_core::runner::{Capture, RecordingPolicy, RunRequest, RunSummary, Runner, determinism};
use schism_core::sweep::{
    REPLACEMENT_OFFSET, SeedClass, SeedReport, SeedTally, SweepControl, TallyRule, describe_uncovered, sweep,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory of regression files, relative to the package root.
pub(super) const REGRESSIONS_DIR: &str = "sims/regressions";

/// The results of a test's seeds.
struct SeedResults {
    tally: SeedTally,
    coverage: CoverageSummary,
    /// The runs that did not pass, in the order in which a single job would run them. The key is the offset of the
    /// requested seed, and whether the run is its replacement.
    problems: BTreeMap<(u64, bool), (SeedReport, Result<TestRun, RunError>)>,
}

/// Executes all runs of one test.
pub(super) struct TestDriver {
    pub runner: Arc<IsolatedRunner>,
    pub input: RunInput,
    pub progress: ProgressLine,
}

impl Runner for TestDriver {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        Ok(self.runner.run(spec.into(), capture, Visibility::Hidden)?.summary)
    }
}

impl TestDriver {
    pub(super) fn settings(&self) -> &TestSettings {
        &self.runner.settings
    }

    /// Runs the saved regressions and then the seeds, stopping at the first failure.
    pub(crate) fn run_test(&self) -> Result<(), TestFailure> {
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
        // An invalid value must not go unnoticed until a seed fails.
        shrink_budget_from_env()?;

        let instance = (self.runner.factory)(self.input.settings())?;
        let generator = create_generator(self.input.clone(), &*instance.target.cluster, self)?;
        let rule = self.tally_rule(&generator, instance, is_single_seed);

        let first_seed = seeds.iter().start;
        let first = self.check_determinism(&generator.generate(first_seed)?)?;

        let runner = self.runner.clone();
        let seed_generator = Box::new(generator.clone());
        let visibility = if is_single_seed {
            Visibility::Output
        } else {
            Visibility::Page
        };
        let run_seed = move |seed| {
            // The first seed has already run, but has not printed its output.
            if seed == first_seed && !is_single_seed {
                return first.clone();
            }
            runner.run(
                RunRequest::Seed(seed_generator.clone(), seed),
                TRIAL_CAPTURE,
                visibility,
            )
        };

        let results = self.run_seeds(seeds, jobs, rule, run_seed);
        self.check_failures(&results, &generator, seeds, jobs)?;
        self.check_evidence(&results)
    }

    /// Returns the rule for the verdict. Limitations that are declared for the test take precedence over those of the
    /// system. A seed that the user has requested alone is judged alone, and no failure is excused.
    fn tally_rule(&self, generator: &Generator, instance: TestInstance, is_single_seed: bool) -> TallyRule {
        let of_test = self.input.settings().expect.get(&self.settings().qualified_name());
        let mut tolerate = of_test
            .and_then(|expectation| expectation.tolerate.clone())
            .or(instance.tolerate);
        if let Some(percent) = self.settings().inconclusive_percent {
            tolerate
                .get_or_insert_with(SweepTolerance::default)
                .inconclusive_percent = percent;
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
        let mut tally = SeedTally::new(rule);
        let mut coverage = CoverageSummary::default();
        let mut problems = BTreeMap::new();

        let measurements = tally.pending.clone();
        sweep(
            seeds.iter().chain(measurements.clone()),
            jobs,
            run_seed,
            &|| SweepControl::Continue,
            |seed, result| {
                let is_replacement = tally.pending.contains(&seed) && !measurements.contains(&seed);
                let requested = if is_replacement {
                    seed.wrapping_sub(REPLACEMENT_OFFSET)
                } else {
                    seed
                };
                let position = (requested.wrapping_sub(seeds.iter().start), is_replacement);

                let result = result.unwrap_or_else(|panic| Err(RunError::new(ErrorClass::Internal, panic)));
                let gives_up = result.as_ref().is_err_and(|error| tally.should_give_up(error));
                let report = match &result {
                    Ok(run) => tally.add_outcome(&run.summary.outcome),
                    Err(error) => match error.clone().into_failure() {
                        Ok(failure) => tally.add_failure(seed, failure),
                        Err(error) => tally.add_error(seed, &error),
                    },
                };

                let name = self.settings().libtest_name();
                self.progress.show(&format!(
                    "{name}: {} of {} seeds",
                    tally.requested_seeds(),
                    seeds.count()
                ));

                let control = match report.class {
                    SeedClass::Unexpected | SeedClass::HarnessError => SweepControl::Finish,
                    SeedClass::NoVerdict if gives_up => SweepControl::Finish,
                    _ => report.replaced_by.map_or(SweepControl::Continue, SweepControl::Replace),
                };
                match result {
                    Ok(run) if report.class == SeedClass::Expected => coverage.add_run(run),
                    _ => _ = problems.insert(position, (report, result)),
                }
                control
            },
        );
        SeedResults {
            tally,
            coverage,
            problems,
        }
    }

    /// Returns the first failure after minimizing it or, if there is none, the first seed without a verdict.
    fn check_failures(
        &self,
        results: &SeedResults,
        generator: &Generator,
        seeds: SeedRange,
        jobs: usize,
    ) -> Result<(), TestFailure> {
        let first = |classes: &[SeedClass]| {
            results
                .problems
                .iter()
                .find(|(_, (report, _))| classes.contains(&report.class))
        };

        let mut failure = first(&[SeedClass::Unexpected, SeedClass::HarnessError]);
        if results.tally.verdict() == Verdict::Violation {
            failure = failure.or(first(&[SeedClass::Unavailable]));
        }
        let Some(((offset, _), (report, result))) = failure.or(first(&[SeedClass::NoVerdict])) else {
            return Ok(());
        };
        if matches!(report.class, SeedClass::HarnessError | SeedClass::NoVerdict) {
            return Err(TestFailure::Harness(report.to_string()));
        }

        // A program may meet a source of nondeterminism only under some seeds.
        let spec = generator.generate(report.seed)?;
        let has_processes = result.as_ref().is_ok_and(|run| run.summary.inputs.has_processes());
        if has_processes && report.seed != seeds.iter().start {
            self.check_determinism(&spec)??;
        }

        let count = offset.saturating_add(1).min(seeds.count());
        let origin = RunOrigin::Seed {
            seed: report.seed,
            count,
            seeds: seeds.count(),
        };
        Err(TestFailure::Violation(Box::new(self.process_failure(
            origin,
            &spec,
            result.clone(),
            jobs,
        )?)))
    }

    /// Checks that seeds without a failure amount to a pass, and prints their summary if they do.
    fn check_evidence(&self, results: &SeedResults) -> Result<(), TestFailure> {
        let SeedResults {
            tally,
            coverage,
            problems,
        } = results;
        let first = |class: SeedClass| {
            problems
                .values()
                .map(|(report, _)| report)
                .find(|report| report.class == class)
        };

        let mut notes = Vec::new();
        notes.extend(first(SeedClass::Unavailable).map(SeedReport::to_string));
        if let Some(example) = first(SeedClass::Inconclusive).or(first(SeedClass::InconclusiveByChance)) {
            let is_allowed = self.settings().allows_inconclusive();
            let limit = if is_allowed {
                String::new()
            } else {
                tally.explain_inconclusive()
            };
            let summary = format!(
                "{} of {} seeds were inconclusive{limit}",
                tally.inconclusive, tally.seeds
            );
            if !tally.tolerates(SeedClass::Inconclusive) && !is_allowed {
                return Err(TestFailure::Inconclusive {
                    summary,
                    example: Some(Box::new(example.clone())),
                });
            }
            notes.push(format!("{summary}; {example}"));
        }
        if let Some(summary) = tally
            .describe_missing_evidence()
            .filter(|_| !self.settings().allows_inconclusive())
        {
            return Err(TestFailure::Inconclusive { summary, example: None });
        }

        for known @ KnownFailure { symptom, because } in &tally.rule.known_failures {
            let has_symptom = |report: &&SeedReport| report.symptoms.iter().any(|own| known.matches(own));
            let count = problems.values().map(|(report, _)| report).filter(has_symptom).count();
            notes.push(format!(
                "Known failure `{symptom}` in {count} of {} seeds: {because}",
                tally.seeds
            ));
        }
        notes.extend(
            tally
                .rule
                .profile
                .iter()
                .flat_map(SystemProfile::notes)
                .map(|note| format!("Measurement: {note}")),
        );
        let uncovered = describe_uncovered(&tally.settings.uncovered());
        notes.extend((!uncovered.is_empty()).then(|| format!("Settings {uncovered}")));

        // A scripted test covers what its author has chosen.
        if !self.settings().is_scripted {
            notes.extend(
                tally
                    .untested
                    .describe_checks()
                    .iter()
                    .map(|checks| format!("No evidence for {checks}")),
            );
            notes.extend(
                tally
                    .untested
                    .describe_faults()
                    .iter()
                    .map(|fault| format!("Not tested: {fault}")),
            );
        }
        coverage.print_summary(self.settings(), &notes);
        Ok(())
    }

    /// Checks that a run and the replay of its recording are identical, and returns the result of the first.
    fn check_determinism(&self, spec: &RunSpec) -> Result<Result<TestRun, RunError>, TestFailure> {
        // A scripted test cannot replay a recording.
        let recording = if self.settings().is_scripted {
            RecordingPolicy::Never
        } else {
            RecordingPolicy::Always
        };
        let result = self.runner.run(
            spec.into(),
            Capture {
                recording,
                trace: true,
                measurement: false,
            },
            Visibility::Page,
        );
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

    /// Replays a file. Any failure fails the test, regardless of the recorded verdict.
    fn replay(&self, file: &Path, origin: fn(PathBuf) -> RunOrigin) -> Result<(), TestFailure> {
        if self.settings().is_scripted {
            return Err(TestFailure::Harness(format!(
                "a scripted test cannot replay a file; use {SEED_ENV_VAR} instead"
            )));
        }
        let recording = scenario::load_recording(file)?;
        let replayed = self.run_without_failure(&recording.spec, origin(file.to_owned()))?;

        let mut reasons = replayed.outcome.inconclusive_reasons();
        let changes = recording.inputs.compare(&(&replayed.inputs).into());
        let has_changed = changes.has_system_changed || self.has_test_changed(&recording, &changes.descriptions);

        if let Some(investigation) = investigate(self, &recording, replayed.outcome.verdict, has_changed)? {
            let name = self.settings().libtest_name();
            eprintln!(
                "{name}: the replay of {} has no violation; {}",
                file.display(),
                investigation.schedules
            );

            if let Some(seed) = investigation.schedules.failing_seed {
                self.run_without_failure(&recording.spec.with_seed(seed), origin(file.to_owned()))?;
                return Err(TestFailure::Harness(format!(
                    "seed {seed} is not deterministic: it failed only once"
                )));
            }
            reasons.extend(investigation.doubt);
        }

        // The seeds that follow provide the evidence. A replay only has to show that the recorded failure is gone.
        let Some(reason) = reasons.iter().find(|reason| match reason.requirement {
            UnmetRequirement::RequiredLeader => !self.settings().allows_inconclusive(),
            requirement => requirement == UnmetRequirement::Reproduction,
        }) else {
            return Ok(());
        };
        let differences: String = changes
            .descriptions
            .iter()
            .take(3)
            .map(|change| format!("; {change}"))
            .collect();
        Err(TestFailure::Harness(format!(
            "{} is inconclusive: {}{differences}",
            file.display(),
            reason.message
        )))
    }

    /// Executes a run from a file, and returns its failure as an error.
    fn run_without_failure(&self, spec: &RunSpec, origin: RunOrigin) -> Result<RunSummary, TestFailure> {
        let visibility = if matches!(origin, RunOrigin::Replay(_)) {
            Visibility::Output
        } else {
            Visibility::Operations
        };
        let (failed, details) = match self.runner.run(spec.into(), Capture::default(), visibility) {
            Ok(run) if run.summary.outcome.verdict != Verdict::Violation => return Ok(run.summary),
            Ok(run) => (
                FailedCheck::from_violations(&run.summary.outcome.violations),
                run.details,
            ),
            Err(error) => (vec![error.into_failure()?], Default::default()),
        };
        Err(TestFailure::Violation(Box::new(FailingRun {
            origin,
            failed,
            details,
            minimized: None,
            saved: None,
        })))
    }

    /// Returns `true` if the test's own code, which is part of the system, explains why a replay differs. A new build
    /// does so only if there are no `other_changes`.
    fn has_test_changed(&self, recording: &Recording, other_changes: &[String]) -> bool {
        let executable = recording.inputs.test_executable;
        let is_rebuilt = executable.is_none() || executable != hash_executable();
        recording.system != self.settings().qualified_name() || is_rebuilt && other_changes.is_empty()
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
        let belongs_to_test = |path: &PathBuf| -> Result<bool, TestFailure> {
            let input = scenario::load_input(&path.display().to_string(), None)?;
            Ok(input
                .recording()
                .is_some_and(|recording| recording.system == self.settings().qualified_name()))
        };
        files
            .into_iter()
            .filter_map(|path| {
                belongs_to_test(&path)
                    .map(|belongs| belongs.then_some(path))
                    .transpose()
            })
            .collect()
    }
}

/// Returns the number of concurrent runs. Defaults to 1, because `cargo test` already runs tests in parallel.
fn jobs_from_env() -> Result<usize, String> {
    match std::env::var(JOBS_VAR) {
        Err(_) => Ok(1),
        Ok(text) => match text.parse() {
            Ok(jobs) if jobs > 0 => Ok(jobs),
            _ => Err(format!(
                "invalid {JOBS_VAR} value `{text}`: expected a positive integer"
            )),
        },
    }
}

/// Returns `target/schism`, located relative to the test executable.
pub(super) fn output_dir() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let deps = executable
        .ancestors()
        .find(|path| path.file_name().is_some_and(|name| name == "deps"));
    let target = deps.and_then(|deps| deps.parent()?.parent());
    target
        .map_or_else(|| PathBuf::from("target"), Path::to_owned)
        .join("schism")
}
