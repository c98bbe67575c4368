//! Checks a property under fixed fault schedules.

use crate::cases::{CaseResults, ScheduleCases};
use crate::failure::Failure;
use crate::scenario_builder::{BASE, ScenarioBuilder, Schedule};
use crate::tested_system::TestedSystem;
use schism_faults::enumeration::ScheduleBound;
use schism_faults::kinds::PowerLoss;
use schism_faults::step::{Action, End, Node, Nodes, Occurrence, Start, Step};
use schism_faults::trigger::TriggerEvent;
use schism_run::RunOutcome;
use schism_scenario::{CoveragePoint, Scenario};
use schism_search::tally::SearchKind;
use schism_search::{Search, SearchControl};

/// The number of consecutive writes and syncs that are interrupted. They span a few appends and a snapshot.
const INTERRUPTED_OPERATIONS: u64 = 16;
/// The time from the start of the count of disk operations to the restart.
const POWER_LOSS_MS: u64 = 250;
/// The time that a machine gets to start before its power can fail again.
const RESTART_MS: u64 = 20;
/// The time by which a cluster has formed.
const FORMED_MS: u64 = 100;
/// The time in which the others purge the entries that a crashed follower lacks.
const LAG_MS: u64 = 500;
/// The longest wait for the leader to send a snapshot.
const SNAPSHOT_TIMEOUT_MS: u64 = 800;
/// The duration of a slow disk, which leaves time for several elections.
const SLOW_DISK_MS: u64 = 1000;
/// The time that the slow disk adds to each operation.
const SLOW_DISK_EXTRA_MS: u64 = 40;

/// Returns every fault schedule within `bound`, which has the syntax of `schism sweep --enumerate`.
///
/// # Panics
/// Panics if `bound` is invalid.
pub fn every_schedule(bound: &str) -> Vec<Schedule> {
    let bound: ScheduleBound = bound
        .parse()
        .unwrap_or_else(|error| panic!("invalid bound `{bound}`: {error}"));
    let mut scenario = Scenario {
        enumerate: Some(bound.clone()),
        ..BASE.clone()
    };
    scenario.settings.entries_per_message = Some(1);

    (0..bound.count())
        .map(|seed| Schedule::new(scenario.clone(), seed))
        .collect()
}

/// Returns schedules that interrupt each of several consecutive disk operations, with and without snapshots. A mistake
/// in crash recovery often shows after only one of them (Pillai et al., OSDI 2014), which few generated cases interrupt.
pub fn power_loss_schedules() -> Vec<Schedule> {
    let mut scenarios = Vec::new();
    for at_operation in 1..=INTERRUPTED_OPERATIONS {
        let mut scenario = lose_power_in_turn(at_operation);
        scenario.set_snapshot_entries(1000);
        scenarios.push(scenario.clone());

        scenario.snapshot_often();
        scenarios.push(scenario);
    }

    (1..)
        .zip(scenarios)
        .map(|(seed, scenario)| scenario.to_schedule(seed))
        .collect()
}

/// Makes each of three nodes lose power while it is up to date, and again while it catches up.
fn lose_power_in_turn(at_operation: u64) -> ScenarioBuilder {
    let mut scenario = ScenarioBuilder::new(3);
    let mut start_ms = FORMED_MS;

    // The first leader comes last, so that no election interrupts the writes to its followers.
    for target in scenario.nodes().into_iter().rev() {
        let power_loss = PowerLoss::new(target).with_torn_writes(true).at_operation(at_operation);
        for _ in 0..2 {
            scenario.inject(start_ms..start_ms + POWER_LOSS_MS, power_loss.clone());
            start_ms += POWER_LOSS_MS + RESTART_MS;
        }
    }

    scenario.settings.timing.duration_ms = start_ms;
    scenario.workload.operations = 120;
    scenario.set_clients(6);
    scenario
}

/// Returns schedules in which a follower with a slow disk needs a snapshot, and the others elect a leader while it
/// installs that. A schedule is inconclusive unless the installation lasts until then.
pub fn slow_installation_schedules() -> Vec<Schedule> {
    let follower = Nodes::One(Node::Index(4));
    let next = |event| Occurrence {
        event,
        timeout_ms: SNAPSHOT_TIMEOUT_MS,
        delay_ms: 0,
    };

    // The three other nodes are a majority.
    let mut scenario = ScenarioBuilder::new(5);
    scenario.snapshot_often();
    scenario.steps = vec![
        Step {
            start: Start::AfterMs(FORMED_MS),
            action: Action::Crash,
            target: follower.clone(),
            end: End::AfterMs(LAG_MS),
        },
        Step {
            start: Start::AfterPreviousEndAt(next(TriggerEvent::SnapshotSent)),
            action: Action::SlowDisk {
                extra_ms: SLOW_DISK_EXTRA_MS,
            },
            target: follower,
            end: End::AfterMs(SLOW_DISK_MS),
        },
        Step {
            start: Start::At(next(TriggerEvent::SnapshotArriving)),
            action: Action::Crash,
            target: Nodes::One(Node::Leader),
            end: End::AfterMs(SLOW_DISK_MS),
        },
    ];

    let mut schedules: Vec<_> = (1..=4).map(|seed| scenario.to_schedule(seed)).collect();
    for schedule in &mut schedules {
        schedule.scenario.coverage = vec![CoveragePoint::ElectionDuringSnapshotInstall];
    }
    schedules
}

/// Checks that the outcome of `system` `holds` under each schedule, and returns the outcomes.
///
/// # Errors
/// Returns the first run that fails or has no verdict. If there is none, returns an error if more than half of the runs are
/// inconclusive.
pub fn check_schedules(
    schedules: &[Schedule],
    system: &dyn TestedSystem,
    holds: impl Fn(&RunOutcome) -> bool + Sync,
) -> Result<Vec<RunOutcome>, Failure> {
    // Generic code would be compiled again, and optimized, in each test that calls this.
    run_schedules(schedules, system, &holds)
}

fn run_schedules(
    schedules: &[Schedule],
    system: &dyn TestedSystem,
    holds: &(dyn Fn(&RunOutcome) -> bool + Sync),
) -> Result<Vec<RunOutcome>, Failure> {
    let cases = ScheduleCases {
        system,
        schedules,
        holds,
    };
    let mut results = CaseResults::new(SearchKind::Schedules);
    let mut outcomes = Vec::new();
    Search::new(&cases, system.jobs()).run(0..schedules.len() as u64, &mut results, |results, case| {
        results.add(&schedules[case.report.seed as usize], case.report, &case.result);
        outcomes.extend(case.result.map(|run| run.outcome));

        if results.failing.is_some() {
            SearchControl::Stop
        } else {
            SearchControl::Continue
        }
    });

    if let Some(failing) = results.failing.take() {
        return Err(Failure::explain(system, failing, system.options()));
    }
    results.check_conclusive()?;
    Ok(outcomes)
}
