//! Coverage-guided fuzzing of fault schedules.
//!
//! Most random seeds repeat behaviour that earlier seeds have already covered. The fuzzer instead keeps the schedules
//! whose runs reached new coverage and mutates them, as AFL does for inputs and ModelFuzz and Mallory do for
//! distributed systems. A failing run is saved as an ordinary recording.
//!
//! The result depends only on the scenarios, system, seed and number of runs. Candidates are generated in fixed-size
//! batches and their results are processed in order, regardless of the number of jobs.
//!
//! * [`coverage_features`]: extracts coverage features from a run.
//! * [`schedule_mutation`]: mutates schedules.
//! * `starting_scenarios`: divides the runs among the starting scenarios.
//! * `predefined_fault_sequences`: generates fault sequences that are likely to expose bugs.
//! * `fault_filter`: excludes faults that cannot affect the system.

pub(crate) mod coverage_features;
mod fault_filter;
mod predefined_fault_sequences;
pub(crate) mod schedule_mutation;
mod starting_scenarios;

pub(crate) use starting_scenarios::default_scenarios;

use fault_filter::FaultFilter;
use schism::check::CheckName;
use schism::fault::nemesis_ranges::NemesisRanges;
use schism::fault::sampler::FaultParameterSampler;
use schism::rng::seed_range::SeedRange;
use schism::run::System;
use schism::run::{RunOptions, Verdict, create_target, run};
use schism::scenario::Scenario;
use schism::sweep::{SeedResult, SweepConfig, sweep};
use serde::Serialize;
use starting_scenarios::StartingScenario;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of candidates generated before any of their results are processed. This is a constant so that the result
/// does not depend on the number of jobs.
const BATCH_SIZE: u64 = 8;
/// One in this many candidates is generated from a random seed, to explore schedules that mutation cannot reach. The
/// first candidate of each scenario is always generated this way.
const FRESH_ONE_IN: u64 = 8;
/// One in this many of the remaining candidates uses predefined fault sequences. The second candidate of each scenario
/// always uses them.
const SEQUENCED_ONE_IN: u64 = 2;
/// One in this many of the remaining candidates is a fresh schedule with several triggered faults added. A single
/// triggered fault would not be enough, because each fault waits for only one of many possible events.
const TRIGGERED_ONE_IN: u64 = 3;
/// The factor by which the timeout is extended when a timed-out run is retried alone.
const RETRY_TIMEOUT_FACTOR: u32 = 4;

/// The configuration of a [`Fuzzer`].
#[derive(Debug, Clone)]
pub(crate) struct FuzzConfig {
    /// The starting scenarios. Scenarios that yield more new coverage get more runs.
    pub scenarios: Vec<Scenario>,
    /// The system under test.
    pub system: System,
    /// The seed for all random choices of the fuzzer.
    pub seed: u64,
    /// Run options, including the checker budget.
    pub options: RunOptions,
    /// Whether to disable coverage guidance and use random seeds, as a baseline.
    pub random: bool,
}

/// A schedule in the corpus.
struct CorpusEntry {
    scenario: Arc<Scenario>,
    features: Vec<u64>,
    /// The number of times that this entry has been mutated.
    mutation_count: u64,
}

/// A schedule that is waiting to be run.
#[derive(Clone)]
struct Candidate {
    /// The index of the starting scenario from which the schedule derives.
    start_index: usize,
    scenario: Arc<Scenario>,
}

/// Cumulative statistics of a fuzzing session.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct FuzzProgress {
    /// The number of completed runs.
    pub runs: u64,
    /// The total simulated time, in seconds.
    pub simulated_s: f64,
    /// The number of distinct coverage features reached.
    pub features: u64,
    /// The number of distinct pairs of coverage points hit within one run.
    pub coverage_pairs: u64,
    /// The number of schedules in the corpus.
    pub corpus: u64,
    /// The number of runs in which a check failed.
    pub violations: u64,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs in which the harness panicked or rejected the schedule.
    pub panics: u64,
    /// The number of runs that timed out, and timed out again when retried alone with a longer limit.
    pub hangs: u64,
    /// The number of runs that timed out once but completed on retry, which indicates a slow or busy machine.
    pub retried: u64,
}

/// A run in which a check failed.
#[derive(Debug, Clone)]
pub(crate) struct FailingRun {
    /// The zero-based index of the run.
    pub run: u64,
    /// The distinct checks that failed, in priority order.
    pub checks: Vec<CheckName>,
    /// A one-sentence summary of the first violation.
    pub summary: String,
    /// The recording of the run.
    pub recorded: Scenario,
}

/// A run that has no verdict because the harness failed.
#[derive(Debug, Clone)]
pub(crate) struct HarnessError {
    /// The zero-based index of the run.
    pub run: u64,
    /// A short description of the error.
    pub message: String,
    /// The schedule that caused the error.
    pub scenario: Scenario,
}

/// An event reported while the fuzzer runs.
#[derive(Debug, Clone)]
pub(crate) enum FuzzEvent {
    /// A check failed.
    Failure(FailingRun),
    /// The harness panicked, hung or rejected the schedule.
    HarnessError(HarnessError),
}

