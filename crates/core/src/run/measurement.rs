//! Measures a system in a few short runs, so that an adaptive scenario can scale its faults and timeouts to it.
//!
//! One run isolates the leader and then restarts all nodes. Two more try the smallest and the largest cluster without
//! faults. The runs have a fixed seed, so all seeds of a scenario share one profile.

use super::inconclusive::UnmetRequirement;
use super::outcome::CompletedRun;
use crate::fault::kinds::{Crash, Isolate};
use crate::fault::sampler::FaultParameterSampler;
use crate::fault::schedule::{Fault, FaultKind};
use crate::history::Operation;
use crate::scenario::{ClientBehaviour, Scenario, SiteConfig, SystemProfile, TimingConfig, WorkloadConfig};
use crate::systems::{Cluster, PromisedAvailability};
use crate::trace::EventKind;
use serde::{Deserialize, Serialize};

/// The seed of the runs.
pub const SEED: u64 = 1;
/// The time without faults at the start of each run, in milliseconds. Systems without a warm-up elect a leader in it.
const CALM_MS: u64 = 2000;
/// The durations for which the leader is isolated, in milliseconds. The second is tried if it is not replaced in the first.
const ISOLATIONS_MS: [u64; 2] = [4000, 16_000];
/// The downtime of the nodes, in milliseconds.
const RESTART_MS: u64 = 100;
/// The interval between operations, in milliseconds.
const OPERATION_INTERVAL_MS: u64 = 60;

/// What one run has shown.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Measurement {
    /// The times and features that the run had.
    pub profile: SystemProfile,
    /// The first violation, or the reason why too few requests were served.
    pub problem: Option<String>,
}

/// Returns `scenario` with the profile of a system, if it is adaptive and has none yet.
///
/// `cluster` is an instance of the system, and `run` runs a new one with [`SEED`]. Nothing is run if `only_seed` is a
/// seed that does not depend on the measurements.
///
/// # Errors
/// Returns the error of a run at the usual size of the cluster. An error at another size only excludes that size.
/// Returns the error that `to_error` creates if the scenario enumerates a size that the system does not support.
pub fn with_profile<E: ToString>(
    scenario: &Scenario,
    cluster: &dyn Cluster,
    only_seed: Option<u64>,
    run: &dyn Fn(&Scenario) -> Result<Measurement, E>,
    to_error: fn(String) -> E,
) -> Result<Scenario, E> {
    let mut adapted = scenario.clone();
    let Some(swarm) = adapted.swarm.as_mut().filter(|_| needs_profile(scenario)) else { return Ok(adapted) };
    let mut assumptions = cluster.assumptions();
    let [min, max] = assumptions.nodes;
    if let Some(nodes) = scenario.schedule_bound().map(|bound| bound.nodes as u16).filter(|n| !(min..=max).contains(n))
    {
        let problem = format!("cannot enumerate {nodes} nodes: the system declares `nodes = [{min}, {max}]`");
        return Err(to_error(problem + "; choose a size in that range, or omit the enumeration"));
    }
    let [min, max] = swarm.nodes.map(|nodes| nodes.clamp(min, max));
    let (usual, mut profile) = ((scenario.topology().node_count as u16).clamp(min, max), SystemProfile::default());
    assumptions.nodes = [min, max];
    if !only_seed.is_some_and(|seed| scenario.is_run_as_written(seed, [min, max])) {
        let fails_over = usual > 2 && cluster.properties().availability != PromisedAvailability::AfterFaults;
        for isolation_ms in ISOLATIONS_MS.map(|ms| if usual > 2 { ms } else { 0 }) {
            profile = run(&probe(scenario, usual, Some(isolation_ms)))?.profile;
            if profile.failover_ms.is_some() || !fails_over {
                break;
            }
        }
        for nodes in assumptions.nodes.iter_mut().filter(|nodes| **nodes != usual) {
            let problem =
                run(&probe(scenario, *nodes, None)).map_or_else(|error| Some(error.to_string()), |run| run.problem);
            if let Some(problem) = problem {
                let problem = problem.lines().next().unwrap_or_default();
                profile.skipped_sizes.push(format!("a cluster of {nodes} fails without faults: {problem}"));
                *nodes = usual;
            }
        }
    }
    swarm.profile = Some(SystemProfile { assumptions, ..profile });
    Ok(adapted)
}

