//! Checks a property in the cases that proptest generates.

pub(crate) mod machine_events;
pub(crate) mod situations;

use crate::property_runner::{Failure, run_in_parallel};
use proptest::prelude::*;
use proptest::test_runner::{FileFailurePersistence, RngSeed, TestError, TestRunner, contextualize_config};
use schism_core::run::{CompletedRun, System};
use situations::Coverage;
use std::cell::RefCell;

/// Returns a proptest configuration that runs `cases` cases. Environment variables such as `PROPTEST_CASES` and
/// `PROPTEST_RNG_SEED` override it.
///
/// The seed is fixed, so results are reproducible. Failures are persisted next to the caller's source file. A test fails
/// if more than about a third of its cases are inconclusive.
#[track_caller]
pub(crate) fn config(cases: u32) -> ProptestConfig {
    let config = contextualize_config(ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(0),
        source_file: Some(std::panic::Location::caller().file()),
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("proptest-regressions"))),
        // Each shrink iteration is a full simulation.
        max_shrink_iters: 50,
        ..ProptestConfig::default()
    });

    ProptestConfig {
        max_global_rejects: config.cases / 2 + 10,
        ..config
    }
}

/// Checks that the run of `system` `holds` in each case, and returns the situations that the conclusive runs reached.
///
/// # Errors
/// Returns the first case that fails, even if its run is inconclusive. proptest first shrinks its settings, and
/// [`Failure`] then its faults and operations. Both preserve the most specific check that failed.
pub(crate) fn check_property<T: Sync + PartialEq + std::fmt::Debug>(
    config: ProptestConfig,
    strategy: impl Strategy<Value = T>,
    system: System,
    run: impl Fn(&T, System) -> CompletedRun + Sync,
    holds: impl Fn(&CompletedRun) -> bool,
) -> Result<Coverage, Failure> {
    // proptest asks for one result at a time. The cases are known in advance, so that they can run in parallel.
    let cases = list_cases(&config, &strategy);
    let runs = run_in_parallel(&cases, |case| run(case, system));
    let precomputed = RefCell::new(cases.iter().zip(runs));
    let search = RefCell::new(Search::default());

    // The limit on shrinking is enforced below. proptest would print a warning at its own limit, which nearly every
    // failure reaches.
    let max_shrink_runs = config.max_shrink_iters;
    let mut runner = TestRunner::new(ProptestConfig {
        max_shrink_iters: 1_000_000,
        ..config
    });

    let result = runner.run(&strategy, |case| {
        let mut search = search.borrow_mut();

        if search.smallest_failure.is_some() {
            return search.try_simpler_case(max_shrink_runs, || run(&case, system), &holds);
        }

        // Until a failure, proptest proposes the listed cases in order.
        let (listed, completed) = precomputed.borrow_mut().next().expect("every case should be listed");
        assert_eq!(*listed, case, "one seed should always generate the same cases");
        search.record_listed_case(completed, &holds)
    });

    let search = search.into_inner();
    match (result, search.smallest_failure) {
        (Ok(()), _) => {
            println!("The property holds in all {} cases.", search.tried);
            Ok(search.coverage)
        }
        (Err(TestError::Fail(..)), Some(run)) => Err(Failure::new(search.tried, system, run)),
        (Err(error), _) => panic!("{error}"),
    }
}

/// The progress of [`check_property`].
#[derive(Default)]
struct Search {
    /// The number of cases up to the first failure.
    tried: usize,
    coverage: Coverage,
    /// The number of simpler cases that proptest has proposed since then.
    shrink_runs: u32,
    smallest_failure: Option<CompletedRun>,
}

impl Search {
    /// Records the run of a case before any has failed. An inconclusive run is rejected.
    fn record_listed_case(
        &mut self,
        completed: CompletedRun,
        holds: &impl Fn(&CompletedRun) -> bool,
    ) -> Result<(), TestCaseError> {
        self.tried += 1;
        if !holds(&completed) {
            return self.fail(completed);
        }

        prop_assume!(completed.outcome.is_conclusive(), "inconclusive");
        self.coverage.add(&completed);
        Ok(())
    }

    /// Runs a case that proptest proposes after a failure. proptest keeps it if this returns an error.
    fn try_simpler_case(
        &mut self,
        max_runs: u32,
        run: impl FnOnce() -> CompletedRun,
        holds: &impl Fn(&CompletedRun) -> bool,
    ) -> Result<(), TestCaseError> {
        self.shrink_runs += 1;
        if self.shrink_runs > max_runs {
            // Reporting all further candidates as passing ends the shrinking.
            return Ok(());
        }

        let smallest = self.smallest_failure.as_ref().expect("a case should have failed");
        let candidate = run();
        let fails_same_check = candidate.outcome.most_specific_failure() == smallest.outcome.most_specific_failure();
        if fails_same_check && !holds(&candidate) {
            return self.fail(candidate);
        }
        Ok(())
    }

    fn fail(&mut self, run: CompletedRun) -> Result<(), TestCaseError> {
        self.smallest_failure = Some(run);
        Err(TestCaseError::fail("the property does not hold"))
    }
}

/// Returns every case that a runner with `config` may try, in order. Persisted failures come first.
fn list_cases<S: Strategy>(config: &ProptestConfig, strategy: &S) -> Vec<S::Value> {
    let config = ProptestConfig {
        cases: config.cases + config.max_global_rejects,
        ..config.clone()
    };

    let cases = RefCell::new(Vec::new());
    let record = |case| {
        cases.borrow_mut().push(case);
        Ok(())
    };
    TestRunner::new(config).run(strategy, record).unwrap();
    cases.into_inner()
}
