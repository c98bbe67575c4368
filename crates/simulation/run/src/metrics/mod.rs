//! Counters and availability metrics, computed from a run's trace, history and schedule.

pub(crate) mod coverage_counts;
pub mod fault_spans;
mod history_coverage_points;
pub(crate) mod write_outages;

use crate::plan::RunPlan;
use crate::verdict::outcome::{OperationCounts, RunCounters, ServerMessages, SiteAvailability};
use litemap::LiteMap;
use schism_checks::history::History;
use schism_faults::schedule::{FaultKind, FaultSchedule};
use schism_scenario::{RunSettings, ScriptedOp};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, MessageId, MessageKind, Trace};
use std::collections::BTreeMap;
use std::time::Duration;

/// Counts message, link and process events.
pub(crate) fn count_events(trace: &Trace, schedule: &FaultSchedule) -> RunCounters {
    let mut counters = RunCounters::default();
    let mut deliveries = DeliveryTracker::new(trace.names.len());
    // Hosts that have lost power, but whose resulting crash event has not been seen yet.
    let mut without_power = HostSet::EMPTY;

    for event in &trace.events {
        match event.kind {
            EventKind::Send { class, .. } => {
                counters.messages_sent += 1;
                if class == MessageKind::Segment {
                    counters.segments_sent += 1;
                }
            }
            EventKind::Drop { .. } => counters.messages_dropped += 1,
            EventKind::Deliver { from, message, .. } => deliveries.count(from, event.host, message, &mut counters),
            EventKind::Crash => {
                let is_power_loss = without_power.contains(event.host);
                without_power.remove(event.host);
                if !is_power_loss {
                    counters.crashes += 1;
                }
            }
            EventKind::PowerOff { .. } => {
                without_power.insert(event.host);
                counters.power_losses += 1;
            }
            EventKind::Pause => counters.pauses += 1,
            EventKind::FaultStart { fault, .. } => {
                if let Some(fault) = schedule.faults.get(fault as usize) {
                    count_fault(&fault.kind, &mut counters);
                }
            }
            _ => {}
        }
    }
    counters
}

/// Counts a fault of one of the kinds that have no event of their own.
fn count_fault(kind: &FaultKind, counters: &mut RunCounters) {
    match kind {
        FaultKind::CrashProcess(_) => counters.crashes += 1,
        FaultKind::PauseProcess(_) => counters.pauses += 1,
        _ => {}
    }
    if kind.is_partition() {
        counters.partitions += 1;
    }
    if kind.is_one_way_partition() {
        counters.one_way_partitions += 1;
    }
}

/// Counts the messages between servers. Returns `None` if no operation was sent.
pub(crate) fn count_server_messages(trace: &Trace, history: &History) -> Option<ServerMessages> {
    let sent_operations = history.operations.iter().filter(|operation| operation.attempts > 0);
    let operations = sent_operations.count() as u64;
    if operations == 0 {
        return None;
    }

    // The built-in services run on `HostId::WORLD`, which precedes the nodes.
    let is_server = |host: HostId| host.index() <= trace.nodes;
    let is_between_servers =
        |event: &&Event| matches!(event.kind, EventKind::Send { to, .. } if is_server(event.host) && is_server(to));
    let sent = trace.events.iter().filter(is_between_servers).count() as u64;

    Some(ServerMessages {
        sent,
        operations,
        per_operation: sent as f64 / operations as f64,
    })
}

/// Detects reordered and duplicated messages.
struct DeliveryTracker {
    /// The highest message number delivered on each directed link.
    newest: LiteMap<(HostId, HostId), u32>,
    /// The number of deliveries of each message, by sender and message number.
    deliveries: Vec<Vec<u8>>,
}

impl DeliveryTracker {
    fn new(hosts: usize) -> DeliveryTracker {
        DeliveryTracker {
            newest: LiteMap::new(),
            deliveries: vec![Vec::new(); hosts],
        }
    }

