//! Write outages during and after each fault.
//!
//! Outages during and after a fault are measured separately, because a cluster may stay available during a partition
//! and stall when the partition heals. For example, an isolated candidate can rejoin with a higher term and force a new
//! election.
//!
//! Time counts towards an outage only while a client is waiting for a write. Concurrent faults each report the same
//! outage.

use super::fault_spans::{FaultSpan, fault_spans};
use crate::fault::schedule::{FaultSchedule, Origin};
use crate::history::History;
use crate::trace::Trace;
use crate::verdict::outcome::WriteOutage;

/// Returns the outage for each fault that started, in schedule order.
pub(crate) fn measure_outages(schedule: &FaultSchedule, trace: &Trace, history: &History) -> Vec<WriteOutage> {
    let writes = WriteTimes::from_history(history);
    let spans = fault_spans(trace);
    let outage = |(fault, span): (&usize, &FaultSpan)| {
        let next_ns = spans
            .values()
            .map(|next| next.from_ns)
            .filter(|next_ns| *next_ns >= span.until_ns)
            .min();
        WriteOutage {
            fault: schedule.faults[*fault].kind.id(),
            from_ms: span.from_ns / 1_000_000,
            during_ms: writes.longest_outage_ns(span.from_ns, span.until_ns) / 1_000_000,
            after_ms: writes.longest_outage_ns(span.until_ns, next_ns.unwrap_or(u64::MAX)) / 1_000_000,
        }
    };
    // A fault of the background lasts for most of the run, and would repeat the outages of the others.
    spans
        .iter()
        .filter(|(fault, _)| schedule.faults[**fault].origin != Origin::Background)
        .map(outage)
        .collect()
}

/// The invocation and acknowledgement times of writes, in nanoseconds.
struct WriteTimes {
    /// The start and end time of each write.
    waits: Vec<(u64, u64)>,
    /// The acknowledgement times, in ascending order.
    acks: Vec<u64>,
}

impl WriteTimes {
    fn from_history(history: &History) -> WriteTimes {
        let writes = || history.operations.iter().filter(|operation| operation.op.is_write());
        let acknowledged = writes().filter(|operation| operation.outcome().is_some());
        let mut acks: Vec<u64> = acknowledged.map(|operation| operation.end_ns).collect();
        acks.sort_unstable();
        WriteTimes {
            waits: writes()
                .map(|operation| (operation.start_ns, operation.end_ns))
                .collect(),
            acks,
        }
    }

    /// Returns the longest interval in `from_ns..until_ns` during which a client was waiting and no write was
    /// acknowledged.
    fn longest_outage_ns(&self, from_ns: u64, until_ns: u64) -> u64 {
        // A client may have been waiting from the last acknowledgement until the end of the run.
        let last_ns = self
            .waits
            .iter()
            .map(|(start_ns, end_ns)| if *end_ns == u64::MAX { *start_ns } else { *end_ns })
            .max();
        let until_ns = until_ns.min(last_ns.unwrap_or(0));
        let within = self
            .acks
            .iter()
            .copied()
            .filter(|ack_ns| (from_ns..until_ns).contains(ack_ns));
        let (mut longest_ns, mut since_ns) = (0, from_ns);
        for ack_ns in within.chain([until_ns]) {
            if ack_ns.saturating_sub(since_ns) > longest_ns {
                let waiting = self
                    .waits
                    .iter()
                    .filter(|(_, end_ns)| *end_ns > since_ns)
                    .map(|(start_ns, _)| *start_ns);
                let waited_ns = waiting.min().unwrap_or(u64::MAX).max(since_ns);
                longest_ns = longest_ns.max(ack_ns.saturating_sub(waited_ns));
            }
            since_ns = ack_ns;
        }
        longest_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::kinds::Crash;
    use crate::fault::schedule::{Fault, Target};
    use crate::history::{Operation, OperationStatus};
    use crate::kv::{Key, Op, RequestId, Response};
    use crate::trace::{Event, EventKind, HostId};

    const MS: u64 = 1_000_000;

    /// Returns a write with the given start and end times.
    fn write(start_ms: u64, end_ms: u64, acked: bool) -> Operation {
        let status = if acked {
            OperationStatus::Ok {
                outcome: Response::Done,
                by: None,
            }
        } else {
            OperationStatus::Info
        };
        let (start_ns, end_ns) = (start_ms * MS, end_ms * MS);
        let (op, request_id) = (
            Op::Put {
                key: Key(1),
                value: start_ms,
            },
            RequestId {
                session: 1,
                sequence: 1,
            },
        );
        Operation {
            id: 0,
            client: 0,
            request_id,
            op,
            planned_ns: start_ns,
            start_ns,
            end_ns,
            status,
            attempts: 1,
        }
    }

    /// Returns the outage during and after each fault. Faults are given as (start, end) in milliseconds.
    fn outage_times(operations: &[Operation], faults: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let (mut schedule, mut trace) = (FaultSchedule::default(), Trace::default());
        for (index, (from_ms, end_ms)) in faults.iter().enumerate() {
            let kind = Crash {
                target: Target("n1".to_owned()),
            };
            schedule.faults.push(Fault::new(*from_ms, Some(end_ms - from_ms), kind));
            let fault = index as u32;
            let events = [
                (*from_ms, EventKind::FaultStart { fault, resolved: None }),
                (*end_ms, EventKind::FaultEnd { fault }),
            ];
            trace.events.extend(events.map(|(ms, event_kind)| Event {
                t_ns: ms * MS,
                host: HostId::WORLD,
                seq: 0,
                kind: event_kind,
            }));
        }
        let found = measure_outages(
            &schedule,
            &trace,
            &History {
                operations: operations.to_vec(),
            },
        );
        found.iter().map(|outage| (outage.during_ms, outage.after_ms)).collect()
    }

    #[test]
    fn outages_during_and_after_a_fault_are_measured_separately() {
        let steady = [
            write(90, 95, true),
            write(101, 140, true),
            write(150, 155, true),
            write(190, 198, true),
        ];
        let again = [write(201, 230, false), write(235, 280, true), write(290, 291, true)];
        assert_eq!(outage_times(&[&steady[..], &again].concat(), &[(100, 200)]), [(39, 79)]);
        let through = [write(90, 95, true), write(101, 150, false), write(150, 230, true)];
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
        assert_eq!(
            outage_times(&[write(90, 95, true), write(170, 172, true)], &[(100, 150)]),
            [(0, 2)]
        );
        assert_eq!(
            outage_times(&[write(90, 95, true), write(120, 190, false)], &[(100, 150)]),
            [(30, 40)],
            "no later write is acknowledged"
        );
        assert_eq!(outage_times(&[], &[(100, 150)]), [(0, 0)]);
    }
}
