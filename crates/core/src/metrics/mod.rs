//! Counters and availability metrics, computed from a run's trace, history and schedule.

pub(crate) mod coverage_counts;
pub(crate) mod fault_spans;
mod history_coverage_points;
pub mod operation_spans;
pub mod request_spans;
pub(crate) mod write_outages;

use crate::fault::schedule::{FaultKind, FaultSchedule};
use crate::history::History;
use crate::plan::RunPlan;
use crate::scenario::RunSettings;
use crate::trace::{EventKind, HostId, MessageId, MessageKind, Trace};
use crate::verdict::outcome::{OperationCounts, RunCounters, SiteAvailability};
use std::collections::{BTreeMap, BTreeSet};

/// Counts message, link and process events.
pub(crate) fn count_events(trace: &Trace, schedule: &FaultSchedule) -> RunCounters {
    let mut counters = RunCounters::default();
    // The highest frame number delivered on each directed link, and the delivery count of each frame.
    let mut newest: BTreeMap<(HostId, HostId), u32> = BTreeMap::new();
    let mut delivery_counts: Vec<Vec<u8>> = vec![Vec::new(); trace.names.len()];
    // Hosts that have lost power, but whose resulting crash event has not been seen yet.
    let mut without_power = BTreeSet::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Send { class, .. } => {
                counters.messages_sent += 1;
                counters.segments_sent += u64::from(class == MessageKind::Segment);
            }
            EventKind::Drop { .. } => counters.messages_dropped += 1,
            EventKind::Deliver { from, message, .. } => {
                let newest = newest.entry((from, event.host)).or_default();
                counters.messages_reordered += u64::from(message.number < *newest);
                *newest = message.number.max(*newest);
                counters.messages_duplicated += u64::from(count_delivery(&mut delivery_counts, message) == 2);
            }
            EventKind::Crash if without_power.remove(&event.host) => {}
            EventKind::Crash => counters.crashes += 1,
            EventKind::PowerOff { .. } => {
                without_power.insert(event.host);
                counters.power_losses += 1;
            }
            EventKind::Pause => counters.pauses += 1,
            EventKind::FaultStart { fault, .. } => {
                let kind = schedule.faults.get(fault as usize).map(|fault| &fault.kind);
                counters.crashes += u64::from(matches!(kind, Some(FaultKind::CrashProcess(_))));
                counters.pauses += u64::from(matches!(kind, Some(FaultKind::PauseProcess(_))));
                counters.partitions += u64::from(kind.is_some_and(FaultKind::is_partition));
                counters.one_way_partitions += u64::from(kind.is_some_and(FaultKind::is_one_way_partition));
            }
            _ => {}
        }
    }
    counters
}

/// Records a delivery of `message` and returns its total number of deliveries.
fn count_delivery(delivery_counts: &mut [Vec<u8>], message: MessageId) -> u8 {
    let counts = &mut delivery_counts[message.host.index()];
    let index = message.number as usize;
    if counts.len() <= index {
        counts.resize(index + 1, 0);
    }
    counts[index] = counts[index].saturating_add(1);
    counts[index]
}