/// Returns whether [`with_profile`] would change `scenario`.
pub fn needs_profile(scenario: &Scenario) -> bool {
    scenario.explicit.is_none()
        && scenario.swarm.as_ref().is_some_and(|swarm| swarm.adaptive && swarm.profile.is_none())
}

/// Returns a scenario that isolates the leader for `isolation_ms` and then restarts all nodes, or has no faults.
fn probe(base: &Scenario, nodes: u16, isolation_ms: Option<u64>) -> Scenario {
    let restart_at_ms = CALM_MS + isolation_ms.unwrap_or(0);
    let fault = |at_ms, for_ms, kind: FaultKind| Fault { at_ms, for_ms: Some(for_ms), when: None, kind };
    let isolate = Isolate { target: FaultParameterSampler::leader_target(), from_clients: false };
    let isolation = isolation_ms.filter(|ms| *ms > 0).map(|ms| fault(CALM_MS, ms, isolate.into()));
    let crash = |node| fault(restart_at_ms, RESTART_MS, Crash { target: format!("n{node}").as_str().into() }.into());
    let (duration_ms, clients) = (restart_at_ms + RESTART_MS, 2 * nodes.max(2));
    Scenario {
        sites: vec![SiteConfig { nodes, clients, witness: false, standby: false, ..base.sites[0].clone() }],
        latency: crate::scenario::LatencyConfig { between: Vec::new(), ..base.latency.clone() },
        timing: TimingConfig { duration_ms, failover_ms: Some(CALM_MS), ..base.timing.clone() },
        workload: WorkloadConfig {
            operations: (duration_ms / OPERATION_INTERVAL_MS) as u32,
            start_ms: 0,
            keys: 3,
            clients: ClientBehaviour { pinned: clients.into(), ..ClientBehaviour::default() },
            script: Vec::new(),
            ..base.workload.clone()
        },
        faults: isolation.into_iter().chain((1..=nodes).map(crash).filter(|_| isolation_ms.is_some())).collect(),
        names: Default::default(),
        nemesis: None,
        swarm: None,
        enumerate: None,
        coverage: Vec::new(),
        expect: Default::default(),
        ..base.clone()
    }
}

impl From<&CompletedRun> for Measurement {
    fn from(run: &CompletedRun) -> Measurement {
        let served = || run.history.operations.iter().filter(|operation| operation.outcome().is_some());
        let has_event = |is_wanted: fn(&EventKind) -> bool| run.trace.events.iter().any(|event| is_wanted(&event.kind));
        let to_ms = |ns: u64| ns.div_ceil(1_000_000);
        let (calm_ns, restart_ns) = (CALM_MS * 1_000_000, run.scenario.timing.duration_ms * 1_000_000);
        let calm = served().filter(|operation| operation.attempts == 1 && operation.end_ns < calm_ns);
        let mut latencies: Vec<u64> = calm.map(|operation| operation.end_ns - operation.start_ns).collect();
        latencies.sort_unstable();
        let isolated = run.trace.events.iter().find_map(|event| match event.kind {
            EventKind::FaultStart { resolved, .. } => resolved,
            _ => None,
        });
        let during = || served().filter(|operation| operation.start_ns > calm_ns && operation.end_ns < restart_ns);
        let is_by_isolated = |operation: &&Operation| operation.acknowledger().map(|by| by.node) == isolated;
        let since_isolation = |operation: &Operation| to_ms(operation.end_ns - calm_ns);
        let other_writes = during().filter(|operation| operation.op.is_write() && !is_by_isolated(operation));
        let profile = SystemProfile {
            latency_ms: latencies.get(latencies.len() * 3 / 4).copied().map(to_ms),
            failover_ms: isolated.and(other_writes.map(since_isolation).min()),
            lease_ms: during().filter(is_by_isolated).filter(|read| !read.op.is_write()).map(since_isolation).max(),
            restart_ms: served().filter_map(|operation| operation.end_ns.checked_sub(restart_ns)).min().map(to_ms),
            syncs: has_event(|kind| matches!(kind, EventKind::Sync { .. })),
            records_log: has_event(|kind| matches!(kind, EventKind::ApplyEntry { .. })),
            ..SystemProfile::default()
        };
        let violation = run.outcome.violations.first().map(|violation| &violation.certificate.explanation);
        let unserved = run.reasons.iter().find(|reason| reason.requirement == UnmetRequirement::Acknowledgements);
        Measurement { profile, problem: violation.or(unserved.map(|reason| &reason.message)).cloned() }
    }
}
