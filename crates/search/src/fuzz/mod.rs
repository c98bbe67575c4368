//! Searches for failures: runs one seed after another, and tracks what each shows for the first time.
//!
//! Results are reported in the order of the runs, so they do not depend on the number of jobs.

mod coverage_features;

use coverage_features::RunFeatures;
use schism::check::CheckName;
use schism::rng::seed_range::SeedShard;
use schism::run::{RunError, RunOptions, System, Verdict, run};
use schism::scenario::Scenario;
use schism_commands::DeterminismSample;
use schism_core::fault::nemesis::Nemesis;
use schism_core::fault::pattern::FaultPattern;
use schism_core::sweep::{SeedResult, SweepConfig, SweepControl, sweep_unordered};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The distance between the seeds with which two searches start.
const SEARCH_STRIDE: u64 = 1_000_000_000;

/// The configuration of a search.
#[derive(Debug, Clone)]
pub(crate) struct FuzzConfig {
    /// The scenarios, which take turns. An adaptive one must have its profile.
    pub scenarios: Vec<Scenario>,
    pub system: System,
    /// The number of the search, from which the seeds of its runs follow.
    pub seed: u64,
    /// The part of the search that this process runs.
    pub shard: SeedShard,
    pub options: RunOptions,
}

/// Cumulative statistics of a search.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct FuzzProgress {
    /// The number of completed runs.
    pub runs: u64,
    /// The total simulated time, in seconds.
    pub simulated_s: f64,
    /// The number of distinct coverage features reached.
    pub features: u64,
    /// The number of runs in which a check failed.
    pub violations: u64,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs that ended without a verdict.
    pub errors: u64,
    /// The seeds of the runs that differed when they were repeated.
    pub nondeterministic_seeds: Vec<u64>,
}

/// The result of one run.
#[derive(Debug)]
pub(crate) enum FuzzResult {
    /// No check failed.
    NoViolation,
    /// A check failed.
    Violation {
        /// The distinct checks that failed, in priority order.
        checks: Vec<CheckName>,
        /// The explanation of the first violation.
        summary: String,
        recording: Box<Scenario>,
    },
    /// The run has no verdict.
    Error(String),
}

/// A search, with the results of the runs so far.
pub(crate) struct Fuzzer {
    pub config: FuzzConfig,
    pub progress: FuzzProgress,
    /// The descriptions of the features that are new since the caller last took them.
    pub news: Vec<String>,
    /// The number of processes that have met each assertion that should be met.
    pub sometimes: BTreeMap<String, u64>,
    features: BTreeSet<u64>,
}

struct RunFeedback {
    result: FuzzResult,
    verdict: Verdict,
    simulated_s: f64,
    features: RunFeatures,
    sometimes: BTreeMap<String, u64>,
    /// The seed, if the run differed when it was repeated.
    nondeterministic_seed: Option<u64>,
}

impl FuzzConfig {
    /// Returns the scenario and the seed of the run with this number.
    pub(crate) fn input(&self, number: u64) -> (Scenario, u64) {
        let number = number.wrapping_mul(self.shard.of).wrapping_add(self.shard.index - 1);
        let count = self.scenarios.len() as u64;
        let scenario = &self.scenarios[(number % count) as usize];
        let is_adaptive = scenario.swarm.as_ref().is_some_and(|swarm| swarm.adaptive);
        let scenario =
            if is_adaptive || (number / count).is_multiple_of(2) { scenario.clone() } else { with_sequences(scenario) };
        (scenario, self.seed.wrapping_mul(SEARCH_STRIDE).wrapping_add(number).wrapping_add(1))
    }
}

