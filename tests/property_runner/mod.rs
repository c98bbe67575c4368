//! Runs cases on all cores, and reports a failure as a minimal run with its replay command.

pub(crate) mod scenarios;

use rayon::prelude::*;
use schism_commands::report::{FailureReport, Report};
use schism_core::report::recording_file::{recording_file_name, save_run};
use schism_core::run::{CompletedRun, RunOptions, SimulatorKind, System};
use schism_core::runner::InProcessRunner;
use schism_core::scenario::Scenario;
use schism_core::shrink::{self, ShrinkLimits, Shrinker};
use schism_viewer::TerminalStyle;
use std::fmt;
use std::path::Path;

/// The number of cases that each core gets at a time. With more, cores wait less for each other, but a failure takes
/// longer to be noticed.
const CASES_PER_CORE: usize = 12;
/// The budget for minimizing a failure, in simulated milliseconds. It takes a few seconds.
const SHRINK_BUDGET_MS: u64 = 300_000;

/// Runs `scenario` on turmoil.
pub(crate) fn run(scenario: &Scenario, system: System, seed: u64) -> CompletedRun {
    let run = schism_core::run::run(scenario, system, seed, &RunOptions::default()).unwrap();
    assert_eq!(run.outcome.sim, Some(SimulatorKind::Turmoil));
    run
}

/// Runs `cases` on all cores, a few ahead of the caller. The runs are returned in order, so no result depends on the
/// number of cores, which `RAYON_NUM_THREADS` overrides.
pub(crate) fn run_in_parallel<T: Sync>(
    cases: &[T],
    run: impl Fn(&T) -> CompletedRun + Sync,
) -> impl Iterator<Item = CompletedRun> {
    let batches = cases.chunks(CASES_PER_CORE * rayon::current_num_threads());
    batches.flat_map(move |batch| batch.par_iter().with_max_len(1).map(&run).collect::<Vec<_>>())
}

/// The property that Raft must have in every run.
///
/// Safety: no split-brain, no lost write, a linearizable history, all invariants of the Raft paper's figure 3, and the
/// rules of membership changes.
///
/// Liveness: a connected majority serves its clients during the faults. Once they have ended, every client is served and
/// the replicas converge within ten failover times.
pub(crate) fn is_safe_and_recovers(run: &CompletedRun) -> bool {
    run.outcome.violations.is_empty() && run.outcome.two_writers_s == 0.0
}

/// A case that has failed a test. A test that returns it prints the explanation and the replay command.
pub(crate) struct Failure {
    /// The position of the case in its test, counted from 1.
    number: usize,
    /// The minimized run.
    pub run: Box<CompletedRun>,
    /// The path of its recording, relative to the package.
    recording: String,
}

impl Failure {
    /// Minimizes and records a run of `system`.
    pub(crate) fn new(number: usize, system: System, failed: CompletedRun) -> Failure {
        let run = minimize(failed, system);
        let recording = format!("target/schism/{}", recording_file_name(&run.to_recording(), ""));
        save_run(&run, Path::new(&recording)).unwrap();

        Failure {
            number,
            run: Box::new(run),
            recording,
        }
    }
}

/// Removes the faults, operations and nodes without which the most specific check still fails.
fn minimize(failed: CompletedRun, system: System) -> CompletedRun {
    let Some(check) = failed.outcome.most_specific_failure() else {
        return failed;
    };

    let runner = InProcessRunner {
        system,
        options: RunOptions::default(),
    };
    let limits = ShrinkLimits {
        jobs: rayon::current_num_threads(),
        simulated_ms: SHRINK_BUDGET_MS,
    };

    let shrinker = Shrinker::new(&runner, system.name(), &failed.to_recording().spec).unwrap();
    let minimal = shrinker
        .minimize(shrink::Failure::Check(check), &limits)
        .expect("a recording should replay");

    runner.execute(&minimal.recording.spec).unwrap()
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { number, run, recording } = self;

        match run.outcome.most_specific_failure() {
            Some(check) => {
                writeln!(
                    f,
                    "case {number} fails {}, and was minimized to this run:",
                    check.name()
                )?;
                f.write_str(&FailureReport(run).to_text(TerminalStyle::PLAIN))?;
            }
            None if run.outcome.two_writers_s > 0.0 => writeln!(f, "case {number} has two leaders that serve writes")?,
            None if run.outcome.is_conclusive() => writeln!(f, "case {number} passes every check, but not this test")?,
            None => writeln!(
                f,
                "case {number} is inconclusive: {}",
                run.outcome.inconclusive.join("; ")
            )?,
        }

        write!(f, "replay: cargo run -- replay {recording}")
    }
}
