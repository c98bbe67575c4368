//! Checks a property in the cases that proptest generates.

use crate::case::Case;
use crate::coverage::Coverage;
use crate::failure::{Failure, run_and_replay};
use crate::saved_cases::{self, VersionedCase};
use crate::scenario_builder::Schedule;
use crate::tested_system::{TestedSystem, run_in_parallel};
use proptest::prelude::*;
use proptest::test_runner::{FileFailurePersistence, RngSeed, TestError, TestRunner, contextualize_config};
use schism_checks::CheckName;
use schism_run::{RunError, RunOutcome};
use schism_search::runner::RunSummary;
use std::cell::RefCell;

/// Returns a proptest configuration that runs `cases` cases. Environment variables such as `PROPTEST_CASES` and
/// `PROPTEST_RNG_SEED` override it.
///
/// The seed is fixed, so results are reproducible. Failures are persisted next to the caller's source file. A test fails
/// if more than about a third of its cases are inconclusive.
#[track_caller]
pub fn config(cases: u32) -> ProptestConfig {
    let config = contextualize_config(ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(0),
        source_file: Some(std::panic::Location::caller().file()),
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource(saved_cases::EXTENSION))),
        // Each shrink iteration is a full simulation.
        max_shrink_iters: 50,
        ..ProptestConfig::default()
    });

    ProptestConfig {
        max_global_rejects: config.cases / 2 + 10,
        ..config
    }
}

/// Checks that the outcome of `system` `holds` in each case, and returns the situations that the conclusive runs reached.
///
/// # Errors
/// Returns the first case that fails, even if its run is inconclusive. proptest first shrinks its settings, and
/// [`Failure`] then its faults and operations. Both preserve the most specific check that failed. If no case fails, a
/// saved case is an error if another version of the generator has saved it.
///
/// # Panics
/// Panics if `config` has no fixed seed, or if `strategy` generates other cases when it gets that seed again.
pub fn check_property(
    config: ProptestConfig,
    strategy: BoxedStrategy<Case>,
    system: &dyn TestedSystem,
    holds: impl Fn(&RunOutcome) -> bool,
) -> Result<Coverage, Failure> {
    // Generic code would be compiled again, and optimized, in each test that calls this.
    search_cases(config, strategy, system, &holds)
}

fn search_cases(
    config: ProptestConfig,
    strategy: BoxedStrategy<Case>,
    system: &dyn TestedSystem,
    holds: &dyn Fn(&RunOutcome) -> bool,
) -> Result<Coverage, Failure> {
    // `list_cases` and the search must get the same seed.
    assert!(
        matches!(config.rng_seed, RngSeed::Fixed(_)),
        "a property test needs a fixed seed; use `config`"
    );

    let excluded = system.declaration().assumptions.excluded_faults;
    let run = |case: &Case| system.run(&case.to_schedule(&excluded));

    // proptest asks for one result at a time. The cases are known in advance, so that they can run in parallel.
    let cases = list_cases(&config, &strategy);
    let precomputed = RefCell::new(cases.iter().zip(run_in_parallel(&cases, run)));
    if let Some(first) = cases.first() {
        check_determinism(system, &first.to_schedule(&excluded))
            .map_err(|error| Failure::NoVerdict { number: 1, error })?;
    }

    let search = RefCell::new(Search {
        holds,
        tried: 0,
        coverage: Coverage::new(&excluded),
        last_reasons: Vec::new(),
        remaining_shrink_runs: config.max_shrink_iters,
        end: None,
    });

    // The search enforces the limit itself, because proptest would print a long notice on reaching it.
    let config = ProptestConfig {
        max_shrink_iters: u32::MAX - 1,
        ..config
    };

    let result = TestRunner::new(config.clone()).run(&strategy.prop_map(VersionedCase), |VersionedCase(case)| {
        let mut search = search.borrow_mut();
        if search.end.is_some() {
            return search.try_simpler_case(case, run);
        }

        // Until a failure, proptest proposes the listed cases in order.
        let (listed, result) = precomputed.borrow_mut().next().expect("every case should be listed");
        assert_eq!(*listed, case, "one seed should always generate the same cases");
        search.record_listed_case(case, result)
    });

    let Search {
        tried,
        coverage,
        last_reasons,
        end,
        ..
    } = search.into_inner();
    match (end, result) {
        (Some(SearchEnd::Failed { case, .. }), _) => {
            Err(Failure::minimize(tried, system, &case.to_schedule(&excluded)))
        }
        (Some(SearchEnd::NoVerdict(error)), _) => Err(Failure::NoVerdict { number: tried, error }),
        (None, Err(error @ TestError::Fail(..))) => panic!("{error}"),
        (None, Ok(())) if coverage.cases() > 0 => {
            saved_cases::check_versions(&config)?;
            let conclusive = coverage.cases();
            println!("None of {tried} cases failed, and {conclusive} of them were conclusive.");
            Ok(coverage)
        }
        (None, _) => Err(Failure::Inconclusive {
            tried,
            conclusive: coverage.cases(),
            reasons: last_reasons,
        }),
    }
}

