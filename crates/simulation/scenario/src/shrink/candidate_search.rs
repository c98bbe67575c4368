//! The search for a smaller failing run. Candidates run in parallel, with the same result as a sequential search.
//!
//! Each step accepts the first candidate that still fails, and charges the budget only for the candidates up to and
//! including that one. Results of later candidates that ran in parallel are cached but not charged. The result, and the
//! point at which the budget runs out, are therefore independent of the number of threads.

use super::oracle::{Failure, ShrinkOracle, TrialResult};
use super::{NotReproducedError, ShrinkLimits};
use crate::{Recording, RunSpec};
use schism_checks::CheckName;
use schism_faults::definition::FaultFamily;
use schism_faults::executed_schedule::waits_for_roles;
use schism_trace::rng;
use std::collections::{BTreeMap, BTreeSet};

/// The state of a search.
pub(super) struct ShrinkSearch<'a> {
    oracle: &'a dyn ShrinkOracle,
    check: Failure,
    /// Whether `check` was the most specific one that failed. It must then remain so, because a replay explains that one.
    must_fail_first: bool,
    /// Whether the failure must depend only on scripted operations.
    requires_scripted_evidence: bool,
    limits: ShrinkLimits,
    /// The part of the budget that becomes available only once unscripted operations may expose the failure.
    reserved_ms: u64,
    best: Recording,
    trial: TrialResult,
    /// Results of other candidates, keyed by the hash of their serialized form.
    cache: BTreeMap<u64, CachedTrial>,
    spent_ms: u64,
    trials: u64,
    accepted: u64,
}

struct CachedTrial {
    trial: TrialResult,
    is_charged: bool,
}

/// A run that may replace the best one.
struct Candidate {
    /// The position among the candidates of one step.
    index: usize,
    spec: RunSpec,
    cache_key: u64,
}

impl Candidate {
    fn new(index: usize, spec: RunSpec) -> Candidate {
        let cache_key = cache_key(&spec);
        Candidate { index, spec, cache_key }
    }
}

impl<'a> ShrinkSearch<'a> {
    /// Replays `recorded`, and starts the search from that run, including the message faults that occurred.
    pub(super) fn new(
        recorded: &Recording,
        check: Failure,
        oracle: &'a dyn ShrinkOracle,
        limits: &ShrinkLimits,
    ) -> Result<ShrinkSearch<'a>, NotReproducedError> {
        let trial = oracle.run(&recorded.spec);
        if trial.failure(check).is_none() {
            return Err(NotReproducedError {
                check,
                verdict: trial.verdict,
            });
        }

        let best = trial.recording.clone().unwrap_or_else(|| recorded.clone());
        let spent_ms = trial.simulated_ms;

        // If the violation cites only scripted operations, candidates must keep it so, unless runs are slow.
        let cites_operations = !trial.cited_operations(check).is_empty();
        let requires_scripted_evidence =
            !oracle.is_slow() && cites_operations && cites_no_probe(&trial, check, &recorded.spec);
        let reserved_ms = if requires_scripted_evidence {
            limits.simulated_ms / 2
        } else {
            0
        };

