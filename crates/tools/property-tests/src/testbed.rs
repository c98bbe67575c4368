//! Runs the cases that proptest generates for one property.

use crate::actions::Focus;
use crate::cases::{CaseResults, ScheduleCases, run_case};
use crate::cluster::Cluster;
use crate::coverage::Coverage;
use crate::failure::Failure;
use crate::is_safe_and_recovers;
use crate::saved_cases::{Fingerprint, SavedCases};
use crate::scenario_builder::Schedule;
use crate::tested_system::TestedSystem;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, contextualize_config};
use schism_faults::step::Step;
use schism_run::{RunError, RunOutcome};
use schism_search::runner::RunSummary;
use schism_search::tally::{Assessment, SearchKind, SeedClass, SeedReport, SeedTally};
use schism_search::{Search, SearchControl};
use std::cell::RefCell;

/// The default limit on the runs with which proptest shrinks a case.
const MAX_SHRINK_ITERS: u32 = 1000;

/// Simulates the cases of one property, and counts the coverage points that they reach.
///
/// If it is dropped because the test has failed, it prints the explanation of the minimal case, and a command that replays
/// it. Otherwise, the test must call [`Testbed::finish`].
pub struct Testbed<'a> {
    system: &'a dyn TestedSystem,
    config: ProptestConfig,
    saved_cases: SavedCases,
    progress: RefCell<Progress>,
}

struct Progress {
    /// The cases up to the first that has failed. Those that follow are proptest's attempts to shrink it.
    tried: Vec<Fingerprint>,
    coverage: Coverage,
    /// While proptest shrinks the failing case, its schedule is the last in which the property did not hold.
    results: CaseResults,
}

impl AsMut<SeedTally> for Progress {
    fn as_mut(&mut self) -> &mut SeedTally {
        &mut self.results.tally
    }
}

impl Progress {
    /// Adds a case for which the tally has returned `report`.
    fn add(&mut self, schedule: &Schedule, report: SeedReport, result: &Result<RunSummary, RunError>) {
        self.tried.push(Fingerprint::of(schedule));
        match (report.class, result) {
            (SeedClass::Expected, Ok(run)) => self.coverage.add(&run.coverage),
            (SeedClass::Inconclusive, _) => self.coverage.add_inconclusive(),
            _ => {}
        }
        self.results.add(schedule, report, result);
    }
}

impl<'a> Testbed<'a> {
    /// Creates the testbed of a property that needs so many conclusive `cases`. `focus` determines the coverage points that
    /// they must reach, and the file next to the caller's source in which failing cases are saved.
    #[track_caller]
    pub fn new(system: &'a dyn TestedSystem, focus: Focus, cases: u32) -> Testbed<'a> {
        Testbed::in_file(std::panic::Location::caller().file(), system, focus, cases)
    }

    /// Like [`Testbed::new`], for a test in `source_file`.
    pub fn in_file(source_file: &'static str, system: &'a dyn TestedSystem, focus: Focus, cases: u32) -> Testbed<'a> {
        let mut config = contextualize_config(ProptestConfig {
            cases,
            rng_seed: RngSeed::Fixed(0),
            source_file: Some(source_file),
            failure_persistence: Some(SavedCases::persistence(focus)),
            max_shrink_iters: MAX_SHRINK_ITERS,
            ..ProptestConfig::default()
        });
        if let Some(seeds) = system.options().seeds {
            config.rng_seed = RngSeed::Fixed(seeds.iter().start);
            config.cases = seeds.count().try_into().unwrap_or(u32::MAX);
        }
        config.max_global_rejects = config.cases.saturating_add(20);

        let progress = Progress {
            tried: Vec::new(),
            coverage: Coverage::new(focus, &system.excluded_faults()),
            results: CaseResults::new(SearchKind::Property {
                cases: config.cases.into(),
            }),
        };
        Testbed {
            system,
            saved_cases: SavedCases::new(&config, focus),
            config,
            progress: RefCell::new(progress),
        }
    }

    /// Returns proptest's configuration. Its seed is fixed, so results are reproducible, and at most half of the cases may
    /// be rejected. Environment variables such as `PROPTEST_CASES` and `PROPTEST_RNG_SEED` override it, and the seeds of
    /// [`TestedSystem::options`] override those.
    pub fn config(&self) -> ProptestConfig {
        self.config.clone()
    }

