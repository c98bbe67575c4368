//! Extracts the times and features of a system from one of its measurements.

use crate::cluster_state::{ClusterState, RolePeriod, leader_periods};
use crate::verdict::outcome::CompletedRun;
use schism_checks::history::Operation;
use schism_faults::schedule::FaultKind;
use schism_scenario::{Measurement, SystemProfile};
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{EventKind, HostId, KeyScope};
use std::time::Duration;
use tiny_sort::stable::sort;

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
    let write_latency = median_latency(served(run).filter(|operation| operation.op.is_write()));
    let read_latency = median_latency(served(run).filter(|operation| !operation.op.is_write()));

    let mut profile = SystemProfile {
        latency_ms: write_latency.max(read_latency).map(ceil_ms),
        restart_ms: restart_time(run).map(ceil_ms),
        syncs: has_event(|kind| matches!(kind, EventKind::Sync { .. })),
        records_log: has_event(|kind| matches!(kind, EventKind::ApplyEntry { .. })),
        commands: run.outcome.commands.keys().cloned().collect(),
        has_named_processes: run.has_named_processes,
        ..SystemProfile::default()
    };

    if let Some(isolation) = LeaderIsolation::find(run)
        && let Some(failover) = isolation.failover_time()
    {
        profile.failover_ms = Some(ceil_ms(failover));
        profile.lease_ms = isolation.lease_time().map(ceil_ms);
    }
    profile
}

fn served(run: &CompletedRun) -> impl Iterator<Item = &Operation> {
    run.history
        .operations
        .iter()
        .filter(|operation| operation.outcome().is_some())
}

/// Rounds `span` up to the unit of a profile.
fn ceil_ms(span: Duration) -> u64 {
    span.whole_nanos().div_ceil(Duration::from_millis(1).whole_nanos())
}

/// Returns the median latency of those `operations` that needed only one attempt. It is at least 1 ms.
fn median_latency<'a>(operations: impl Iterator<Item = &'a Operation>) -> Option<Duration> {
    // The operations of a warm-up take no scenario time.
    let timed = operations.filter(|operation| operation.attempts == 1 && operation.end > ScenarioTime::ZERO);
    let mut latencies: Vec<Duration> = timed.map(|operation| operation.end - operation.start).collect();
    sort(&mut latencies);

    let median = *latencies.get(latencies.len() / 2)?;
    Some(median.max(Duration::from_millis(1)))
}

/// Returns the time from the restart of the nodes until a request is served, if the last fault is a crash.
fn restart_time(run: &CompletedRun) -> Option<Duration> {
    let last_fault = run.plan.faults().last()?;
    if !matches!(last_fault.kind, FaultKind::Crash(_)) {
        return None;
    }

    let restarted_at = last_fault.end()?;
    let first_served_at = served(run)
        .map(|operation| operation.end)
        .filter(|end| *end >= restarted_at)
        .min()?;
    Some(first_served_at - restarted_at)
}

/// The period of a measurement in which the leader is isolated.
struct LeaderIsolation<'a> {
    run: &'a CompletedRun,
    leader: HostId,
    from: ScenarioTime,
    until: ScenarioTime,
}

impl<'a> LeaderIsolation<'a> {
    fn find(run: &'a CompletedRun) -> Option<LeaderIsolation<'a>> {
        let (leader, from) = run.trace.events.iter().find_map(|event| match event.kind {
            EventKind::FaultStart { resolved, .. } => Some((resolved?, event.time)),
            _ => None,
        })?;
        let until = run.plan.faults().first()?.end()?;
        Some(LeaderIsolation {
            run,
            leader,
            from,
            until,
        })
    }

    /// Returns the time until another node takes over.
    fn failover_time(&self) -> Option<Duration> {
        let elections = self.elections();

        // The leaders of other shards keep acknowledging writes, so only a promotion shows a failover.
        let first_promotion = self.first_promotion(&elections);
        let first_write = self
            .served()
            .filter(|operation| operation.op.is_write() && !self.is_by_old_leader(operation))
            .map(|write| write.end)
            .min();
        // Clients that the old leader still serves may never turn to the new one.
        let first_election = elections.iter().map(|election| election.from).min();

        let taken_over_at = first_promotion.or(first_write).or(first_election)?;
        Some(taken_over_at - self.from)
    }

    /// Returns the time for which the isolated leader still serves reads.
    fn lease_time(&self) -> Option<Duration> {
        let reads = self
            .served()
            .filter(|operation| !operation.op.is_write() && self.is_by_old_leader(operation));
        reads.map(|read| read.end - self.from).max()
    }

    /// Returns the operations that were both sent and served during the isolation.
    fn served(&self) -> impl Iterator<Item = &'a Operation> {
        served(self.run).filter(|operation| operation.start > self.from && operation.end < self.until)
    }

    fn is_by_old_leader(&self, operation: &Operation) -> bool {
        operation.acknowledger().is_some_and(|by| by.node == self.leader)
    }

    /// Returns the claims of leadership by other nodes during the isolation.
    fn elections(&self) -> Vec<RolePeriod> {
        let mut elections = leader_periods(&self.run.trace);
        elections.retain(|period| period.node != self.leader && (self.from..self.until).contains(&period.from));
        elections
    }

    /// Returns the first time at which a node that led nothing when the isolation began became the leader of a shard.
    fn first_promotion(&self, elections: &[RolePeriod]) -> Option<ScenarioTime> {
        let earlier_leaders = ClusterState::at(&self.run.trace, self.from).leaders();

        elections
            .iter()
            .filter(|election| matches!(election.scope, KeyScope::Shard(_)) && !earlier_leaders.contains(election.node))
            .map(|election| election.from)
            .min()
    }
}
