//! Measures a system in a few short [runs](MeasurementRun), so that an adaptive scenario can scale its faults and timeouts
//! to it. The runs have fixed seeds, so all seeds of a scenario share one profile.

use crate::check::leader_tenures;
use crate::fault::kinds::FaultKind;
use crate::history::Operation;
use crate::scenario::{MeasurementRun, Scenario, SwarmConfig, SystemProfile};
use crate::systems::{Cluster, FaultAssumptions, PromisedAvailability};
use crate::trace::{Event, EventKind, KeyScope, Role};
use crate::verdict::outcome::CompletedRun;
use serde::{Deserialize, Serialize};

/// What one run has shown.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Measurement {
    /// The times and features that the run had.
    pub profile: SystemProfile,
    /// Whether a write was acknowledged.
    pub has_served: bool,
    /// The explanation of the first violation.
    pub violation: Option<String>,
    /// Whether any violation concerns safety.
    pub is_unsafe: bool,
}

/// Returns `scenario` with the profile of a system, if it is adaptive and has none yet.
///
/// `cluster` is an instance of the system, and `run` runs a new one with a scenario and a seed. If only one seed will be
/// run, pass it as `only_seed`, so that only its size of cluster is tried.
///
/// # Errors
/// Returns the error of a run at the usual size of the cluster. An error at another size only excludes that size.
/// Returns the error that `to_error` creates if the system permits no size, or not the one that the scenario enumerates.
pub fn with_profile<E: ToString>(
    scenario: &Scenario,
    cluster: &dyn Cluster,
    only_seed: Option<u64>,
    run: &dyn Fn(&Scenario, u64) -> Result<Measurement, E>,
    to_error: fn(String) -> E,
) -> Result<Scenario, E> {
    let Some(swarm) = scenario.swarm.as_ref().filter(|_| needs_profile(scenario)) else { return Ok(scenario.clone()) };
    let mut profile = declared_profile(scenario, swarm, cluster).map_err(to_error)?;
    let measure = |profile: &SystemProfile, kind: MeasurementRun| {
        run(&scenario.clone().with_profile(Some(profile.clone())).sample_for_seed(kind.seed()), kind.seed())
    };
    let first = measure(&profile, MeasurementRun::Latency)?;
    let SystemProfile { latency_ms, syncs, records_log, commands, has_named_processes, .. } = first.profile;
    profile = SystemProfile { latency_ms, records_log, commands, has_named_processes, ..profile };
    profile.syncs |= syncs;
    profile.failed_measurements.extend(first.violation.map(|_| MeasurementRun::Latency.seed()));
    if !first.has_served {
        return Ok(scenario.clone().with_profile(Some(profile)));
    }
    for (number, kind) in MeasurementRun::FAILOVERS.into_iter().enumerate() {
        let isolation_ms = kind.isolation_ms(&profile);
        if number == 0 || isolation_ms.is_some() && profile.failover_ms.is_none() {
            let Measurement { profile: measured, violation, .. } = measure(&profile, kind)?;
            let SystemProfile { failover_ms, lease_ms, restart_ms, .. } = measured;
            profile = SystemProfile { isolation_ms, failover_ms, lease_ms, restart_ms, ..profile };
            profile.syncs |= measured.syncs;
            profile.failed_measurements.extend(violation.map(|_| kind.seed()));
        }
    }
    let mut sizes = profile.assumptions.nodes[1..].to_vec();
    let only_size = only_seed.map(|seed| profile.nodes_of_seed(seed));
    sizes.retain(|nodes| scenario.enumerate.is_none() && only_size.is_none_or(|only| only == *nodes));
    // A system that lists its sizes promises to serve at each. Otherwise, it may be written for another size.
    let has_own_sizes = cluster.assumptions().nodes != FaultAssumptions::default().nodes;
    for nodes in sizes {
        let problem = match measure(&profile, MeasurementRun::Size(nodes)) {
            Ok(Measurement { has_served: true, violation, is_unsafe, .. })
                if violation.is_none() || is_unsafe || has_own_sizes =>
            {
                profile.failed_measurements.extend(violation.map(|_| MeasurementRun::Size(nodes).seed()));
                continue;
            }
            Ok(Measurement { violation, .. }) => violation.unwrap_or_else(|| "no write was acknowledged".into()),
            Err(error) => error.to_string(),
        };
        profile.skipped_sizes.push((nodes, problem.lines().next().unwrap_or_default().to_owned()));
    }
    profile.failed_measurements.sort_unstable();
    Ok(scenario.clone().with_profile(Some(profile)))
}

/// Returns whether [`with_profile`] would change `scenario`.
pub fn needs_profile(scenario: &Scenario) -> bool {
    scenario.explicit.is_none()
        && scenario.swarm.as_ref().is_some_and(|swarm| swarm.adaptive && swarm.profile.is_none())
}