    /// Runs `steps` on `cluster`, checks the run, and returns the results of all checks.
    ///
    /// # Errors
    /// Returns a failure if the run does not complete, for example because a node hangs. proptest does not shrink such a case.
    pub fn simulate(&self, cluster: &Cluster, steps: &[Step]) -> Result<RunOutcome, TestCaseError> {
        let schedule = cluster.to_schedule(steps);
        let mut progress = self.progress.borrow_mut();

        // After a failure, proptest is shrinking it.
        if let Some(failing) = &mut progress.results.failing {
            if failing.result.is_err() {
                return Err(TestCaseError::reject("an earlier run has not completed"));
            }

            let result = self.system.run(&schedule);
            let run = result.map_err(|error| TestCaseError::reject(error.to_string()))?;
            if !is_safe_and_recovers(&run.outcome) {
                failing.schedule = schedule;
                failing.result = Ok(run.outcome.to_recorded_verdict());
            }
            return Ok(run.outcome);
        }

        let tally = &mut progress.results.tally;
        let index = tally.seeds;
        let result = run_case(self.system, &schedule, index);
        let report = match &result {
            Ok(RunSummary { outcome, .. }) => tally.add_run(
                index,
                Assessment::from_expectation(outcome, is_safe_and_recovers(outcome)),
            ),
            Err(error) => tally.add_error(index, error),
        };
        progress.add(&schedule, report, &result);

        let run = result.map_err(|_| TestCaseError::fail("the run has not completed"))?;
        Ok(run.outcome)
    }

    /// Runs `schedules` in parallel until one fails or enough are conclusive, and returns the index of the one that fails.
    /// The first `saved_count` all run.
    pub(crate) fn search(&self, schedules: &[Schedule], saved_count: usize) -> Option<usize> {
        let cases = ScheduleCases {
            system: self.system,
            schedules,
            holds: &is_safe_and_recovers,
        };

        let progress = &mut *self.progress.borrow_mut();
        Search::new(&cases, self.system.jobs()).run(0..schedules.len() as u64, progress, |progress, case| {
            progress.add(&schedules[case.report.seed as usize], case.report, &case.result);

            let is_complete = progress.tried.len() >= saved_count && progress.results.tally.has_enough_conclusive();
            if is_complete || progress.results.failing.is_some() {
                SearchControl::Stop
            } else {
                SearchControl::Continue
            }
        });
        progress.results.failing.as_ref().map(|_| progress.tried.len() - 1)
    }

    /// Ends the property, and returns the coverage points that its conclusive cases have reached.
    ///
    /// # Errors
    /// Returns the simplest case in which [`is_safe_and_recovers`] was false, after minimizing its faults and operations
    /// further. If there is none, returns an error if too few cases were conclusive, or if a saved case is outdated.
    pub fn finish(self) -> Result<Coverage, Failure> {
        if let Some(failure) = self.take_failure() {
            return Err(failure);
        }

        if self.config.cases == 0 {
            return Err(Failure::NoCases);
        }

        let progress = self.progress.borrow();
        progress.results.check_conclusive()?;
        self.saved_cases.check_replayed(&progress.tried)?;

        let tried = progress.tried.len();
        let conclusive = progress.results.tally.conclusive();
        println!("None of {tried} cases failed, and {conclusive} of them were conclusive.");
        Ok(progress.coverage.clone())
    }

    fn take_failure(&self) -> Option<Failure> {
        let mut progress = self.progress.borrow_mut();
        let failing = progress.results.failing.take()?;
        self.saved_cases.label_new_case(*progress.tried.last()?);

        let system = self.system;
        let mut options = system.options();
        if self.config.max_shrink_iters == 0 {
            options.shrink_budget_ms = Some(0);
        }

        // A simulation cannot tell a panic of its own from that of the test, so it needs another thread.
        std::thread::scope(|scope| {
            let explanation = scope.spawn(|| Failure::explain(system, failing, options));
            Some(explanation.join().expect("minimizing should not panic"))
        })
    }
}

impl Drop for Testbed<'_> {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(failure) = self.take_failure()
        {
            println!("{failure:?}");
        }
    }
}
