//! Checks a system in generated cases of every focus, on all cores.

use crate::actions::Focus;
use crate::cluster::{Cluster, clusters};
use crate::coverage::Coverage;
use crate::failure::Failure;
use crate::is_safe_and_recovers;
use crate::step_lists::steps;
use crate::testbed::Testbed;
use crate::tested_system::{TestedSystem, run_in_parallel};
use proptest::prelude::*;
use proptest::strategy::Union;
use proptest::test_runner::{TestError, TestRunner};
use schism_faults::step::Step;
use std::cell::{Cell, RefCell};
use strum::VariantArray;

/// The largest number of runs with which proptest shrinks a case. The runs of an application can be slow.
const MAX_SHRINK_RUNS: u32 = 150;

type Case = (Cluster, Vec<Step>);

/// Checks that [`is_safe_and_recovers`] holds for `system` in so many conclusive `cases`, which are those of the
/// properties in `tests/split_brain.rs`. Failing cases are saved next to `source_file`.
///
/// # Errors
/// See [`Testbed::finish`].
///
/// # Panics
/// Panics if the seed is not fixed, so that proptest generates other cases when it gets it again.
pub fn check_property(source_file: &'static str, system: &dyn TestedSystem, cases: u32) -> Result<Coverage, Failure> {
    let testbed = Testbed::in_file(source_file, system, Focus::All, cases);
    let step_lists = Focus::VARIANTS.iter().map(|focus| steps(focus.actions()));
    let strategy = (clusters(), Union::new(step_lists)).boxed();

    let mut config = testbed.config();
    // The faults at a certain disk operation miss a store that makes few or none.
    config.max_global_rejects *= 2;

    // proptest asks for one result at a time. The cases are known in advance, so that they can run in parallel.
    let listed = list_cases(&config, &strategy);
    let schedules: Vec<_> = listed
        .iter()
        .map(|(cluster, steps)| cluster.to_schedule(steps))
        .collect();
    let results = RefCell::new(run_in_parallel(&schedules, |schedule| system.run(schedule)));

    // This function enforces the limit itself, because proptest would print a long notice on reaching it.
    let is_minimizing = system.shrink_budget_ms() != Some(0);
    let shrink_runs = Cell::new(if is_minimizing {
        config.max_shrink_iters.min(MAX_SHRINK_RUNS)
    } else {
        0
    });
    config.max_shrink_iters = u32::MAX - 1;
    let has_failed = Cell::new(false);

    let result = TestRunner::new(config).run(&strategy, |case| {
        if has_failed.get() {
            prop_assume!(shrink_runs.get() > 0);
            shrink_runs.update(|runs| runs - 1);

            let (cluster, steps) = case;
            prop_assert!(is_safe_and_recovers(&testbed.simulate(&cluster, &steps)?));
            return Ok(());
        }

        let index = testbed.tried();
        assert_eq!(listed[index], case, "one seed should always generate the same cases");
        let result = results.borrow_mut().next().expect("each listed case has a result");

        let outcome = testbed.record(schedules[index].clone(), result);
        has_failed.set(!outcome.as_ref().is_ok_and(is_safe_and_recovers));
        prop_assert!(!has_failed.get());
        prop_assume!(outcome?.is_conclusive());
        Ok(())
    });

    if let Err(error @ TestError::Fail(..)) = result {
        assert!(has_failed.get(), "{error}");
    }
    testbed.finish()
}

/// Returns every case that a runner with `config` may try, in order. Persisted failures come first.
fn list_cases(config: &ProptestConfig, strategy: &BoxedStrategy<Case>) -> Vec<Case> {
    let config = ProptestConfig {
        cases: config.cases + config.max_global_rejects + 1,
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