/// The verdict and coverage of one run.
#[derive(PartialEq)]
struct RunFeedback {
    verdict: Verdict,
    simulated_s: f64,
    features: Vec<u64>,
    pairs: Vec<u64>,
    fault_filter: FaultFilter,
    failure: Option<(Vec<CheckName>, String, Box<Scenario>)>,
}

/// A coverage-guided fuzzer for fault schedules.
pub(crate) struct Fuzzer {
    system: System,
    seed: u64,
    options: RunOptions,
    random: bool,
    starts: Vec<StartingScenario>,
    /// The number of runs that reached each feature.
    feature_counts: BTreeMap<u64, u64>,
    pairs: BTreeSet<u64>,
    fault_filter: FaultFilter,
    progress: FuzzProgress,
}

/// The error returned when a starting scenario is a recording.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot fuzz {0}: it is a recorded run; use the scenario from which it was recorded")]
pub(crate) struct RecordedScenarioError(pub String);

impl Fuzzer {
    /// Creates a fuzzer with an empty corpus.
    ///
    /// # Errors
    /// Returns an error if any scenario is a recorded run.
    ///
    /// # Panics
    /// Panics if there are no scenarios.
    pub(crate) fn new(config: FuzzConfig) -> Result<Fuzzer, RecordedScenarioError> {
        let FuzzConfig { scenarios, system, seed, options, random } = config;
        assert!(!scenarios.is_empty(), "the fuzzer needs at least one scenario");
        if let Some(recorded) = scenarios.iter().find(|scenario| scenario.explicit.is_some()) {
            return Err(RecordedScenarioError(recorded.name.clone()));
        }
        let capabilities = || create_target(&scenarios[0], system, seed).cluster.capabilities();
        let fault_filter = if random { FaultFilter::default() } else { capabilities().into() };
        let mut starts: Vec<StartingScenario> = scenarios.into_iter().map(StartingScenario::new).collect();
        starts.iter_mut().for_each(|start| start.restrict(fault_filter));
        let (feature_counts, pairs, progress) = Default::default();
        Ok(Fuzzer { system, seed, options, random, starts, feature_counts, pairs, fault_filter, progress })
    }

    /// Returns the statistics so far.
    pub(crate) fn progress(&self) -> &FuzzProgress {
        &self.progress
    }

    /// Runs batches of candidates and passes each failing run or harness error to `on_event`, in order.
    ///
    /// Stops when either `on_event` or `should_continue` returns `false`. `should_continue` is called before each
    /// batch.
    pub(crate) fn run(
        &mut self,
        pool: &SweepConfig,
        mut should_continue: impl FnMut(&FuzzProgress) -> bool,
        mut on_event: impl FnMut(FuzzEvent) -> bool,
    ) {
        let mut is_running = true;
        while is_running && should_continue(&self.progress) {
            let candidates: Vec<Candidate> =
                (0..BATCH_SIZE).map(|index| self.generate_candidate(self.progress.runs + index)).collect();
            let (system, options, batch) = (self.system, self.options, candidates.clone());
            let job = move |index: u64| run_candidate(&batch[index as usize].scenario, system, &options);
            sweep(SeedRange::with_count(BATCH_SIZE), pool, job, |index, result| {
                // Ignore the rest of the batch once the caller has asked to stop.
                if is_running {
                    let candidate = &candidates[index as usize];
                    let result = if result == SeedResult::Hung {
                        self.retry_timed_out(&candidate.scenario, pool)
                    } else {
                        result
                    };
                    is_running = self.process_result(candidate, result).is_none_or(&mut on_event);
                }
            });
        }
    }

    /// Retries a candidate that timed out. The timeout uses the wall clock, so a correct run can exceed it on a busy
    /// machine.
    fn retry_timed_out(
        &mut self,
        candidate: &Arc<Scenario>,
        pool: &SweepConfig,
    ) -> SeedResult<Result<RunFeedback, String>> {
        let retry_pool = SweepConfig { jobs: 1, seed_timeout: pool.seed_timeout * RETRY_TIMEOUT_FACTOR };
        let (system, options, scenario) = (self.system, self.options, candidate.clone());
        let mut retry_result = SeedResult::Hung;
        sweep(
            SeedRange::with_count(1),
            &retry_pool,
            move |_| run_candidate(&scenario, system, &options),
            |_, result| retry_result = result,
        );
        self.progress.retried += u64::from(retry_result != SeedResult::Hung);
        retry_result
    }

