//! Extracts the times and features of a system from one of its measurements.

use crate::check::leader_tenures;
use crate::fault::schedule::{Fault, FaultKind};
use crate::history::Operation;
use crate::scenario::{Measurement, SystemProfile};
use crate::trace::{EventKind, HostId, KeyScope, Role};
use crate::verdict::outcome::CompletedRun;

impl From<&CompletedRun> for Measurement {
    fn from(run: &CompletedRun) -> Measurement {
        let first_violation = run.outcome.violations.first();
        Measurement {
            profile: measure_profile(run),
            has_served: served(run).any(|operation| operation.op.is_write()),
            violation: first_violation.map(|violation| violation.certificate.to_string()),
            is_unsafe: run.outcome.safety_violations().next().is_some(),
        }
    }
}

fn measure_profile(run: &CompletedRun) -> SystemProfile {
    let has_event = |is_wanted: fn(&EventKind) -> bool| run.trace.events.iter().any(|event| is_wanted(&event.kind));
    let write_latency_ms = median_latency_ms(served(run).filter(|operation| operation.op.is_write()));
    let read_latency_ms = median_latency_ms(served(run).filter(|operation| !operation.op.is_write()));

    let mut profile = SystemProfile {
        latency_ms: write_latency_ms.max(read_latency_ms),
        restart_ms: restart_ms(run),
        syncs: has_event(|kind| matches!(kind, EventKind::Sync { .. })),
        records_log: has_event(|kind| matches!(kind, EventKind::ApplyEntry { .. })),
        commands: run.outcome.commands.keys().cloned().collect(),
        has_named_processes: run.has_named_processes,
        ..SystemProfile::default()
    };

    if let Some(isolation) = LeaderIsolation::find(run)
        && let Some(failover_ms) = isolation.failover_ms()
    {
        profile.failover_ms = Some(failover_ms);
        profile.lease_ms = isolation.lease_ms();
    }
    profile
}

fn served(run: &CompletedRun) -> impl Iterator<Item = &Operation> {
    run.history
        .operations
        .iter()
        .filter(|operation| operation.outcome().is_some())
}

fn ceil_ms(ns: u64) -> u64 {
    ns.div_ceil(1_000_000)
}

fn end_ns(fault: &Fault) -> Option<u64> {
    fault.end_ms().map(|ms| ms * 1_000_000)
}

/// Returns the median latency of those `operations` that needed only one attempt. It is at least 1.
fn median_latency_ms<'a>(operations: impl Iterator<Item = &'a Operation>) -> Option<u64> {
    // The operations of a warm-up take no scenario time.
    let timed = operations.filter(|operation| operation.attempts == 1 && operation.end_ns > 0);
    let mut latencies_ns: Vec<u64> = timed.map(|operation| operation.end_ns - operation.start_ns).collect();
    latencies_ns.sort_unstable();

    let median_ns = *latencies_ns.get(latencies_ns.len() / 2)?;
    Some(ceil_ms(median_ns).max(1))
}

/// Returns the time from the restart of the nodes until a request is served, if the last fault is a crash.
fn restart_ms(run: &CompletedRun) -> Option<u64> {
    let last_fault = run.plan.faults().last()?;
    if !matches!(last_fault.kind, FaultKind::Crash(_)) {
        return None;
    }

    let restart_ns = end_ns(last_fault)?;
    let delays_ns = served(run).filter_map(|operation| operation.end_ns.checked_sub(restart_ns));
    delays_ns.min().map(ceil_ms)
}

/// The period of a measurement in which the leader is isolated.
struct LeaderIsolation<'a> {
    run: &'a CompletedRun,
    leader: HostId,
    from_ns: u64,
    until_ns: u64,
}

/// A claim of leadership by another node during the isolation.
struct Election {
    t_ns: u64,
    node: HostId,
    scope: KeyScope,
}

impl<'a> LeaderIsolation<'a> {
    fn find(run: &'a CompletedRun) -> Option<LeaderIsolation<'a>> {
        let (leader, from_ns) = run.trace.events.iter().find_map(|event| match event.kind {
            EventKind::FaultStart { resolved, .. } => Some((resolved?, event.t_ns)),
            _ => None,
        })?;
        let until_ns = end_ns(run.plan.faults().first()?)?;
        Some(LeaderIsolation {
            run,
            leader,
            from_ns,
            until_ns,
        })
    }

    /// Returns the time until another node takes over.
    fn failover_ms(&self) -> Option<u64> {
        let elections = self.elections();

        // The leaders of other shards keep acknowledging writes, so only a promotion shows a failover.
        let promotion_ns = self.first_promotion_ns(&elections);
        let write_ns = self
            .served()
            .filter(|operation| operation.op.is_write() && !self.is_by_old_leader(operation))
            .map(|write| write.end_ns)
            .min();
        // Clients that the old leader still serves may never turn to the new one.
        let election_ns = elections.iter().map(|election| election.t_ns).min();

        let failover_ns = promotion_ns.or(write_ns).or(election_ns)?;
        Some(ceil_ms(failover_ns - self.from_ns))
    }

    /// Returns the time for which the isolated leader still serves reads.
    fn lease_ms(&self) -> Option<u64> {
        let reads = self
            .served()
            .filter(|operation| !operation.op.is_write() && self.is_by_old_leader(operation));
        reads.map(|read| ceil_ms(read.end_ns - self.from_ns)).max()
    }

    /// Returns the operations that were both sent and served during the isolation.
    fn served(&self) -> impl Iterator<Item = &'a Operation> {
        served(self.run).filter(|operation| operation.start_ns > self.from_ns && operation.end_ns < self.until_ns)
    }

    fn is_by_old_leader(&self, operation: &Operation) -> bool {
        operation.acknowledger().is_some_and(|by| by.node == self.leader)
    }

    fn elections(&self) -> Vec<Election> {
        let mut elections = Vec::new();
        for event in &self.run.trace.events {
            if let EventKind::Role { role, scope, .. } = event.kind
                && role == Role::Leader
                && event.host != self.leader
                && (self.from_ns..self.until_ns).contains(&event.t_ns)
            {
                elections.push(Election {
                    t_ns: event.t_ns,
                    node: event.host,
                    scope,
                });
            }
        }
        elections
    }

    /// Returns the first time at which a node that led nothing when the isolation began became the leader of a shard.
    fn first_promotion_ns(&self, elections: &[Election]) -> Option<u64> {
        let mut tenures = leader_tenures::tenures(&self.run.trace);
        tenures.retain(|tenure| (tenure.from_ns..tenure.until_ns).contains(&self.from_ns));
        let was_leader = |node| tenures.iter().any(|tenure| tenure.node == node);

        elections
            .iter()
            .filter(|election| matches!(election.scope, KeyScope::Shard(_)) && !was_leader(election.node))
            .map(|election| election.t_ns)
            .min()
    }
}
