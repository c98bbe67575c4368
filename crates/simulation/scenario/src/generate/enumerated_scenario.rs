//! The cluster, times and workload with which the schedules of a [`ScheduleBound`] run.

use super::materialize::materialize;
use crate::size_limits::MAX_FAULTS;
use crate::{
    ClientBehaviour, DeclaredSystem, DisplayNames, Requirements, RunSettings, RunSpec, Scenario, ScenarioError,
    SiteConfig, SystemProfile,
};
use schism_faults::enumeration::ScheduleBound;
use schism_faults::kinds::FaultKindId;
use schism_faults::pattern::PatternSchedule;

/// The number of operations of each client in one failover time.
const OPERATIONS_PER_FAILOVER: usize = 3;

/// Returns the run with the schedule that `seed` selects. The phases start after one failover time.
pub(super) fn generate(
    base: &Scenario,
    bound: &ScheduleBound,
    profile: Option<&SystemProfile>,
    seed: u64,
) -> Result<RunSpec, ScenarioError> {
    let scenario = fit_to_bound(base, bound, &profile.cloned().unwrap_or_default());

    let timing = &scenario.settings.timing;
    let reactions = PatternSchedule {
        phases: bound.schedule(seed),
        start_ms: timing.failover_ms.unwrap_or(0),
        until_ms: timing.duration_ms,
        max_failures: u64::MAX,
        max_faults: MAX_FAULTS,
        ..PatternSchedule::default()
    };
    Ok(RunSpec {
        reactions,
        requirements: Requirements::for_enumeration(),
        ..materialize(&scenario, seed)?
    })
}

/// Checks that the schedules of `bound` need none of the `excluded` kinds. Without it, they would not all be tested.
pub(super) fn check_kinds(
    settings: &RunSettings,
    bound: &ScheduleBound,
    excluded: &[FaultKindId],
) -> Result<(), ScenarioError> {
    let Some(kind) = excluded.iter().find(|kind| bound.uses(**kind)) else {
        return Ok(());
    };

    let problem = format!("cannot enumerate {bound}: the system or the scenario excludes the fault `{kind}`");
    let help = "choose a bound without that fault, or omit the enumeration".to_owned();
    Err(ScenarioError::without_location(&settings.name, problem, help))
}

/// Checks that `bound` does not take nodes for interchangeable that are known to differ.
pub(super) fn check_symmetry(
    settings: &RunSettings,
    bound: &ScheduleBound,
    system: &DeclaredSystem,
) -> Result<(), ScenarioError> {
    let hosts = &settings.hosts;
    let omits_a_node = |serving: &[u16]| (1..=bound.nodes as u16).any(|node| !serving.contains(&node));
    let nodes = if !bound.symmetric {
        return Ok(());
    } else if !hosts.stateless_nodes.is_empty() {
        "members and stateless nodes"
    } else if hosts.serving_nodes.as_deref().is_some_and(omits_a_node) {
        "serving nodes and the others"
    } else if system.decides_by_node_id {
        "nodes that decide by their IDs"
    } else {
        return Ok(());
    };

    let problem = format!("cannot enumerate {bound}: {nodes} are not interchangeable");
    let help = "remove `symmetric`".to_owned();
    Err(ScenarioError::without_location(&settings.name, problem, help))
}

/// Returns a scenario with one site and one client for each node of `bound`, and without the faults of `base`.
fn fit_to_bound(base: &Scenario, bound: &ScheduleBound, profile: &SystemProfile) -> Scenario {
    let mut scenario = Scenario::new(base.settings.clone(), base.workload.clone());
    scenario.settings.names = DisplayNames::default();
    scenario.settings.latency.between.clear();
    for expectation in scenario.settings.expect.values_mut() {
        expectation.availability.clear();
    }

    let site = |n| SiteConfig {
        name: format!("s{n}"),
        nodes: 1,
        clients: 1,
        witness: false,
        standby: n > 1,
    };
    scenario.settings.sites = (1..=bound.nodes).map(site).collect();

    fit_timing_and_workload(&mut scenario, bound, profile);
    scenario
}

/// Makes the run last for the phases of `bound`, whose length is counted in failover times, and fills it with
/// operations.
fn fit_timing_and_workload(scenario: &mut Scenario, bound: &ScheduleBound, profile: &SystemProfile) {
    let timing = &mut scenario.settings.timing;
    // A follower may wait for its leader's lease to expire, and then for its own election timeout.
    let configured_ms = timing.failover_ms.unwrap_or(2 * timing.election_max_ms);
    let measured_ms = profile.failover_ms.max(profile.restart_ms).unwrap_or(0);
    let failover_ms = configured_ms.max(measured_ms);
    // One failover time precedes the first phase.
    let failovers = 1 + bound.phases * bound.length;

    timing.failover_ms = Some(failover_ms);
    timing.duration_ms = failovers as u64 * failover_ms;
    timing.attempt_timeout_ms = timing.attempt_timeout_ms.max(profile.min_timeout_ms());
    timing.operation_timeout_ms = timing.operation_timeout_ms.max(timing.attempt_timeout_ms);

    let workload = &mut scenario.workload;
    workload.operations = (OPERATIONS_PER_FAILOVER * bound.nodes * failovers) as u32;
    // With one key, any two operations can conflict.
    workload.keys = 1;
    workload.start_ms = 0;
    workload.sale = false;
    workload.script.clear();
    workload.clients = ClientBehaviour::default();
}