    /// Records a delivery, and counts it if a later message has overtaken it or if it is the second of `message`.
    fn count(&mut self, from: HostId, to: HostId, message: MessageId, counters: &mut RunCounters) {
        let newest = self.newest.entry((from, to)).or_default();
        if message.number < *newest {
            counters.messages_reordered += 1;
        } else {
            *newest = message.number;
        }

        let counts = &mut self.deliveries[message.host.index()];
        let index = message.number as usize;
        if counts.len() <= index {
            counts.resize(index + 1, 0);
        }
        counts[index] = counts[index].saturating_add(1);
        if counts[index] == 2 {
            counters.messages_duplicated += 1;
        }
    }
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
/// In a run that ended early, at `early_end`, the periods end by then, and an operation that could still have been
/// served in time is not offered.
pub(crate) fn availability(
    settings: &RunSettings,
    plan: &RunPlan,
    history: &History,
    early_end: Option<ScenarioTime>,
) -> Vec<SiteAvailability> {
    let observed_until = early_end.unwrap_or(ScenarioTime::NEVER);
    let script_end = plan.spec.end();
    let periods = periods(settings, plan);
    let client_sites = settings.client_sites();
    let results = OperationResults::new(plan, history, observed_until);

    let mut rows = Vec::new();
    for (site_index, site) in settings.sites.iter().enumerate().filter(|(_, site)| site.clients > 0) {
        let is_at_site = |op: &&ScriptedOp| client_sites.get(op.client as usize) == Some(&site_index);
        for period in &periods {
            let period_end = period.until.unwrap_or(script_end);
            rows.push(SiteAvailability {
                site: site.name.clone(),
                during: period.name.to_owned(),
                from_ms: period.from.min(observed_until).as_millis(),
                until_ms: period_end.min(observed_until).as_millis(),
                served: results.count(plan.load.script.iter().filter(is_at_site), period),
            });
        }
    }
    rows
}

/// A part of a run for which availability is reported.
struct Period {
    name: &'static str,
    from: ScenarioTime,
    /// `None` for the whole run, in which an operation may also be served after the end of the script.
    until: Option<ScenarioTime>,
}

fn periods(settings: &RunSettings, plan: &RunPlan) -> Vec<Period> {
    let period = |name, from, until| Period { name, from, until };
    let mut periods = vec![period("run", ScenarioTime::ZERO, None)];

    let timeline = plan.spec.timeline();
    if let Some(first_start) = timeline.first_start() {
        let until = plan.spec.fault_period_end();
        let settled_at = until.min(first_start + 3 * settings.timing.election_max());
        periods.push(period("faults", first_start, Some(until)));
        periods.push(period("settled", settled_at, Some(until)));
    }
    periods
}

/// What is needed to decide whether an operation was served in time.
struct OperationResults {
    /// The time of each acknowledgement, by operation ID.
    acked_at: BTreeMap<u32, ScenarioTime>,
    timeout: Duration,
    /// The time at which the run ended early, or `ScenarioTime::NEVER`.
    observed_until: ScenarioTime,
}

impl OperationResults {
    fn new(plan: &RunPlan, history: &History, observed_until: ScenarioTime) -> OperationResults {
        let mut acked_at = BTreeMap::new();
        for operation in &history.operations {
            if operation.outcome().is_some() {
                acked_at.insert(operation.id, operation.end);
            }
        }
        OperationResults {
            acked_at,
            timeout: plan.load.operation_timeout,
            observed_until,
        }
    }