    /// Generates the candidate for run `number`.
    fn generate_candidate(&mut self, number: u64) -> Candidate {
        let start_index = (0..self.starts.len())
            .min_by_key(|index| self.starts[*index].scheduling_cost())
            .expect("the fuzzer should have at least one scenario");
        let start = &mut self.starts[start_index];
        start.runs += 1;
        let scenario = &start.scenario;
        // Use the same stride between starting seeds as `schism bugs`.
        let seed = self.seed.wrapping_mul(1_000_000).wrapping_add(number);
        let to_explicit = |scenario: &Scenario| scenario.to_explicit(self.system.name(), seed);
        let fresh = || to_explicit(scenario);
        let (topology, ranges) = (scenario.topology(), NemesisRanges::default());
        let mut sampler =
            FaultParameterSampler::with_stream_name(&format!("hunt {number}"), &topology, &ranges, self.seed);
        // A single node cannot be partitioned.
        let generated = if self.random || topology.node_count == 1 || start.runs == 1 || sampler.one_in(FRESH_ONE_IN) {
            None
        } else if start.runs == 2 || sampler.one_in(SEQUENCED_ONE_IN) {
            start.mutator.generate_sequences(
                &to_explicit(&predefined_fault_sequences::with_adjusted_workload(
                    &scenario.sample_for_seed(seed),
                    &mut sampler,
                )),
                &mut sampler,
            )
        } else if start.corpus.is_empty() || sampler.one_in(TRIGGERED_ONE_IN) {
            start.mutator.add_triggered_faults(&fresh(), &mut sampler)
        } else {
            let index = start.select_entry(&self.feature_counts, &mut sampler);
            start.corpus[index].mutation_count += 1;
            let other = sampler.uniform_between(0, start.corpus.len() as u64 - 1) as usize;
            start.mutator.mutate(&start.corpus[index].scenario, &start.corpus[other].scenario, number, &mut sampler)
        };
        let mut scenario = generated.unwrap_or_else(fresh);
        self.fault_filter.filter_schedule(&mut scenario);
        Candidate { start_index, scenario: Arc::new(scenario) }
    }

    /// Updates the coverage, corpus and statistics with the result of a run.
    fn process_result(
        &mut self,
        candidate: &Candidate,
        result: SeedResult<Result<RunFeedback, String>>,
    ) -> Option<FuzzEvent> {
        let run = self.progress.runs;
        self.progress.runs += 1;
        let harness_error = |message| {
            Some(FuzzEvent::HarnessError(HarnessError { run, message, scenario: (*candidate.scenario).clone() }))
        };
        let feedback = match result {
            SeedResult::Completed(Ok(feedback)) => feedback,
            SeedResult::Completed(Err(reason)) | SeedResult::Panicked(reason) => {
                self.progress.panics += 1;
                return harness_error(reason);
            }
            SeedResult::Hung => {
                self.progress.hangs += 1;
                return harness_error("the run timed out twice".to_owned());
            }
        };
        self.progress.simulated_s += feedback.simulated_s;
        self.progress.inconclusive += u64::from(feedback.verdict == Verdict::Inconclusive);
        self.pairs.extend(&feedback.pairs);
        if !self.random && self.fault_filter.merge(feedback.fault_filter) {
            self.starts.iter_mut().for_each(|start| start.restrict(self.fault_filter));
        }
        let features: Vec<u64> = feedback.features;
        let new_features = features.iter().filter(|feature| !self.feature_counts.contains_key(feature)).count() as u64;
        let start = &mut self.starts[candidate.start_index];
        // In random mode, all scenarios get the same number of runs.
        start.new_features += if self.random { 0 } else { new_features };
        features.iter().for_each(|feature| *self.feature_counts.entry(*feature).or_default() += 1);
        let failure = feedback.failure.map(|(checks, summary, recorded)| {
            self.progress.violations += 1;
            FailingRun { run, checks, summary, recorded: *recorded }
        });
        // Do not keep a failing schedule: most of its mutations would fail in the same way.
        if new_features > 0 && failure.is_none() {
            start.corpus.push(CorpusEntry { scenario: candidate.scenario.clone(), features, mutation_count: 0 });
        }
        self.progress.features = self.feature_counts.len() as u64;
        self.progress.coverage_pairs = self.pairs.len() as u64;
        self.progress.corpus = self.starts.iter().map(|start| start.corpus.len() as u64).sum();
        failure.map(FuzzEvent::Failure)
    }
}

/// Runs a candidate. Returns an error if the schedule is rejected.
fn run_candidate(candidate: &Scenario, system: System, options: &RunOptions) -> Result<RunFeedback, String> {
    let seed = candidate.explicit.as_ref().expect("a candidate should have an explicit schedule").seed;
    let run = run(candidate, system, seed, options).map_err(|error| error.to_string())?;
    let mut seen = BTreeSet::new();
    let checks: Vec<CheckName> =
        run.outcome.violations.iter().map(|violation| violation.check).filter(|check| seen.insert(*check)).collect();
    let summary = run.outcome.violations.first().map(|violation| violation.certificate.explanation.clone());
    Ok(RunFeedback {
        verdict: run.outcome.verdict,
        simulated_s: run.outcome.simulated_s,
        features: coverage_features::extract_features(&run),
        pairs: coverage_features::coverage_pairs(&run),
        fault_filter: FaultFilter::from_run(&run.reasons, &run.trace),
        failure: summary.map(|summary| (checks, summary, Box::new(run.to_recording()))),
    })
}

#[cfg(test)]
mod tests;
