//! Extracts the times and features of a system from one of its measurements.

use crate::check::leader_tenures;
use crate::fault::kinds::FaultKind;
use crate::history::Operation;
use crate::scenario::{Measurement, SystemProfile};
use crate::trace::{Event, EventKind, KeyScope, Role};
use crate::verdict::outcome::CompletedRun;

impl From<&CompletedRun> for Measurement {
    fn from(run: &CompletedRun) -> Measurement {
        let served = || {
            run.history
                .operations
                .iter()
                .filter(|operation| operation.outcome().is_some())
        };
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
            tenures
                .iter()
                .any(|tenure| tenure.node == node && (tenure.from_ns..tenure.until_ns).contains(&isolated_ns))
        };
        let is_in_shard = |event: &Event| {
            matches!(
                event.kind,
                EventKind::Role {
                    scope: KeyScope::Shard(_),
                    ..
                }
            )
        };
        let promotions = elections
            .clone()
            .filter(|event| is_in_shard(event) && !has_led(event.host));
        let elapsed_ms = |event: &Event| to_ms(event.t_ns - isolated_ns);
        let (promotion_ms, election_ms) = (promotions.map(elapsed_ms).min(), elections.map(elapsed_ms).min());
        let failover_ms = promotion_ms.or(other_writes.map(since_isolation).min()).or(election_ms);
        let own_reads = during().filter(is_by_isolated).filter(|read| !read.op.is_write());
        let restart = run
            .plan
            .faults()
            .last()
            .filter(|fault| matches!(fault.kind, FaultKind::Crash(_)));
        let restart_ns = restart.and_then(|fault| fault.end_ms()).map(|ms| ms * 1_000_000);
        let profile = SystemProfile {
            latency_ms: median_ms(true).max(median_ms(false)),
            failover_ms,
            lease_ms: failover_ms.and(own_reads.map(since_isolation).max()),
            restart_ms: served()
                .filter_map(|operation| operation.end_ns.checked_sub(restart_ns?))
                .min()
                .map(to_ms),
            syncs: has_event(|kind| matches!(kind, EventKind::Sync { .. })),
            records_log: has_event(|kind| matches!(kind, EventKind::ApplyEntry { .. })),
            commands: run.outcome.commands.keys().cloned().collect(),
            has_named_processes: run.has_named_processes,
            ..SystemProfile::default()
        };
        let violation = run
            .outcome
            .violations
            .first()
            .map(|violation| violation.certificate.to_string());
        let is_unsafe = run.outcome.safety_violations().next().is_some();
        Measurement {
            profile,
            has_served: served().any(|operation| operation.op.is_write()),
            violation,
            is_unsafe,
        }
    }
}
