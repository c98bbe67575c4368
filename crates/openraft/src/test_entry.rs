//! The function that `#[schism_openraft::test]` calls.

use crate::application::Application;
use crate::{cluster, commands};
use schism_disk::crash_model::CrashModel;
use schism_faults::kinds::FaultKindId;
use schism_property_tests::{
    Coverage, Failure, ScenarioBuilder, Schedule, TestedSystem, check_property, check_schedules, every_schedule,
    is_safe_and_recovers, power_loss_schedules,
};
use schism_report::terminal_style::wrap_text;
use schism_run::generator::declared_system;
use schism_scenario::{CoveragePoint, DeclaredSystem, RunSettings, RunSpec};
use schism_search::failure::FailureFiles;
use schism_search::runner::Runner;
use schism_search::test_options::TestOptions;
use schism_service::{SearchRunner, TestLocation, TestSettings};
use std::io::Write;
use std::path::{Path, PathBuf};

/// The schedules that every test runs after its generated cases.
const SMALL_SCHEDULES: &str = "nodes=3,phases=1,links=partitions,restarts";

/// The coverage points that depend on how a system stores its data or serves its clients.
const STORE_POINTS: [CoveragePoint; 6] = [
    CoveragePoint::SessionExpired,
    CoveragePoint::JournalCompacted,
    CoveragePoint::NodeRefusedDamagedJournal,
    CoveragePoint::NodeStoppedByFailedDisk,
    CoveragePoint::NodeStoppedByFullDisk,
    CoveragePoint::PowerLostBeforeSync,
];

/// The coverage points that the summary counts.
const SUMMARY_POINTS: [CoveragePoint; 6] = [
    CoveragePoint::LeaderCrashed,
    CoveragePoint::EntriesTruncated,
    CoveragePoint::SnapshotInstalled,
    CoveragePoint::MembersChanged,
    CoveragePoint::LeadershipTransferRequested,
    CoveragePoint::NodeWithNewDiskRejoined,
];

const LINE_WIDTH: usize = 100;

/// Tests the application that `factory` returns in so many conclusive `cases`, and under enumerated faults.
///
/// # Panics
/// Panics if the test fails, after printing a report to stderr.
pub fn run_test<A: Application>(location: TestLocation, cases: u32, factory: fn() -> A) {
    let test = TestSettings::new(location, "small-cluster");
    let instantiate = move |settings: &_| cluster::instantiate(factory(), settings);

    test.run_search(instantiate, |runner| {
        if !cfg!(all(target_os = "linux", target_env = "gnu")) {
            return Err("openraft's random timeouts follow the seed only on Linux with glibc; use a container".into());
        }

        let declaration = declared_system(&*instantiate(&ScenarioBuilder::new(3).settings).cluster);
        let system = TestedApplication {
            runner,
            declaration,
            crash_model: factory().crash_model(),
            factory,
        };
        search(&test.location, cases, &system).map_err(|failure| format!("{failure:?}"))
    });
}

fn search(location: &TestLocation, cases: u32, system: &dyn TestedSystem) -> Result<(), Failure> {
    let coverage = check_property(location.file, system, cases)?.without(&STORE_POINTS);

    let excluded = system.excluded_faults();
    let schedules = check_fixed_schedules(system, &excluded)?;
    coverage.check()?;

    // libtest hides what a passing test prints with `eprintln!`. The summary is informational, so errors are ignored.
    let summary = summarize(location.function, &coverage, &schedules, &excluded);
    let _ = writeln!(std::io::stderr(), "{}", wrap_text(&summary, LINE_WIDTH, 2));
    Ok(())
}

/// The results of the schedules that follow the generated cases.
#[derive(Default)]
struct ScheduleCounts {
    passed: u64,
    /// The schedules of power losses that were inconclusive, if they were the majority.
    missed_power_losses: u64,
}

/// Runs the schedules that need none of the `excluded` faults.
fn check_fixed_schedules(system: &dyn TestedSystem, excluded: &[FaultKindId]) -> Result<ScheduleCounts, Failure> {
    let count_passed = |schedules: &[Schedule]| {
        let outcomes = check_schedules(schedules, system, is_safe_and_recovers)?;
        Ok(outcomes.iter().filter(|outcome| outcome.is_conclusive()).count() as u64)
    };

    let mut counts = ScheduleCounts::default();
    let mut enumerated = every_schedule(SMALL_SCHEDULES);
    enumerated.retain(|schedule| !needs_any(schedule, excluded));
    if !enumerated.is_empty() {
        counts.passed += count_passed(&enumerated)?;
    }
    if excluded.contains(&FaultKindId::PowerLoss) {
        return Ok(counts);
    }

    match count_passed(&power_loss_schedules()) {
        // A store in memory makes no disk operations to interrupt, so the other schedules must be enough.
        Err(Failure::Inconclusive { tried, conclusive, .. }) if counts.passed > 0 => {
            counts.passed += conclusive;
            counts.missed_power_losses = tried - conclusive;
        }
        result => counts.passed += result?,
    }
    Ok(counts)
}

fn needs_any(schedule: &Schedule, kinds: &[FaultKindId]) -> bool {
    let bound = schedule.scenario.enumerate.as_ref();
    bound.is_some_and(|bound| kinds.iter().any(|kind| bound.uses(*kind)))
}

fn summarize(test: &str, coverage: &Coverage, schedules: &ScheduleCounts, excluded: &[FaultKindId]) -> String {
    let cases = coverage.cases();
    let passed = schedules.passed;
    let mut summary = format!("{test}: {cases} generated cases and {passed} enumerated schedules passed.");

    let covered = coverage.describe_covered(&SUMMARY_POINTS);
    if !covered.is_empty() {
        summary += &format!(" Covered: {covered}.");
    }

    let uncovered = coverage.describe_uncovered();
    if !uncovered.is_empty() {
        summary += &format!(" Not covered: {uncovered} (run more cases).");
    }
    let missed = schedules.missed_power_losses;
    if missed > 0 {
        summary += &format!(" Not tested: {missed} schedules of power losses (too few disk operations).");
    }
    if !excluded.is_empty() {
        let names: Vec<String> = excluded.iter().map(ToString::to_string).collect();
        summary += &format!(" Not tested: {} (see `excluded_faults`).", names.join(", "));
    }
    summary
}

struct TestedApplication<'a, A> {
    runner: SearchRunner<'a>,
    declaration: DeclaredSystem,
    crash_model: CrashModel,
    factory: fn() -> A,
}

impl<A: Application> TestedSystem for TestedApplication<'_, A> {
    fn declaration(&self, _settings: &RunSettings) -> DeclaredSystem {
        self.declaration.clone()
    }

    fn runner(&self) -> Box<dyn Runner + '_> {
        Box::new(self.runner)
    }

    fn options(&self) -> TestOptions {
        self.runner.options()
    }

    fn failure_files(&self) -> FailureFiles {
        self.runner.failure_files()
    }

    fn replay_command(&self, recording: &Path) -> String {
        self.runner.replay_command(recording)
    }

    fn configure(&self, settings: &mut RunSettings) {
        settings.crash_model = Some(self.crash_model);
    }

    fn write_html_report(&self, spec: &RunSpec, recording: &Path) -> Option<PathBuf> {
        self.runner.write_html_report(spec, recording)
    }

    fn simplify(&self, spec: RunSpec, still_fails: &dyn Fn(&RunSpec) -> bool) -> RunSpec {
        let application = (self.factory)();
        commands::simplify(&application.commands(), spec, still_fails)
    }
}
