//! Write outages during and after each fault.
//!
//! Outages during and after a fault are measured separately, because a cluster may stay available during a partition
//! and stall when the partition heals. For example, an isolated candidate can rejoin with a higher term and force a new
//! election.
//!
//! Time counts towards an outage only while a client is waiting for a write. Concurrent faults each report the same
//! outage.

use super::fault_spans::fault_spans;
use crate::verdict::outcome::WriteOutage;
use schism_checks::history::History;
use schism_faults::schedule::{FaultSchedule, Origin};
use schism_trace::Trace;
use schism_trace::time::{DurationExt, ScenarioTime};
use std::ops::Range;
use std::time::Duration;
use tiny_sort::stable::sort;

/// Returns the outage for each fault that started, in schedule order.
pub(crate) fn measure_outages(schedule: &FaultSchedule, trace: &Trace, history: &History) -> Vec<WriteOutage> {
    let writes = WriteTimes::from_history(history);
    let mut spans = fault_spans(trace);
    // A fault of the background lasts for most of the run, and would repeat the outages of the others.
    spans.retain(|index, _| schedule.faults[*index].origin != Origin::Background);

    let mut outages = Vec::new();
    for (index, span) in &spans {
        let is_followed_by_recovery = span.until < ScenarioTime::NEVER
            && !spans
                .values()
                .any(|other| other.from < span.until && span.until < other.until);
        let next_start = spans
            .values()
            .map(|other| other.from)
            .filter(|start| *start >= span.until)
            .min()
            .unwrap_or(ScenarioTime::NEVER);
        outages.push(WriteOutage {
            fault: schedule.faults[*index].kind.id(),
            from_ms: span.from.as_millis(),
            during_ms: writes.longest_outage(span.from, span.until).whole_millis(),
            after_ms: is_followed_by_recovery.then(|| writes.longest_outage(span.until, next_start).whole_millis()),
        });
    }
    outages
}

/// The invocation and acknowledgement times of writes.
struct WriteTimes {
    /// The start and end time of each write.
    waits: Vec<Range<ScenarioTime>>,
    /// The acknowledgement times, in ascending order.
    acks: Vec<ScenarioTime>,
}

impl WriteTimes {
    fn from_history(history: &History) -> WriteTimes {
        let writes = || history.operations.iter().filter(|operation| operation.op.is_write());
        let acknowledged = writes().filter(|operation| operation.outcome().is_some());
        let mut acks: Vec<ScenarioTime> = acknowledged.map(|operation| operation.end).collect();
        sort(&mut acks);
        WriteTimes {
            waits: writes().map(|operation| operation.start..operation.end).collect(),
            acks,
        }
    }

    /// Returns the longest interval in `from..until` during which a client was waiting and no write was
    /// acknowledged.
    fn longest_outage(&self, from: ScenarioTime, until: ScenarioTime) -> Duration {
        // A client may have been waiting from the last acknowledgement until the end of the run.
        let until = until.min(self.last_known_time());
        let within = self.acks.iter().copied().filter(|ack| (from..until).contains(ack));

        let mut longest = Duration::ZERO;
        let mut since = from;
        for ack in within.chain([until]) {
            let may_be_longest = ack - since > longest;
            if may_be_longest && let Some(waiting_from) = self.first_waiting_time(since) {
                longest = longest.max(ack - waiting_from);
            }
            since = ack;
        }
        longest
    }

    /// Returns the last time at which a write started or ended.
    fn last_known_time(&self) -> ScenarioTime {
        let last = |wait: &Range<ScenarioTime>| {
            if wait.end == ScenarioTime::NEVER {
                wait.start
            } else {
                wait.end
            }
        };
        self.waits.iter().map(last).max().unwrap_or(ScenarioTime::ZERO)
    }