        Ok(ShrinkSearch {
            oracle,
            check,
            must_fail_first: trial.fails_first(check),
            requires_scripted_evidence,
            limits: *limits,
            reserved_ms,
            best,
            trial,
            cache: BTreeMap::new(),
            spent_ms,
            trials: 1,
            accepted: 0,
        })
    }

    /// Returns the smallest failing run found so far.
    pub(super) fn best(&self) -> &RunSpec {
        &self.best.spec
    }

    /// Returns the recording of that run.
    pub(super) fn best_recording(&self) -> &Recording {
        &self.best
    }

    /// Returns the result of running the best run.
    pub(super) fn best_trial(&self) -> &TrialResult {
        &self.trial
    }

    /// Returns the number of candidates charged to the budget.
    pub(super) fn trial_count(&self) -> u64 {
        self.trials
    }

    /// Returns the number of accepted candidates. Compare two values to detect progress.
    pub(super) fn accepted_count(&self) -> u64 {
        self.accepted
    }

    /// Returns `true` if the available budget is exhausted or the search is cancelled.
    pub(super) fn is_exhausted(&self) -> bool {
        let available_ms = self.limits.simulated_ms - self.reserved_ms;
        self.is_cancelled() || self.spent_ms >= available_ms
    }

    /// Returns `true` if no more candidates may run, not even those that ignore the budget.
    pub(super) fn is_cancelled(&self) -> bool {
        self.oracle.is_cancelled()
    }

    /// Returns `true` if the whole budget suffices for `runs` runs of the best run.
    pub(super) fn can_afford(&self, runs: u64) -> bool {
        runs * self.trial.simulated_ms <= self.limits.simulated_ms
    }

    /// Returns [`ShrinkOracle::is_slow`].
    pub(super) fn is_slow(&self) -> bool {
        self.oracle.is_slow()
    }

    /// Returns the length of the shortest interval to remove from a run, in milliseconds. Halving it can double the number
    /// of candidates.
    pub(super) fn min_interval_ms(&self) -> u64 {
        if self.is_slow() { 1000 } else { 50 }
    }

    /// Returns `true` if only scripted operations may expose the failure.
    pub(super) fn requires_scripted_evidence(&self) -> bool {
        self.requires_scripted_evidence
    }

    /// Allows the failure to be exposed by the unscripted operations that end every run, and makes the whole budget
    /// available.
    pub(super) fn allow_unscripted_evidence(&mut self) {
        self.requires_scripted_evidence = false;
        self.reserved_ms = 0;
    }

    /// Accepts only candidates from now on whose certificate cites nothing but scripted operations.
    pub(super) fn require_scripted_evidence(&mut self) {
        self.requires_scripted_evidence = true;
    }

    /// Returns `true` if the certificate of the best run cites only scripted operations, if any.
    pub(super) fn cites_no_probe(&self) -> bool {
        cites_no_probe(&self.trial, self.check, self.best())
    }

    /// Tries `candidates` in order, accepts the first that reproduces the failure, and returns its index.
    ///
    /// `None` entries, invalid runs and candidates equal to the current best are skipped at no cost.
    pub(super) fn try_candidates(&mut self, candidates: impl IntoIterator<Item = Option<RunSpec>>) -> Option<usize> {
        let mut candidates = candidates.into_iter().enumerate();
        let jobs = self.limits.jobs.max(1);

        loop {
            let batch: Vec<Candidate> = candidates
                .by_ref()
                .filter_map(|(index, spec)| self.promising_candidate(index, spec?))
                .take(jobs)
                .collect();
            if batch.is_empty() || self.is_exhausted() {
                return None;
            }

            // The batch runs in parallel, but is charged and judged in order, so the result does not depend on `jobs`.
            self.run(&batch);
            for candidate in batch {
                if self.is_exhausted() {
                    return None;
                }

                self.charge(&candidate);
                if self.still_fails(&candidate) {
                    let index = candidate.index;
                    self.accept(candidate);
                    return Some(index);
                }
            }
        }
    }

    /// Returns `spec` as a candidate, unless it is not eligible or is known to pass. It would then only occupy a thread.
    fn promising_candidate(&self, index: usize, spec: RunSpec) -> Option<Candidate> {
        if !self.is_eligible(&spec) {
            return None;
        }

        let candidate = Candidate::new(index, spec);
        let is_charged = self
            .cache
            .get(&candidate.cache_key)
            .is_some_and(|known| known.is_charged);
        if is_charged && !self.still_fails(&candidate) {
            return None;
        }
        Some(candidate)
    }

    /// Accepts `candidate` if it reproduces the failure, even if the budget is exhausted. Returns whether it was
    /// accepted. Use sparingly.
    pub(super) fn try_ignoring_budget(&mut self, candidate: RunSpec) -> bool {
        if self.is_cancelled() || !self.is_eligible(&candidate) {
            return false;
        }

        let candidate = Candidate::new(0, candidate);
        self.run(std::slice::from_ref(&candidate));
        self.charge(&candidate);

        let still_fails = self.still_fails(&candidate);
        if still_fails {
            self.accept(candidate);
        }
        still_fails
    }

    /// Returns `true` if `candidate` is worth running.
    fn is_eligible(&self, candidate: &RunSpec) -> bool {
        // Even a correct cluster may never serve if a node fails while it is founded, which would be another failure.
        let requires_service = matches!(
            self.check,
            Failure::Check(CheckName::Liveness | CheckName::ConnectedMajority)
        );
        let disturbs_start_up =
            requires_service && count_start_up_faults(candidate) > count_start_up_faults(self.best());

        !disturbs_start_up && *candidate != self.best.spec && candidate.validate().is_ok()
    }

    /// Returns `true` if the message faults of `spec` must follow from the rates of its scheduled faults, and not from a list.
    ///
    /// The checks of availability judge a link by the schedule. If a list outlasted the fault that caused it, they would
    /// require service over a link that still loses messages, and a correct system would fail too.
    pub(super) fn needs_message_rates(&self, spec: &RunSpec) -> bool {
        let concerns_availability = matches!(self.check, Failure::Check(check) if !check.is_safety());
        let mut families = spec.faults.iter().map(|fault| fault.kind.descriptor().family);
        concerns_availability && families.any(|family| family == FaultFamily::Messages)
    }

    /// Makes an already executed candidate the best one.
    fn accept(&mut self, candidate: Candidate) {
        let known = self
            .cache
            .remove(&candidate.cache_key)
            .expect("a candidate should be run before it is accepted");
        let stays_unlisted = candidate.spec.message_faults.is_none() && self.needs_message_rates(&candidate.spec);
        self.best = match &known.trial.recording {
            Some(recording) => recording.clone(),
            None => Recording::without_result(candidate.spec, &self.best.system),
        };
        if stays_unlisted {
            self.best.spec.message_faults = None;
        }
        self.trial = known.trial;
        self.accepted += 1;

        self.oracle.save_progress(&self.best);
    }

    /// Runs `candidates` without accepting any, even if the budget is exhausted. Use sparingly.
    pub(super) fn run_all(&mut self, candidates: Vec<RunSpec>) -> Vec<&TrialResult> {
        let mut batch = Vec::new();
        for (index, spec) in candidates.into_iter().enumerate() {
            batch.push(Candidate::new(index, spec));
        }

        for chunk in batch.chunks(self.limits.jobs.max(1)) {
            self.run(chunk);
        }
        for candidate in &batch {
            self.charge(candidate);
        }
        batch
            .iter()
            .map(|candidate| &self.cache[&candidate.cache_key].trial)
            .collect()
    }

    /// Returns `true` if an already executed candidate reproduces the failure.
    ///
    /// Every run ends with unscripted operations that can also expose the failure. However, a violation is easier to
    /// understand if scripted operations expose it. While `requires_scripted_evidence` is set, a candidate therefore
    /// counts only if its scripted operations expose the failure.
    fn still_fails(&self, candidate: &Candidate) -> bool {
        let trial = &self.cache[&candidate.cache_key].trial;
        if self.must_fail_first && !trial.fails_first(self.check) {
            return false;
        }
        if self.requires_scripted_evidence && !cites_no_probe(trial, self.check, &candidate.spec) {
            return false;
        }
        if has_postponed_fault(trial, &candidate.spec) {
            return false;
        }
        trial.failure(self.check).is_some()
    }

    /// Counts the run of `candidate` against the budget, unless it has been counted before.
    fn charge(&mut self, candidate: &Candidate) {
        let known = self
            .cache
            .get_mut(&candidate.cache_key)
            .expect("a candidate should be run before it is charged");
        if !known.is_charged {
            known.is_charged = true;
            self.spent_ms = self.spent_ms.saturating_add(known.trial.simulated_ms);
            self.trials += 1;
        }
    }

    /// Runs the uncached candidates of a batch, and caches their results.
    fn run(&mut self, batch: &[Candidate]) {
        let uncached: Vec<&Candidate> = batch
            .iter()
            .filter(|candidate| !self.cache.contains_key(&candidate.cache_key))
            .collect();
        let trials = run_in_parallel(self.oracle, &uncached);

        for (candidate, mut trial) in uncached.into_iter().zip(trials) {
            if trial.failure(self.check).is_none() {
                // Only the verdict is needed, and the script is large.
                trial.recording = None;
                trial.probes = Vec::new();
            }

            let cached = CachedTrial {
                trial,
                is_charged: false,
            };
            self.cache.insert(candidate.cache_key, cached);
        }
    }
}