fn check_determinism(system: &dyn TestedSystem, schedule: &Schedule) -> Result<(), RunError> {
    run_and_replay(system, &system.generate(schedule)?)?;
    Ok(())
}

/// The progress of [`check_property`].
struct Search<'a> {
    holds: &'a dyn Fn(&RunOutcome) -> bool,
    /// The number of cases up to the first failure.
    tried: usize,
    coverage: Coverage,
    /// The reasons why the last case was inconclusive.
    last_reasons: Vec<String>,
    remaining_shrink_runs: u32,
    end: Option<SearchEnd>,
}

enum SearchEnd {
    /// The simplest case so far in which the property does not hold, and its most specific failed check.
    Failed {
        case: Case,
        check: Option<CheckName>,
    },
    NoVerdict(RunError),
}

impl Search<'_> {
    /// Records the result of a case before any has failed. An inconclusive run is rejected.
    fn record_listed_case(&mut self, case: Case, result: Result<RunSummary, RunError>) -> Result<(), TestCaseError> {
        self.tried += 1;
        let run = match result {
            Ok(run) => run,
            Err(error) => return self.fail(SearchEnd::NoVerdict(error)),
        };
        if !(self.holds)(&run.outcome) {
            let check = run.outcome.most_specific_failure();
            return self.fail(SearchEnd::Failed { case, check });
        }

        self.last_reasons.clone_from(&run.outcome.inconclusive);
        prop_assume!(run.outcome.is_conclusive(), "inconclusive");
        self.coverage.add(&run.situations.unwrap_or_default());
        Ok(())
    }

    /// Runs a case that proptest proposes after a failure. proptest keeps it if this returns an error.
    fn try_simpler_case(
        &mut self,
        case: Case,
        run: impl Fn(&Case) -> Result<RunSummary, RunError>,
    ) -> Result<(), TestCaseError> {
        // Reporting all further candidates as passing ends the shrinking.
        let Some(SearchEnd::Failed { check, .. }) = self.end else {
            return Ok(());
        };
        if self.remaining_shrink_runs == 0 {
            return Ok(());
        }
        self.remaining_shrink_runs -= 1;

        let fails_alike = |outcome: &RunOutcome| outcome.most_specific_failure() == check && !(self.holds)(outcome);
        if run(&case).is_ok_and(|candidate| fails_alike(&candidate.outcome)) {
            return self.fail(SearchEnd::Failed { case, check });
        }
        Ok(())
    }

    fn fail(&mut self, end: SearchEnd) -> Result<(), TestCaseError> {
        self.end = Some(end);
        Err(TestCaseError::fail("the property does not hold"))
    }
}

/// Returns every case that a runner with `config` may try, in order. Persisted failures come first.
fn list_cases(config: &ProptestConfig, strategy: &BoxedStrategy<Case>) -> Vec<Case> {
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
