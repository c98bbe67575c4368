//! The function that `#[schism_openraft::test]` calls.

use crate::application::Application;
use crate::config::{self, ChangedSettings};
use crate::entry_serialization::EntryCheck;
use crate::members::FIRST_NUMBER;
use crate::storage::{InProcess, Storage};
use crate::summary::{ScheduleCounts, Summary};
use crate::{cluster, commands};
use openraft::SnapshotPolicy;
use openraft::type_config::alias::VoteOf;
use openraft::vote::{RaftLeaderId, RaftVote};
use schism_disk::crash_model::CrashModel;
use schism_faults::kinds::FaultKindId;
use schism_property_tests::{
    Failure, ScenarioBuilder, Schedule, TestedSystem, check_property, check_schedules, every_schedule,
    is_safe_and_recovers, power_loss_schedules, slow_installation_schedules,
};
use schism_run::RunError;
use schism_run::generator::declared_system;
use schism_scenario::{CoveragePoint, DeclaredSystem, RunSettings, RunSpec};
use schism_search::failure::FailureFiles;
use schism_search::runner::{Capture, RunSummary, Runner};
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

/// The coverage points that need snapshots.
const SNAPSHOT_POINTS: [CoveragePoint; 3] = [
    CoveragePoint::SnapshotInstalled,
    CoveragePoint::ElectionDuringSnapshotInstall,
    CoveragePoint::LearnerBySnapshot,
];

/// The faults of [`slow_installation_schedules`].
const SLOW_INSTALLATION_FAULTS: [FaultKindId; 2] = [FaultKindId::SlowDisk, FaultKindId::Crash];

/// Tests the application that `factory` returns in so many conclusive `cases`, and under enumerated faults.
///
/// # Panics
/// Panics if the test fails, after printing a report to stderr.
pub fn run_test<A: Application>(
    location: TestLocation,
    cases: u32,
    factory: fn() -> A,
    check_entry: Option<EntryCheck<A>>,
) {
    run_test_with(InProcess, location, cases, factory, check_entry);
}

/// Like [`run_test`], with any way to run the storage.
pub(crate) fn run_test_with<A: Application>(
    storage: impl Storage<A>,
    location: TestLocation,
    cases: u32,
    factory: fn() -> A,
    check_entry: Option<EntryCheck<A>>,
) {
    let test = TestSettings::new(location, "small-cluster");
    let instantiate = move |settings: &_| {
        let application = factory();
        // The application's own format takes the place of those that the check tries.
        let check_entry = if serializes_messages(&application) {
            None
        } else {
            check_entry
        };
        cluster::instantiate(application, storage.clone(), check_entry, settings)
    };

    test.run_search(instantiate.clone(), |runner| {
        if !cfg!(all(target_os = "linux", target_env = "gnu")) {
            return Err("openraft's random timeouts follow the seed only on Linux with glibc; use a container".into());
        }

        let application = factory();
        let own_config = application.config();
        let has_own_config = own_config.is_some();
        let config = own_config.unwrap_or_default();
        config::check(&config)?;

        let simplify =
            |spec, still_fails: &dyn Fn(&RunSpec) -> bool| commands::simplify(&factory().commands(), spec, still_fails);
        let system = TestedApplication {
            runner,
            declaration: declared_system(&*instantiate(&ScenarioBuilder::new(3).settings).cluster),
            crash_model: application.crash_model(),
            has_snapshots: config.snapshot_policy != SnapshotPolicy::Never,
            has_pre_vote: config::has_pre_vote(&config),
            changed_settings: ChangedSettings::new(config),
            has_own_config,
            serializes_messages: serializes_messages(&application),
            simplify: &simplify,
        };
        system
            .search(&test.location, cases)
            .map_err(|failure| format!("{failure:?}"))
    });
}

fn serializes_messages<A: Application>(application: &A) -> bool {
    let (id, _) = application.node(FIRST_NUMBER);
    let leader = RaftLeaderId::new(Default::default(), id);
    let vote = VoteOf::<A::Config>::from_leader_id(leader, false);
    !matches!(application.round_trip(&vote), Ok(None))
}

/// Simplifies the commands of a run for as long as it still fails.
type SimplifyCommands<'a> = dyn Fn(RunSpec, &dyn Fn(&RunSpec) -> bool) -> RunSpec + Sync + 'a;

