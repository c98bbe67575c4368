//! Runs a property over generated cases, and reports a failure as a minimal run.

pub(crate) mod machine_events;
pub(crate) mod reconfiguration;
pub(crate) mod situations;

use proptest::prelude::*;
use proptest::test_runner::{FileFailurePersistence, RngSeed, TestError, TestRunner, contextualize_config};
use schism_core::fault::schedule::{Fault, FaultKind};
use schism_core::report::recording_file;
use schism_core::run::CompletedRun;
use schism_viewer::{command_name, shell_quote};
use situations::Coverage;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::path::Path;
use std::process::Command;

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
        max_shrink_iters: 100,
        ..ProptestConfig::default()
    });
    ProptestConfig { max_global_rejects: config.cases / 2 + 10, ..config }
}

/// Returns a fault that is active during `period_ms`.
pub(crate) fn timed_fault(period_ms: Range<u64>, kind: impl Into<FaultKind>) -> Fault {
    Fault { at_ms: period_ms.start, for_ms: Some(period_ms.end - period_ms.start), when: None, kind: kind.into() }
}

/// Checks that the run of each case `holds`, and returns the situations that the conclusive runs reached.
///
/// # Panics
/// Panics with the minimal case if one fails, even if its run is inconclusive.
pub(crate) fn check_property<S: Strategy>(
    config: ProptestConfig,
    cases: S,
    run: impl Fn(&S::Value) -> CompletedRun,
    holds: impl Fn(&CompletedRun) -> bool,
) -> Coverage {
    let tried = Cell::new(0);
    let first_failure = Cell::new(None);
    let coverage = RefCell::new(Coverage::default());

    let result = TestRunner::new(config).run(&cases, |case| {
        let number = tried.get() + 1;
        tried.set(number);

        let run = run(&case);
        if !holds(&run) {
            first_failure.set(first_failure.get().or(Some(number)));
            return Err(TestCaseError::fail("the property does not hold"));
        }
        prop_assume!(run.outcome.is_conclusive(), "inconclusive");
        coverage.borrow_mut().add(&run);
        Ok(())
    });
    match (result, first_failure.get()) {
        (Ok(()), _) => println!("The property holds in all {} cases.", tried.get()),
        (Err(TestError::Fail(_, case)), Some(number)) => {
            panic!("{case:?}\ncase {number} {}", describe_failure(&run(&case)))
        }
        (Err(error), _) => panic!("{error}"),
    }
    coverage.into_inner()
}

/// Records `run`, which failed a test. Returns the failed checks, the run's minimal faults and
/// operations, and the command that replays them. `PROPTEST_MAX_SHRINK_ITERS=0` turns the minimization off.
pub(crate) fn describe_failure(run: &CompletedRun) -> String {
    let path =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(recording_file::recording_file_name(&run.to_recording(), ""));
    recording_file::save_run(run, &path).unwrap();
    let mut failed = run.outcome.failed_checks();
    failed.extend((run.outcome.two_writers_s > 0.0).then(|| "two leaders served writes".to_owned()));
    let problem =
        if failed.is_empty() { "is inconclusive".to_owned() } else { format!("fails: {}", failed.join(", ")) };
    let replay = format!("{} replay {}", command_name(), shell_quote(&path.display().to_string()));
    let mut text = format!("{problem}\nreplay: {replay}\n");
    if !run.outcome.violations.is_empty() && config(0).max_shrink_iters > 0 {
        let shrunk = Command::new(env!("CARGO_BIN_EXE_schism-kv")).arg("shrink").arg(&path).output().unwrap();
        text += &format!("\nminimized: {}", String::from_utf8_lossy(&[shrunk.stdout, shrunk.stderr].concat()));
    }
    text
}
