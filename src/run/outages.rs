//! Outages: for how long nobody could write, while a fault lasted and after it had ended.
//!
//! The two are counted apart, since a cluster may serve throughout a cut and stop when it heals: a node that asked for votes alone
//! comes back with a higher term, and the others must elect anew. Clients must be waiting for a write, or nobody misses anything.
//! If several faults last at the same time, each is said to have lasted through the same outage.

use super::fault_spans::{FaultSpan, fault_spans};
use super::outcome::Outage;
use crate::fault::model::Schedule;
use crate::history::History;
use crate::trace::Trace;

/// Those of all faults that struck, in the order of the schedule.
pub(crate) fn outages(schedule: &Schedule, trace: &Trace, history: &History) -> Vec<Outage> {
    let writes = Writes::of(history);
    let spans = fault_spans(trace);
    let outage = |(fault, span): (&usize, &FaultSpan)| {
        let next_ns = spans.values().map(|next| next.from_ns).filter(|next_ns| *next_ns >= span.until_ns).min();
        Outage {
            fault: schedule.faults[*fault].kind.name().to_owned(),
            from_ms: span.from_ns / 1_000_000,
            during_ms: writes.longest_ns(span.from_ns, span.until_ns) / 1_000_000,
            after_ms: writes.longest_ns(span.until_ns, next_ns.unwrap_or(u64::MAX)) / 1_000_000,
        }
    };
    spans.iter().map(outage).collect()
}

/// When writes were asked for and answered, in nanoseconds.
struct Writes {
    /// From when to when somebody waited for each.
    waits: Vec<(u64, u64)>,
    /// When those that were acknowledged were, in order.
    acks: Vec<u64>,
}

impl Writes {
    fn of(history: &History) -> Writes {
        let writes = || history.operations.iter().filter(|operation| operation.op.is_write());
        let answered = writes().filter(|operation| operation.outcome().is_some());
        let mut acks: Vec<u64> = answered.map(|operation| operation.end_ns).collect();
        acks.sort_unstable();
        Writes { waits: writes().map(|operation| (operation.start_ns, operation.end_ns)).collect(), acks }
    }

    /// The longest time within this one for which somebody waited and nobody was acknowledged.
    fn longest_ns(&self, from_ns: u64, until_ns: u64) -> u64 {
        // After the last acknowledgement somebody may have waited to the end.
        let last_ns =
            self.waits.iter().map(|(start_ns, end_ns)| if *end_ns == u64::MAX { *start_ns } else { *end_ns }).max();
        let until_ns = until_ns.min(last_ns.unwrap_or(0));
        let within = self.acks.iter().copied().filter(|ack_ns| (from_ns..until_ns).contains(ack_ns));
        let (mut longest_ns, mut since_ns) = (0, from_ns);
        for ack_ns in within.chain([until_ns]) {
            if ack_ns.saturating_sub(since_ns) > longest_ns {
                let waiting = self.waits.iter().filter(|(_, end_ns)| *end_ns > since_ns).map(|(start_ns, _)| *start_ns);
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
    use crate::fault::kinds::Kill;
    use crate::fault::model::{Fault, Target};
    use crate::history::{Operation, Status};
    use crate::kv::{Key, Op, Response, Tag};
    use crate::trace::{Event, HostId, What};

    const MS: u64 = 1_000_000;

    /// A write that was asked for and ended at these milliseconds.
    fn write(start_ms: u64, end_ms: u64, acked: bool) -> Operation {
        let status = if acked { Status::Ok { outcome: Response::Done, by: None } } else { Status::Info };
        let (start_ns, end_ns) = (start_ms * MS, end_ms * MS);
        let (op, tag) = (Op::Put { key: Key(1), value: start_ms }, Tag { session: 1, sequence: 1 });
        Operation { id: 0, client: 0, tag, op, planned_ns: start_ns, start_ns, end_ns, status, attempts: 1 }
    }

    /// The outages during and after each fault, which began and ended at these milliseconds.
    fn found(operations: &[Operation], faults: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let (mut schedule, mut trace) = (Schedule::default(), Trace::default());
        for (at, (from_ms, end_ms)) in faults.iter().enumerate() {
            let kind = Kill { target: Target("n1".to_owned()) }.into();
            schedule.faults.push(Fault { at_ms: *from_ms, for_ms: Some(end_ms - from_ms), when: None, kind });
            let fault = at as u32;
            let whats = [(*from_ms, What::FaultBegin { fault, resolved: None }), (*end_ms, What::FaultEnd { fault })];
            trace.events.extend(whats.map(|(ms, what)| Event { t_ns: ms * MS, host: HostId::WORLD, seq: 0, what }));
        }
        let found = outages(&schedule, &trace, &History { operations: operations.to_vec() });
        found.iter().map(|outage| (outage.during_ms, outage.after_ms)).collect()
    }

    #[test]
    fn an_outage_that_begins_with_the_heal_is_told_from_that_of_the_fault() {
        let steady = [write(90, 95, true), write(101, 140, true), write(150, 155, true), write(190, 198, true)];
        let again = [write(201, 230, false), write(235, 280, true), write(290, 291, true)];
        assert_eq!(found(&[&steady[..], &again].concat(), &[(100, 200)]), [(39, 79)]);
        let through = [write(90, 95, true), write(101, 150, false), write(150, 230, true)];
        assert_eq!(found(&through, &[(100, 200)]), [(99, 30)], "each has its share of one that lasts through the heal");
        assert_eq!(found(&through, &[(100, 150), (160, 170)]), [(49, 10), (10, 60)], "until the next fault");
    }

    #[test]
    fn where_nobody_waits_there_is_no_outage() {
        assert_eq!(found(&[write(90, 95, true), write(170, 172, true)], &[(100, 150)]), [(0, 2)]);
        assert_eq!(found(&[write(90, 95, true), write(120, 190, false)], &[(100, 150)]), [(30, 40)], "never again");
        assert_eq!(found(&[], &[(100, 150)]), [(0, 0)]);
    }
}