/// Returns the part of the profile that the system declares, or the reason why the scenario does not suit it.
fn declared_profile(scenario: &Scenario, swarm: &SwarmConfig, cluster: &dyn Cluster) -> Result<SystemProfile, String> {
    let (mut assumptions, properties) = (cluster.assumptions(), cluster.properties());
    let sizes = &mut assumptions.nodes;
    if let Some(nodes) = scenario.schedule_bound().map(|bound| bound.nodes as u16).filter(|n| !sizes.contains(n)) {
        let problem = format!("cannot enumerate {nodes} nodes: the system declares `nodes = {sizes:?}`");
        return Err(problem + "; choose one of these sizes, or omit the enumeration");
    }
    let written = scenario.topology().node_count as u16;
    sizes.sort_by_key(|nodes| (nodes.abs_diff(written), *nodes));
    sizes.dedup();
    let usual = *sizes.first().filter(|_| !sizes.contains(&0)).ok_or("`nodes` must list sizes of at least 1")?;
    sizes.retain(|nodes| *nodes == usual || (swarm.nodes[0]..=swarm.nodes[1]).contains(nodes));
    Ok(SystemProfile {
        assumptions,
        election_ms: properties.election_timeout.map(|timeout| timeout.as_millis() as u64),
        promises_failover: properties.availability == PromisedAvailability::WithMajority,
        // A program may sync too rarely for a short run to show it.
        syncs: properties.capabilities.disks,
        ..SystemProfile::default()
    })
}

impl From<&CompletedRun> for Measurement {
    fn from(run: &CompletedRun) -> Measurement {
        let served = || run.history.operations.iter().filter(|operation| operation.outcome().is_some());
        let has_event = |is_wanted: fn(&EventKind) -> bool| run.trace.events.iter().any(|event| is_wanted(&event.kind));
        let to_ms = |ns: u64| ns.div_ceil(1_000_000);
        let median_ms = |is_write: bool| {
            // The operations of a warm-up take no scenario time.
            let timed = served().filter(|operation| operation.attempts == 1 && operation.end_ns > 0);
            let timed = timed.filter(|operation| operation.op.is_write() == is_write);
            let mut latencies = Vec::from_iter(timed.map(|operation| to_ms(operation.end_ns - operation.start_ns)));
            latencies.sort_unstable();
            latencies.get(latencies.len() / 2).map(|ms| (*ms).max(1))
        };
        let isolation = run.trace.events.iter().find_map(|event| match event.kind {
            EventKind::FaultStart { resolved, .. } => Some((resolved?, event.t_ns)),
            _ => None,
        });
        let (isolated, isolated_ns) = isolation.map_or((None, u64::MAX), |(node, t_ns)| (Some(node), t_ns));
        let healed_ns = run.plan.faults().first().and_then(|fault| fault.end_ms()).unwrap_or(0) * 1_000_000;
        let during = || served().filter(|operation| operation.start_ns > isolated_ns && operation.end_ns < healed_ns);
        let is_by_isolated = |operation: &&Operation| operation.acknowledger().map(|by| by.node) == isolated;
        let since_isolation = |operation: &Operation| to_ms(operation.end_ns - isolated_ns);
        let other_writes = during().filter(|operation| operation.op.is_write() && !is_by_isolated(operation));
        // Clients that the old leader still serves may never turn to the new one.
        let elections = run.trace.events.iter().filter(|event| {
            let is_during = (isolated_ns..healed_ns).contains(&event.t_ns) && Some(event.host) != isolated;
            is_during && matches!(event.kind, EventKind::Role { role: Role::Leader, .. })
        });
        // The leaders of other shards keep acknowledging writes, so only a promotion shows a failover.
        let tenures = leader_tenures::tenures(&run.trace);
        let has_led = |node| {
            tenures.iter().any(|tenure| tenure.node == node && (tenure.from_ns..tenure.until_ns).contains(&isolated_ns))
        };
        let is_in_shard = |event: &Event| matches!(event.kind, EventKind::Role { scope: KeyScope::Shard(_), .. });
        let promotions = elections.clone().filter(|event| is_in_shard(event) && !has_led(event.host));
        let elapsed_ms = |event: &Event| to_ms(event.t_ns - isolated_ns);
        let (promotion_ms, election_ms) = (promotions.map(elapsed_ms).min(), elections.map(elapsed_ms).min());
        let failover_ms = promotion_ms.or(other_writes.map(since_isolation).min()).or(election_ms);
        let own_reads = during().filter(is_by_isolated).filter(|read| !read.op.is_write());
        let restart = run.plan.faults().last().filter(|fault| matches!(fault.kind, FaultKind::Crash(_)));
        let restart_ns = restart.and_then(|fault| fault.end_ms()).map(|ms| ms * 1_000_000);
        let profile = SystemProfile {
            latency_ms: median_ms(true).max(median_ms(false)),
            failover_ms,
            lease_ms: failover_ms.and(own_reads.map(since_isolation).max()),
            restart_ms: served().filter_map(|operation| operation.end_ns.checked_sub(restart_ns?)).min().map(to_ms),
            syncs: has_event(|kind| matches!(kind, EventKind::Sync { .. })),
            records_log: has_event(|kind| matches!(kind, EventKind::ApplyEntry { .. })),
            commands: run.outcome.commands.keys().cloned().collect(),
            has_named_processes: run.has_named_processes,
            ..SystemProfile::default()
        };
        let violation = run.outcome.violations.first().map(|violation| violation.certificate.to_string());
        let is_unsafe = run.outcome.safety_violations().next().is_some();
        Measurement { profile, has_served: served().any(|operation| operation.op.is_write()), violation, is_unsafe }
    }
}
