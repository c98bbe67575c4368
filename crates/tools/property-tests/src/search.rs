//! Checks a system in generated cases of every focus, on all cores.

use crate::actions::Focus;
use crate::cluster::{Cluster, clusters};
use crate::coverage::Coverage;
use crate::failure::Failure;
use crate::is_safe_and_recovers;
use crate::step_lists::steps;
use crate::testbed::Testbed;
use crate::tested_system::TestedSystem;
use proptest::prelude::*;
use proptest::strategy::Union;
use proptest::test_runner::TestRunner;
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

    // proptest asks for one result at a time. The cases are listed in advance, so that they can run in parallel.
    let config = testbed.config();
    // The faults at a certain disk operation miss a store that makes few or none.
    let max_inconclusive = config.max_global_rejects.saturating_mul(2);
    let saved_count = list_cases(&config, &strategy, 0).len();
    let listed = list_cases(&config, &strategy, config.cases.saturating_add(max_inconclusive));
    let schedules: Vec<_> = listed
        .iter()
        .map(|(cluster, steps)| cluster.to_schedule(steps))
        .collect();

    if let Some(failing_index) = testbed.search(&schedules, saved_count) {
        let is_minimizing = system.options().shrink_budget_ms != Some(0);
        let max_runs = if is_minimizing {
            config.max_shrink_iters.min(MAX_SHRINK_RUNS)
        } else {
            0
        };
        shrink_last_case(&testbed, &strategy, &listed[..=failing_index], max_runs);
    }
    testbed.finish()
}

/// Returns the saved cases of a runner with `config`, and then so many `new_cases`.
fn list_cases(config: &ProptestConfig, strategy: &BoxedStrategy<Case>, new_cases: u32) -> Vec<Case> {
    let config = ProptestConfig {
        cases: new_cases,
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

/// Makes proptest generate the `tried` cases again, so that it shrinks and saves the last, which has failed.
fn shrink_last_case(testbed: &Testbed<'_>, strategy: &BoxedStrategy<Case>, tried: &[Case], max_runs: u32) {
    let config = ProptestConfig {
        cases: u32::MAX,
        // This function enforces the limit itself, because proptest would print a long notice on reaching it.
        max_shrink_iters: u32::MAX - 1,
        ..testbed.config()
    };
    let remaining_cases = RefCell::new(tried.iter());
    let remaining_runs = Cell::new(max_runs);
    // proptest would take a panic for a failure of the case.
    let is_repeated = Cell::new(true);

    let result = TestRunner::new(config).run(strategy, |case| {
        let mut remaining_cases = remaining_cases.borrow_mut();
        if let Some(expected) = remaining_cases.next() {
            is_repeated.update(|is_repeated| is_repeated && *expected == case);
            prop_assert!(remaining_cases.len() > 0);
            return Ok(());
        }

        prop_assume!(remaining_runs.get() > 0);
        remaining_runs.update(|runs| runs - 1);

        let (cluster, steps) = case;
        prop_assert!(is_safe_and_recovers(&testbed.simulate(&cluster, &steps)?));
        Ok(())
    });
    assert!(result.is_err(), "the last case fails");
    assert!(is_repeated.get(), "one seed should always generate the same cases");
}