/// Runs each candidate on its own thread, or a single one on this thread.
fn run_in_parallel(oracle: &dyn ShrinkOracle, candidates: &[&Candidate]) -> Vec<TrialResult> {
    if let [only] = candidates {
        return vec![oracle.run(&only.spec)];
    }

    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for candidate in candidates {
            threads.push(scope.spawn(move || oracle.run(&candidate.spec)));
        }
        threads
            .into_iter()
            .map(|thread| thread.join().expect("the oracle should not panic"))
            .collect()
    })
}

/// Returns a copy of `base` with `change` applied to it.
pub(super) fn edited(base: &RunSpec, change: impl FnOnce(&mut RunSpec)) -> RunSpec {
    let mut candidate = base.clone();
    change(&mut candidate);
    candidate
}

/// Returns `true` if the first certificate of the failure refers only to scripted operations.
fn cites_no_probe(trial: &TrialResult, check: Failure, spec: &RunSpec) -> bool {
    let script: BTreeSet<u32> = spec.script.iter().map(|op| op.id).collect();
    trial.cited_operations(check).iter().all(|id| script.contains(id))
}

/// Returns `true` if a fault of `spec` had to wait for the holder of its role. That undoes the reduction of its start
/// time, which the search would then repeat until its budget is exhausted.
fn has_postponed_fault(trial: &TrialResult, spec: &RunSpec) -> bool {
    let Some(executed) = &trial.recording else {
        return false;
    };
    let mut timed = spec.faults.iter().filter(|fault| fault.when.is_none());
    timed.any(|fault| waits_for_roles(fault) && !executed.spec.faults.contains(fault))
}

/// Counts the faults that start within the first election timeout.
fn count_start_up_faults(spec: &RunSpec) -> usize {
    spec.faults
        .iter()
        .filter(|fault| fault.at_ms < spec.settings.timing.election_min_ms)
        .count()
}

fn cache_key(spec: &RunSpec) -> u64 {
    // The recorded leaders are left out, because the candidate has inherited them from another run.
    let RunSpec {
        settings,
        workload,
        faults,
        script,
        message_faults,
        ..
    } = spec;
    let text = serde_json::to_string(&(settings, workload, faults, script, message_faults));
    rng::hash_bytes(0, text.expect("a spec should serialize to JSON").as_bytes())
}