/// Computes availability for each site and period.
///
/// There are three periods: the whole run, the fault period, and the settled period. The settled period starts three
/// maximum election timeouts into the fault period.
///
/// An operation is *offered* in the period for which it was scheduled, even if its client was too busy to send it. Its
/// deadline is the scheduled time plus the operation timeout. The offered operations and their deadlines are therefore
/// the same for every system. A system that blocks a request scores the same as one that refuses it.
///
/// In a run that ended early, at `ended_early_ns`, the periods end by then, and an operation that could still have been
/// served in time is not offered.
pub(crate) fn availability(
    settings: &RunSettings,
    plan: &RunPlan,
    history: &History,
    ended_early_ns: Option<u64>,
) -> Vec<SiteAvailability> {
    let observed_ns = ended_early_ns.unwrap_or(u64::MAX);
    let (end_ns, timeline) = (plan.spec.duration_ms * 1_000_000, plan.spec.timeline());
    let mut periods = vec![("run", 0, None)];
    if let Some(first_ns) = timeline.first_start_ns() {
        let until_ns = timeline.last_end_ns().unwrap_or(end_ns);
        periods.push(("faults", first_ns, Some(until_ns)));
        periods.push((
            "settled",
            first_ns + 3 * settings.timing.election_max_ms * 1_000_000,
            Some(until_ns),
        ));
    }
    let sites = settings.client_sites();
    let acked_ns: BTreeMap<u32, u64> = history
        .operations
        .iter()
        .filter(|operation| operation.outcome().is_some())
        .map(|operation| (operation.id, operation.end_ns))
        .collect();
    let mut rows = Vec::new();
    for (site, spec) in settings.sites.iter().enumerate().filter(|(_, site)| site.clients > 0) {
        for (during, from_ns, until_ns) in &periods {
            let window = *from_ns..until_ns.unwrap_or(u64::MAX);
            let offered = plan
                .load
                .script
                .iter()
                .filter(|op| sites.get(op.client as usize) == Some(&site) && window.contains(&(op.at_us * 1000)));
            let mut served = OperationCounts::default();
            for op in offered {
                let deadline_ns = op.at_us * 1000 + plan.load.operation_timeout_ms * 1_000_000;
                *match acked_ns.get(&op.id) {
                    Some(ns) if *ns <= deadline_ns.min(window.end) => &mut served.served_in_time,
                    Some(_) => &mut served.late,
                    None if deadline_ns > observed_ns => continue,
                    None => &mut served.unserved,
                } += 1;
                served.offered += 1;
            }
            rows.push(SiteAvailability {
                site: spec.name.clone(),
                during: (*during).to_owned(),
                from_ms: observed_ns.min(*from_ns) / 1_000_000,
                until_ms: observed_ns.min(until_ns.unwrap_or(end_ns)) / 1_000_000,
                served,
            });
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Operation, OperationStatus};
    use crate::kv::Response;

    #[test]
    fn operations_after_an_early_end_are_not_offered() {
        let scenario = crate::scenario::load("split-brain").unwrap();
        let plan = crate::run::RunPlan::new(&scenario.generate(7).unwrap());
        let ended_ms = 8000;
        let rows = availability(
            &scenario.settings,
            &plan,
            &History::default(),
            Some(ended_ms * 1_000_000),
        );
        let expired = plan
            .load
            .script
            .iter()
            .filter(|op| op.at_us <= (ended_ms - plan.load.operation_timeout_ms) * 1000);
        let offered: u64 = rows
            .iter()
            .filter(|row| row.during == "run")
            .map(|row| row.served.offered)
            .sum();
        assert!(offered > 0 && offered == expired.count() as u64, "{offered}");
        assert!(
            rows.iter()
                .all(|row| row.from_ms <= row.until_ms && row.until_ms == ended_ms),
            "{rows:?}"
        );
    }

    #[test]
    fn offered_operations_are_in_time_late_or_unserved() {
        let scenario = crate::scenario::load("split-brain").unwrap();
        let plan = crate::run::RunPlan::new(&scenario.generate(7).unwrap());
        let script = &plan.load.script;
        let deadline_ns = plan.load.operation_timeout_ms * 1_000_000;
        let mut history = History::default();
        // Cycle through four cases: exactly on time, one nanosecond late, unknown outcome, and never sent.
        for op in script.iter().filter(|op| op.id % 4 != 3) {
            let planned_ns = op.at_us * 1000;
            let status = match op.id % 4 {
                2 => OperationStatus::Info,
                _ => OperationStatus::Ok {
                    outcome: Response::Done,
                    by: None,
                },
            };
            let end_ns = planned_ns + deadline_ns + u64::from(op.id % 4);
            history.operations.push(Operation {
                client: op.client,
                ..Operation::new(op.id, op.op, planned_ns..end_ns, status)
            });
        }
        let rows = availability(&scenario.settings, &plan, &history, None);
        let sum = |during: &str| {
            let mut all = OperationCounts::default();
            rows.iter()
                .filter(|row| row.during == during)
                .for_each(|row| all += row.served);
            all
        };
        let count_with_remainder = |rest: u32| script.iter().filter(|op| op.id % 4 == rest).count() as u64;
        let run = sum("run");
        assert_eq!(
            (run.offered, run.served_in_time, run.late),
            (script.len() as u64, count_with_remainder(0), count_with_remainder(1))
        );
        assert_eq!(run.unserved, count_with_remainder(2) + count_with_remainder(3));
        for during in ["faults", "settled"] {
            let OperationCounts {
                offered,
                served_in_time,
                late,
                unserved,
            } = sum(during);
            assert_eq!(offered, served_in_time + late + unserved, "{during}");
            // An operation acknowledged only after the partition does not count as served during it.
            assert!(
                late > served_in_time / 2 && served_in_time > 0 && late > offered / 4,
                "{during}: {late}"
            );
        }
        assert_eq!((rows[1].from_ms, rows[1].until_ms), (6000, 18_000));
    }
}
