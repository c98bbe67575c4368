//! Runs the cases that proptest generates for one property.

use crate::actions::Focus;
use crate::cluster::Cluster;
use crate::coverage::Coverage;
use crate::failure::{Failure, run_and_replay};
use crate::is_safe_and_recovers;
use crate::saved_cases::{Fingerprint, SavedCases};
use crate::scenario_builder::Schedule;
use crate::tested_system::TestedSystem;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, contextualize_config};
use schism_faults::step::Step;
use schism_run::{RunError, RunOutcome};
use schism_search::runner::RunSummary;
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
    /// The reasons why the last case was inconclusive.
    last_reasons: Vec<String>,
    end: Option<SearchEnd>,
}

enum SearchEnd {
    /// The last run in which the property did not hold, which is the simplest.
    Failed(Box<Schedule>),
    NoVerdict(RunError),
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
        config.max_global_rejects = config.cases + 20;

        let progress = Progress {
            tried: Vec::new(),
            coverage: Coverage::new(focus, &system.excluded_faults()),
            last_reasons: Vec::new(),
            end: None,
        };
        Testbed {
            system,
            saved_cases: SavedCases::new(&config, focus),
            config,
            progress: RefCell::new(progress),
        }
    }

    /// Returns proptest's configuration. Its seed is fixed, so results are reproducible, and at most half of the cases may
    /// be rejected. Environment variables such as `PROPTEST_CASES` and `PROPTEST_RNG_SEED` override it.
    pub fn config(&self) -> ProptestConfig {
        self.config.clone()
    }

    /// Runs `steps` on `cluster`, checks the run, and returns the results of all checks.
    ///
    /// # Errors
    /// Returns a failure if the run has no verdict, for example because a node hangs. Such a case is not shrunk.
    pub fn simulate(&self, cluster: &Cluster, steps: &[Step]) -> Result<RunOutcome, TestCaseError> {
        if let Some(SearchEnd::NoVerdict(_)) = self.progress.borrow().end {
            return Err(TestCaseError::reject("an earlier case has no verdict"));
        }

        let schedule = cluster.to_schedule(steps);
        let result = self.system.run(&schedule);
        self.record(schedule, result)
    }

    /// Records the result of `schedule`.
    pub(crate) fn record(
        &self,
        schedule: Schedule,
        mut result: Result<RunSummary, RunError>,
    ) -> Result<RunOutcome, TestCaseError> {
        let mut progress = self.progress.borrow_mut();
        let is_shrinking = progress.end.is_some();
        if !is_shrinking {
            if progress.tried.is_empty() {
                result = result.and_then(|run| self.check_determinism(&schedule).map(|()| run));
            }
            progress.tried.push(Fingerprint::of(&schedule));
        }

        let run = match result {
            Ok(run) => run,
            Err(error) if is_shrinking => return Err(TestCaseError::reject(error.to_string())),
            Err(error) => {
                progress.end = Some(SearchEnd::NoVerdict(error));
                return Err(TestCaseError::fail("the run has no verdict"));
            }
        };

        if !is_safe_and_recovers(&run.outcome) {
            progress.end = Some(SearchEnd::Failed(Box::new(schedule)));
        } else if !run.outcome.is_conclusive() {
            progress.last_reasons.clone_from(&run.outcome.inconclusive);
        } else if !is_shrinking {
            progress.coverage.add(&run.coverage);
        }
        Ok(run.outcome)
    }

    fn check_determinism(&self, schedule: &Schedule) -> Result<(), RunError> {
        run_and_replay(self.system, &self.system.generate(schedule)?)?;
        Ok(())
    }

    /// Returns the number of cases up to the first that has failed.
    pub(crate) fn tried(&self) -> usize {
        self.progress.borrow().tried.len()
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

        let progress = self.progress.borrow();
        let tried = progress.tried.len();
        let conclusive = progress.coverage.cases();
        if conclusive < self.config.cases.max(1) {
            return Err(Failure::Inconclusive {
                tried,
                conclusive,
                reasons: progress.last_reasons.clone(),
            });
        }

        self.saved_cases.check_replayed(&progress.tried)?;
        println!("None of {tried} cases failed, and {conclusive} of them were conclusive.");
        Ok(progress.coverage.clone())
    }

    fn take_failure(&self) -> Option<Failure> {
        let mut progress = self.progress.borrow_mut();
        let end = progress.end.take()?;
        let number = progress.tried.len();
        self.saved_cases.label_new_case(progress.tried[number - 1]);

        let system = self.system;
        let shrinks = self.config.max_shrink_iters > 0;
        Some(match end {
            SearchEnd::NoVerdict(error) => Failure::NoVerdict { number, error },
            // A simulation cannot tell a panic of its own from that of the test, so it needs another thread.
            SearchEnd::Failed(schedule) => std::thread::scope(|scope| {
                let explanation = scope.spawn(|| Failure::explain(number, system, &schedule, shrinks));
                explanation.join().expect("minimizing should not panic")
            }),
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
