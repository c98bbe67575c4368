//! The cluster, times and workload with which the schedules of a [`ScheduleBound`] run.

use super::adaptive_sampling::MIN_TIMEOUT_LATENCIES;
use super::{ClientBehaviour, Scenario, ScheduleBound, SiteConfig};

/// The number of operations of each client in one failover time.
const OPERATIONS_PER_FAILOVER: usize = 3;

impl Scenario {
    /// Returns the scenario with one site and one client for each node of `bound`, and without its own faults. The
    /// phases start after one failover time.
    pub(super) fn fit_to_bound(&self, bound: &ScheduleBound) -> Scenario {
        let mut scenario = Scenario { swarm: None, nemesis: None, required_leader: None, ..self.clone() };
        (scenario.faults, scenario.coverage, scenario.names, scenario.latency.between) = Default::default();
        scenario.expect.values_mut().for_each(|expectation| expectation.availability.clear());
        let site = |n| SiteConfig { name: format!("s{n}"), nodes: 1, clients: 1, witness: false, standby: n > 1 };
        scenario.sites = (1..=bound.nodes).map(site).collect();

        let (timing, profile) = (&mut scenario.timing, self.profile().cloned().unwrap_or_default());
        // A follower may wait for its leader's lease to expire, and then for its own election timeout.
        let configured_ms = timing.failover_ms.unwrap_or(2 * timing.election_max_ms);
        let failover_ms = configured_ms.max(profile.failover_ms.max(profile.restart_ms).unwrap_or(0));
        let failovers = 1 + bound.phases * bound.length;
        (timing.failover_ms, timing.duration_ms) = (Some(failover_ms), failovers as u64 * failover_ms);
        timing.attempt_timeout_ms =
            timing.attempt_timeout_ms.max(MIN_TIMEOUT_LATENCIES * profile.latency_ms.unwrap_or(0));
        timing.operation_timeout_ms = timing.operation_timeout_ms.max(timing.attempt_timeout_ms);

        let workload = &mut scenario.workload;
        workload.operations = (OPERATIONS_PER_FAILOVER * bound.nodes * failovers) as u32;
        // With one key, any two operations can conflict.
        (workload.start_ms, workload.keys, workload.sale) = (0, 1, false);
        (workload.script, workload.clients) = (Vec::new(), ClientBehaviour::default());
        scenario
    }
}