    /// Returns the first time from `since` on at which a client was waiting for a write.
    fn first_waiting_time(&self, since: ScenarioTime) -> Option<ScenarioTime> {
        let unfinished = self.waits.iter().filter(|wait| wait.end > since);
        unfinished.map(|wait| wait.start.max(since)).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::history::{Operation, OperationStatus};
    use schism_faults::kinds::Crash;
    use schism_faults::schedule::{Fault, Target};
    use schism_trace::kv::{Key, Op, Response};
    use schism_trace::{Event, EventKind, HostId};

    /// Returns an acknowledged write with the given start and end times.
    fn acked(start_ms: u64, end_ms: u64) -> Operation {
        let status = OperationStatus::Ok {
            outcome: Response::Done,
            by: None,
        };
        Operation {
            status,
            ..timed_out(start_ms, end_ms)
        }
    }

    /// Returns a write with an unknown outcome.
    fn timed_out(start_ms: u64, end_ms: u64) -> Operation {
        let op = Op::Put {
            key: Key(1),
            value: start_ms,
        };
        let interval = ScenarioTime::from_millis(start_ms)..ScenarioTime::from_millis(end_ms);
        Operation::new(0, op, interval, OperationStatus::Info)
    }

    fn world_event(time_ms: u64, kind: EventKind) -> Event {
        Event {
            time: ScenarioTime::from_millis(time_ms),
            host: HostId::WORLD,
            seq: 0,
            kind,
        }
    }

    /// Returns the outage of each fault. Faults are given as (start, end) in milliseconds.
    fn outages(operations: &[Operation], faults: &[(u64, u64)]) -> Vec<WriteOutage> {
        let mut schedule = FaultSchedule::default();
        let mut trace = Trace::default();
        for (index, (from_ms, end_ms)) in faults.iter().enumerate() {
            let kind = Crash {
                target: Target("n1".to_owned()),
            };
            schedule.faults.push(Fault::new(*from_ms, Some(end_ms - from_ms), kind));

            let fault = index as u32;
            trace
                .events
                .push(world_event(*from_ms, EventKind::FaultStart { fault, resolved: None }));
            trace.events.push(world_event(*end_ms, EventKind::FaultEnd { fault }));
        }

        let history = History {
            operations: operations.to_vec(),
        };
        measure_outages(&schedule, &trace, &history)
    }

    /// Returns the outage during and after each fault.
    fn outage_times(operations: &[Operation], faults: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let times = |outage: WriteOutage| (outage.during_ms, outage.after_ms.unwrap());
        outages(operations, faults).into_iter().map(times).collect()
    }

    #[test]
    fn fault_that_ends_during_another_has_no_outage_after_it() {
        let found = outages(&[timed_out(101, 150), acked(150, 230)], &[(100, 160), (120, 200)]);
        assert_eq!(found[0].after_ms, None);
        assert_eq!(found[1].after_ms, Some(30));
    }

    #[test]
    fn outages_during_and_after_a_fault_are_measured_separately() {
        let steady = [acked(90, 95), acked(101, 140), acked(150, 155), acked(190, 198)];
        let again = [timed_out(201, 230), acked(235, 280), acked(290, 291)];
        assert_eq!(outage_times(&[&steady[..], &again].concat(), &[(100, 200)]), [(39, 79)]);

        let through = [acked(90, 95), timed_out(101, 150), acked(150, 230)];
        assert_eq!(
            outage_times(&through, &[(100, 200)]),
            [(99, 30)],
            "an outage is split at the end of the fault"
        );
        assert_eq!(
            outage_times(&through, &[(100, 150), (160, 170)]),
            [(49, 10), (10, 60)],
            "until the next fault"
        );
    }

    #[test]
    fn no_outage_without_a_waiting_client() {
        assert_eq!(outage_times(&[acked(90, 95), acked(170, 172)], &[(100, 150)]), [(0, 2)]);
        assert_eq!(
            outage_times(&[acked(90, 95), timed_out(120, 190)], &[(100, 150)]),
            [(30, 40)],
            "no later write is acknowledged"
        );
        assert_eq!(outage_times(&[], &[(100, 150)]), [(0, 0)]);
    }
}