/// An application without its types, so that the test's crate does not compile the search.
struct TestedApplication<'a> {
    runner: SearchRunner<'a>,
    declaration: DeclaredSystem,
    crash_model: CrashModel,
    has_snapshots: bool,
    has_pre_vote: bool,
    has_own_config: bool,
    changed_settings: ChangedSettings,
    serializes_messages: bool,
    simplify: &'a SimplifyCommands<'a>,
}

impl TestedApplication<'_> {
    fn search(&self, location: &TestLocation, cases: u32) -> Result<(), Failure> {
        let mut coverage = check_property(location.file, self, cases)?.without(&STORE_POINTS);
        if !self.has_snapshots {
            coverage = coverage.without(&SNAPSHOT_POINTS);
        }

        let excluded_faults = self.excluded_faults();
        let mut partitions = every_schedule(SMALL_SCHEDULES);
        partitions.retain(|schedule| !needs_any(schedule, &excluded_faults));
        let partitions = self.check_schedules(&partitions)?;

        let mut power_losses = ScheduleCounts::default();
        if !excluded_faults.contains(&FaultKindId::PowerLoss) {
            power_losses = self.try_schedules(&power_loss_schedules())?;
        }

        let mut slow_installations = ScheduleCounts::default();
        if self.has_snapshots
            && !SLOW_INSTALLATION_FAULTS
                .iter()
                .any(|kind| excluded_faults.contains(kind))
        {
            slow_installations = self.try_schedules(&slow_installation_schedules())?;
        }
        coverage.check()?;

        let summary = Summary {
            test: location.function,
            coverage,
            partitions,
            power_losses,
            slow_installations,
            excluded_faults,
            crash_model: self.crash_model,
            has_own_config: self.has_own_config,
            changed_settings: self.changed_settings.describe(),
            has_snapshots: self.has_snapshots,
            has_pre_vote: self.has_pre_vote,
            serializes_messages: self.serializes_messages,
        };
        // libtest hides what a passing test prints with `eprintln!`. The summary is informational, so errors are ignored.
        let _ = std::io::stderr().write_all(summary.to_string().as_bytes());
        Ok(())
    }

    /// Runs `schedules`, of which half must be conclusive.
    fn check_schedules(&self, schedules: &[Schedule]) -> Result<ScheduleCounts, Failure> {
        if schedules.is_empty() {
            return Ok(ScheduleCounts::default());
        }

        let outcomes = check_schedules(schedules, self, is_safe_and_recovers)?;
        let passed = outcomes.iter().filter(|outcome| outcome.is_conclusive()).count();
        Ok(ScheduleCounts {
            passed: passed as u64,
            inconclusive: (outcomes.len() - passed) as u64,
        })
    }

    /// Runs `schedules` that need not apply to every store. One in memory has no disk operations to interrupt, for example.
    fn try_schedules(&self, schedules: &[Schedule]) -> Result<ScheduleCounts, Failure> {
        match self.check_schedules(schedules) {
            Err(Failure::Inconclusive { tried, conclusive, .. }) => Ok(ScheduleCounts {
                passed: conclusive,
                inconclusive: tried - conclusive,
            }),
            result => result,
        }
    }
}

fn needs_any(schedule: &Schedule, kinds: &[FaultKindId]) -> bool {
    let bound = schedule.scenario.enumerate.as_ref();
    bound.is_some_and(|bound| kinds.iter().any(|kind| bound.uses(*kind)))
}

impl Runner for &TestedApplication<'_> {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        self.changed_settings.add_run(&spec.settings);
        self.runner.run(spec, capture)
    }
}

impl TestedSystem for TestedApplication<'_> {
    fn declaration(&self, _settings: &RunSettings) -> DeclaredSystem {
        self.declaration.clone()
    }

    fn runner(&self) -> Box<dyn Runner + '_> {
        Box::new(self)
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

    fn configure(&self, settings: &mut RunSettings, schedule: &Schedule) {
        settings.crash_model = Some(self.crash_model);
        settings.pre_vote = Some(schedule.needs_pre_vote());
    }

    fn write_html_report(&self, spec: &RunSpec, recording: &Path) -> Option<PathBuf> {
        self.runner.write_html_report(spec, recording)
    }

    fn simplify(&self, spec: RunSpec, still_fails: &dyn Fn(&RunSpec) -> bool) -> RunSpec {
        (self.simplify)(spec, still_fails)
    }
}
