//! Happened-before relation over the messages between nodes (Lamport, 1978).
//!
//! Nodes of a third-party program do not report what they apply, so it is impossible to tell exactly when one node
//! learns of another node's operation. The messages give a lower bound: a node cannot know of an operation until a
//! chain of messages has reached that node.

use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, MessageId, Trace};
use std::cell::Cell;
use std::collections::BTreeSet;

/// The maximum total number of events to scan (about ten seconds of work). Beyond this limit, every query
/// conservatively returns `true`. The run still fails, because only non-linearizable keys lead to queries.
const MAX_SCANNED_EVENTS: u64 = 200_000_000;

/// Answers happened-before queries about a trace.
pub(crate) struct HappenedBefore<'a> {
    trace: &'a Trace,
    scanned_events: Cell<u64>,
}

impl<'a> HappenedBefore<'a> {
    /// Creates the relation for `trace`, which must be sorted.
    pub(crate) fn new(trace: &'a Trace) -> HappenedBefore<'a> {
        HappenedBefore {
            trace,
            scanned_events: Cell::new(0),
        }
    }

    /// Returns `true` if a chain of messages leads from host `from` to host `to`. The chain must start at or after
    /// `since` and must end before the trace event with index `before`.
    ///
    /// Chains through clients are ignored, because a request carries only its own operation.
    pub(crate) fn has_causal_path(&self, from: HostId, since: ScenarioTime, to: HostId, before: usize) -> bool {
        let events = &self.trace.events;
        let first = events.partition_point(|event| event.time < since);
        let window = events.get(first..before).unwrap_or_default();

        self.scanned_events.set(self.scanned_events.get() + window.len() as u64);
        if self.scanned_events.get() > MAX_SCANNED_EVENTS {
            // Out of budget: assume a path, which is the conservative answer.
            return true;
        }

        let mut reached_hosts = HostSet::singleton(from);
        let mut chain_messages: BTreeSet<MessageId> = BTreeSet::new();
        for event in window {
            let is_node = event.host.index() <= self.trace.nodes;
            match event.kind {
                EventKind::Send { message, .. } if reached_hosts.contains(event.host) => {
                    chain_messages.insert(message);
                }
                EventKind::Deliver { message, .. } if is_node && chain_messages.contains(&message) => {
                    reached_hosts.insert(event.host);
                    if event.host == to {
                        return true;
                    }
                }
                _ => {}
            }
        }

        // A host reaches itself without any message.
        from == to
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::MessageKind;

    const CLASS: MessageKind = MessageKind::Other;

    fn message_id(host: u16) -> MessageId {
        MessageId {
            host: HostId(host),
            number: 1,
        }
    }

    fn send(from: u16, to: u16) -> (u16, EventKind) {
        (
            from,
            EventKind::Send {
                to: HostId(to),
                message: message_id(from),
                class: CLASS,
                cause: None,
                payload: 0,
            },
        )
    }

    fn deliver(from: u16, to: u16) -> (u16, EventKind) {
        (
            to,
            EventKind::Deliver {
                from: HostId(from),
                message: message_id(from),
                class: CLASS,
            },
        )
    }

    /// Returns `true` if a chain of messages sent at or after `first_step` leads from n1 to n3. Host 4 is a client.
    fn reaches(first_step: u64, steps: &[(u16, EventKind)]) -> bool {
        let since = ScenarioTime::from_nanos(first_step);
        let trace = crate::test_trace(3, (0..).zip(steps).map(|(time, &(host, kind))| (time, host, kind)));
        HappenedBefore::new(&trace).has_causal_path(HostId(1), since, HostId(3), steps.len())
    }

    #[test]
    fn causal_path_follows_message_chains_forward_in_time() {
        let chain = [send(1, 2), deliver(1, 2), send(2, 3), deliver(2, 3)];
        assert!(reaches(0, &chain));
        assert!(!reaches(1, &chain), "the first message was sent too early");
        assert!(
            !reaches(0, &[send(2, 3), send(1, 2), deliver(1, 2), deliver(2, 3)]),
            "n2 sent before it received"
        );
        assert!(!reaches(0, &[send(1, 3)]), "the message was not delivered");
        assert!(
            !reaches(0, &[send(1, 4), deliver(1, 4), send(4, 3), deliver(4, 3)]),
            "clients do not relay information"
        );
    }

    #[test]
    fn exhausted_budget_assumes_causal_path() {
        let trace = crate::test_trace(3, [(0, 1, EventKind::Start)]);
        let reaches = |scanned_events| {
            HappenedBefore {
                trace: &trace,
                scanned_events: Cell::new(scanned_events),
            }
            .has_causal_path(HostId(1), ScenarioTime::ZERO, HostId(3), 1)
        };

        assert!(!reaches(MAX_SCANNED_EVENTS - 1));
        assert!(reaches(MAX_SCANNED_EVENTS));
    }
}