    /// Counts the results of those `operations` that are scheduled in `period`.
    fn count<'a>(&self, operations: impl Iterator<Item = &'a ScriptedOp>, period: &Period) -> OperationCounts {
        let window = period.from..period.until.unwrap_or(ScenarioTime::NEVER);

        let mut counts = OperationCounts::default();
        for op in operations.filter(|op| window.contains(&op.at())) {
            let deadline = op.at() + self.timeout;
            match self.acked_at.get(&op.id) {
                Some(at) if *at <= deadline.min(window.end) => counts.served_in_time += 1,
                Some(_) => counts.late += 1,
                None if deadline > self.observed_until => continue,
                None => counts.unserved += 1,
            }
            counts.offered += 1;
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::history::{Operation, OperationStatus};
    use schism_trace::kv::Response;

    const SEED: u64 = 7;

    // The cases of `history_with_four_cases`.
    const ON_TIME: u32 = 0;
    const LATE: u32 = 1;
    const UNKNOWN: u32 = 2;
    const NEVER_SENT: u32 = 3;

    fn case_of(op: &ScriptedOp) -> u32 {
        op.id % 4
    }

    /// Adds up the counts of all sites in one period.
    fn total(rows: &[SiteAvailability], during: &str) -> OperationCounts {
        let mut all = OperationCounts::default();
        for row in rows.iter().filter(|row| row.during == during) {
            all += row.served;
        }
        all
    }

    #[test]
    fn operations_after_an_early_end_are_not_offered() {
        let scenario = schism_scenario::load("split-brain").unwrap();
        let plan = crate::RunPlan::new(&scenario.generate(SEED).unwrap());
        let ended = ScenarioTime::from_secs(8);

        let rows = availability(&scenario.settings, &plan, &History::default(), Some(ended));

        // Nothing was served, so only the operations whose deadline had passed by the end count as offered.
        let expired = plan
            .load
            .script
            .iter()
            .filter(|op| op.at() <= ended - plan.load.operation_timeout);
        let offered = total(&rows, "run").offered;
        assert!(offered > 0);
        assert_eq!(offered, expired.count() as u64);

        for row in &rows {
            assert!(row.from_ms <= row.until_ms, "{row:?}");
            assert_eq!(row.until_ms, ended.as_millis());
        }
    }

    /// Returns a history in which the remainder of an operation's ID by 4 selects its result: exactly on time, one
    /// nanosecond late, unknown outcome, or never sent.
    fn history_with_four_cases(plan: &RunPlan) -> History {
        let mut history = History::default();
        for op in plan.load.script.iter().filter(|op| case_of(op) != NEVER_SENT) {
            let planned = op.at();
            let status = match case_of(op) {
                UNKNOWN => OperationStatus::Info,
                _ => OperationStatus::Ok {
                    outcome: Response::Done,
                    by: None,
                },
            };
            let end = planned + plan.load.operation_timeout + Duration::from_nanos(u64::from(case_of(op)));
            history.operations.push(Operation {
                client: op.client,
                ..Operation::new(op.id, op.op, planned..end, status)
            });
        }
        history
    }

    #[test]
    fn offered_operations_are_in_time_late_or_unserved() {
        let scenario = schism_scenario::load("split-brain").unwrap();
        let plan = crate::RunPlan::new(&scenario.generate(SEED).unwrap());
        let script = &plan.load.script;

        let rows = availability(&scenario.settings, &plan, &history_with_four_cases(&plan), None);

        let count = |case: u32| script.iter().filter(|op| case_of(op) == case).count() as u64;
        let run = total(&rows, "run");
        assert_eq!(run.offered, script.len() as u64);
        assert_eq!(run.served_in_time, count(ON_TIME));
        assert_eq!(run.late, count(LATE));
        assert_eq!(run.unserved, count(UNKNOWN) + count(NEVER_SENT));
    }

    #[test]
    fn operations_are_counted_for_the_periods_of_the_faults() {
        let scenario = schism_scenario::load("split-brain").unwrap();
        let plan = crate::RunPlan::new(&scenario.generate(SEED).unwrap());

        let rows = availability(&scenario.settings, &plan, &history_with_four_cases(&plan), None);

        for during in ["faults", "settled"] {
            let OperationCounts {
                offered,
                served_in_time,
                late,
                unserved,
            } = total(&rows, during);
            assert_eq!(offered, served_in_time + late + unserved, "{during}");
            assert!(served_in_time > 0, "{during}");

            // A quarter of the operations miss their deadline. Those that are acknowledged only after the partition
            // also count as late.
            assert!(late > served_in_time / 2, "{during}: {late}");
            assert!(late > offered / 4, "{during}: {late}");
        }

        // The scenario's partition lasts from 6 s to 18 s.
        let first_site_during_faults = &rows[1];
        assert_eq!(first_site_during_faults.from_ms, 6000);
        assert_eq!(first_site_during_faults.until_ms, 18_000);
    }
}