/// Adds random sequences to a scenario that is not adaptive. They use its own kinds of fault and its own ranges, because a
/// system may not tolerate others.
fn with_sequences(scenario: &Scenario) -> Scenario {
    let (until_ms, start_ms) = (scenario.timing.duration_ms, scenario.workload.start_ms);
    let own = Nemesis { faults: 0, start_ms, until_ms, min_ms: 1, max_ms: 1, ..Nemesis::default() };
    let mut nemesis = scenario.nemesis.clone().unwrap_or(own);
    nemesis.patterns.push(FaultPattern::RandomSequence);
    Scenario { nemesis: Some(nemesis), ..scenario.clone() }
}

impl Fuzzer {
    pub(crate) fn new(config: FuzzConfig) -> Fuzzer {
        let (progress, news, sometimes, features) = Default::default();
        Fuzzer { config, progress, news, sometimes, features }
    }

    /// Runs up to `runs` runs, and passes the result of each to `on_result`. `poll_control` is called regularly.
    pub(crate) fn run(
        &mut self,
        runs: u64,
        pool: &SweepConfig,
        poll_control: &dyn Fn() -> SweepControl,
        mut on_result: impl FnMut(&mut Fuzzer, FuzzResult) -> SweepControl,
    ) {
        let (config, mut waiting) = (self.config.clone(), BTreeMap::new());
        let job = move |number| run_one(&config, number);
        sweep_unordered(0..runs, pool, job, poll_control, |number, result| {
            waiting.insert(number, result);
            let mut control = SweepControl::Continue;
            while control != SweepControl::Stop
                && let Some(result) = waiting.remove(&self.progress.runs)
            {
                let result = self.add_result(result);
                control = control.max(on_result(self, result));
            }
            control
        });
    }

    fn add_result(&mut self, result: SeedResult<Result<RunFeedback, RunError>>) -> FuzzResult {
        self.progress.runs += 1;
        let message = match result {
            SeedResult::Completed(Ok(feedback)) => return self.add_feedback(feedback),
            SeedResult::Completed(Err(error)) => error.to_string(),
            SeedResult::Panicked(message) => message,
            SeedResult::Hung => "the run made no progress within --seed-timeout".to_owned(),
        };
        self.progress.errors += 1;
        FuzzResult::Error(message)
    }

    fn add_feedback(&mut self, feedback: RunFeedback) -> FuzzResult {
        let RunFeedback { result, verdict, simulated_s, features, sometimes, nondeterministic_seed } = feedback;
        let new = features.into_iter().filter(|(feature, _)| self.features.insert(*feature));
        self.news.extend(new.filter_map(|(_, description)| description));
        sometimes.into_iter().for_each(|(message, count)| *self.sometimes.entry(message).or_default() += count);
        self.progress.features = self.features.len() as u64;
        self.progress.simulated_s += simulated_s;
        self.progress.violations += u64::from(verdict == Verdict::Violation);
        self.progress.inconclusive += u64::from(verdict == Verdict::Inconclusive);
        self.progress.nondeterministic_seeds.extend(nondeterministic_seed);
        result
    }
}

fn run_one(config: &FuzzConfig, number: u64) -> Result<RunFeedback, RunError> {
    let (scenario, seed) = config.input(number);
    let run_seed = || run(&scenario, config.system, seed, &config.options);
    let run = run_seed()?;
    let is_nondeterministic = DeterminismSample::EveryFiftieth.contains(number)
        && !run_seed().is_ok_and(|again| again.outcome.digest == run.outcome.digest);
    let nondeterministic_seed = is_nondeterministic.then_some(seed);
    let (violations, mut seen) = (&run.outcome.violations, BTreeSet::new());
    let result = violations.first().map_or(FuzzResult::NoViolation, |first| FuzzResult::Violation {
        checks: violations.iter().map(|violation| violation.check).filter(|check| seen.insert(*check)).collect(),
        summary: first.certificate.explanation.clone(),
        recording: Box::new(run.to_recording()),
    });
    let features = coverage_features::extract_features(&run);
    let (verdict, simulated_s) = (run.outcome.verdict, run.outcome.simulated_s);
    Ok(RunFeedback { result, verdict, simulated_s, features, sometimes: run.outcome.sometimes, nondeterministic_seed })
}
