//! Detection of livelocks, in which a process runs forever without letting time advance.
//!
//! A simulator step ends when all hosts are idle, so a process that keeps responding to its own messages would prevent
//! the step from ending. Unlike a process that is merely busy, such a process does work that has no external cause.
//!
//! A frame takes at least one step to travel between hosts, so within a step a host can react only to earlier frames,
//! timers and client operations. Each of these inputs increases the number of events that the host may record.
//! Exceeding this budget is treated as a livelock.

use schism_trace::time::TrueTime;
use schism_trace::{EventKind, HostId};

/// The base budget of events per host and step, for timers, startup and elections.
const BASE_EVENT_BUDGET: usize = 100_000;
/// The additional budget per operation in the run. A node that catches up may append, commit and apply every entry in
/// one step, and all clients may time out and retry together.
const EVENTS_PER_OPERATION: usize = 8;
/// The additional budget per frame received from another host. The receiver may handle the frame, respond to it, and
/// forward it to every peer.
const EVENTS_PER_FRAME: usize = 64;

/// A counter of each host's events at the current instant.
#[derive(Default)]
pub(crate) struct LivelockDetector {
    base_budget: usize,
    hosts: Vec<HostActivity>,
}

/// A host's activity during the most recent instant at which the host recorded an event.
#[derive(Clone)]
struct HostActivity {
    time: TrueTime,
    events: usize,
    budget: usize,
}

impl LivelockDetector {
    /// Creates a detector for a run with the given numbers of hosts and client operations.
    pub(crate) fn new(hosts: usize, operations: usize) -> LivelockDetector {
        let budget = BASE_EVENT_BUDGET + EVENTS_PER_OPERATION * operations;
        let idle = HostActivity {
            time: TrueTime::NEVER,
            events: 0,
            budget,
        };

        LivelockDetector {
            base_budget: budget,
            hosts: vec![idle; hosts],
        }
    }

    /// Counts an event. Returns the number of events at this instant if that number exceeds the budget.
    pub(crate) fn count_event(&mut self, host: HostId, time: TrueTime, kind: &EventKind) -> Option<usize> {
        let activity = &mut self.hosts[host.index()];
        if activity.time != time {
            *activity = HostActivity {
                time,
                events: 0,
                budget: self.base_budget,
            };
        }

        activity.events += 1;
        match kind {
            // Messages to self may take no time, so they add no budget.
            EventKind::Deliver { from, .. } | EventKind::Discard { from, .. } if *from != host => {
                activity.budget += EVENTS_PER_FRAME
            }
            _ => {}
        }

        let events = activity.events;
        if events <= activity.budget {
            return None;
        }

        // Reset the count so that the events which record the panic do not cause another panic.
        activity.events = 0;
        Some(events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{MessageId, MessageKind};

    const NODE: HostId = HostId(1);

    fn delivery_from(host: HostId) -> EventKind {
        EventKind::Deliver {
            from: host,
            message: MessageId { host, number: 1 },
            class: MessageKind::Request,
        }
    }

    /// Counts `events` events and returns `true` if they stay within the budget. Every tenth event is of kind `tenth`.
    fn is_within_budget(livelock: &mut LivelockDetector, events: usize, tenth: EventKind) -> bool {
        let previous = livelock.hosts[NODE.index()].time;
        let time = TrueTime::from_nanos(previous.as_nanos().wrapping_add(1));
        for index in 0..events {
            let kind = if index % 10 == 0 {
                tenth
            } else {
                EventKind::Sync { writes: 1 }
            };
            let excess = livelock.count_event(NODE, time, &kind);
            if excess.is_some() {
                return false;
            }
        }

        true
    }

    #[test]
    fn self_messages_exhaust_budget_but_remote_messages_do_not() {
        let hosts = 3;
        let operations = 0;
        let mut livelock = LivelockDetector::new(hosts, operations);

        // Each call of `is_within_budget` counts that many events of `NODE` at a new instant.
        assert!(is_within_budget(&mut livelock, BASE_EVENT_BUDGET, EventKind::Start));
        assert!(
            is_within_budget(&mut livelock, BASE_EVENT_BUDGET, EventKind::Start),
            "the budget is reset in each step"
        );

        assert!(!is_within_budget(
            &mut livelock,
            BASE_EVENT_BUDGET + 1,
            EventKind::Start
        ));
        let same_instant = TrueTime::from_nanos(2);
        let excess = livelock.count_event(NODE, same_instant, &EventKind::Panic);
        assert!(excess.is_none(), "the resulting panic is not another livelock");

        let many = 20 * BASE_EVENT_BUDGET;
        let other_node = HostId(2);
        assert!(
            !is_within_budget(&mut livelock, many, delivery_from(NODE)),
            "messages to self add no budget"
        );
        assert!(is_within_budget(&mut livelock, many, delivery_from(other_node)));
    }

    #[test]
    fn simultaneous_timeouts_of_many_clients_are_not_a_livelock() {
        let clients = 40_000;
        let retry_events = EVENTS_PER_OPERATION * clients;

        assert!(!is_within_budget(
            &mut LivelockDetector::new(3, 0),
            retry_events,
            EventKind::Start
        ));
        assert!(is_within_budget(
            &mut LivelockDetector::new(3, clients),
            retry_events,
            EventKind::Start
        ));
        assert!(!is_within_budget(
            &mut LivelockDetector::new(3, clients),
            2 * retry_events,
            EventKind::Start
        ));
    }
}
