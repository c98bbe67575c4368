//! Reconstructs the timeline of each operation from the history and the trace.
//!
//! The response that completed an operation identifies the request that it answers. The trace gives the send and
//! arrival times of both messages, and the times at which the node appended and applied the command. Any time before
//! that request was sent is attributed to failed attempts.

use super::request_spans::{RequestSpan, RequestTimeline, SpanKind};
use crate::history::{Operation, OperationStatus};
use crate::kv::RequestId;
use crate::run::CompletedRun;
use crate::trace::{Event, EventKind, HostId, MessageId, MessageKind};
use std::collections::BTreeMap;

/// An index of the message and command times in a trace.
#[derive(Default)]
struct TraceIndex {
    /// The send time and sender of each request and response. For a response, the entry also holds the ID of the
    /// request.
    sent: BTreeMap<MessageId, (u64, HostId, Option<MessageId>)>,
    /// The time and host of each message's first delivery.
    arrived: BTreeMap<MessageId, (u64, HostId)>,
    /// The responses delivered to each host at each instant.
    responses: BTreeMap<(HostId, u64), Vec<MessageId>>,
    /// The time at which each command became durable in each node's log. Similarly, `applied` holds the time at which
    /// each node applied the command.
    appended: BTreeMap<(HostId, RequestId), u64>,
    applied: BTreeMap<(HostId, RequestId), u64>,
}

impl TraceIndex {
    fn from_events(events: &[Event]) -> TraceIndex {
        let mut index = TraceIndex::default();
        for Event { t_ns, host, kind, .. } in events {
            match kind {
                EventKind::Send {
                    message,
                    class: MessageKind::Request | MessageKind::RequestReply,
                    cause,
                    ..
                } => {
                    index.sent.insert(*message, (*t_ns, *host, *cause));
                }
                EventKind::Deliver { message, class, .. } => {
                    index.arrived.entry(*message).or_insert((*t_ns, *host));
                    if *class == MessageKind::RequestReply {
                        index.responses.entry((*host, *t_ns)).or_default().push(*message);
                    }
                }
                EventKind::Append {
                    command: Some(request_id),
                    ..
                } => {
                    index.appended.entry((*host, *request_id)).or_insert(*t_ns);
                }
                EventKind::Apply { request_id, .. } => {
                    index.applied.entry((*host, *request_id)).or_insert(*t_ns);
                }
                _ => {}
            }
        }
        index
    }

    /// Finds the request and response that completed an operation acknowledged by `node`. Returns the node that
    /// received the request and three times: when the request was sent, when it arrived, and when the response was
    /// sent.
    fn find_exchange(&self, operation: &Operation, client: HostId, node: HostId) -> Option<(HostId, [u64; 3])> {
        let candidates = self.responses.get(&(client, operation.end_ns))?.iter();
        let found = candidates.filter_map(|response| {
            let (responded_ns, by, cause) = self.sent.get(response)?;
            let (sent_ns, from, _) = self.sent.get(&(*cause)?)?;
            let (arrived_ns, _) = self.arrived.get(&(*cause)?)?;
            let matches = *from == client && *sent_ns >= operation.start_ns;
            matches.then_some((*by, [*sent_ns, *arrived_ns, *responded_ns]))
        });
        // The request may have gone to another node, which forwarded it.
        let (direct, forwarded): (Vec<_>, Vec<_>) = found.partition(|(by, _)| *by == node);
        let found = if direct.is_empty() { forwarded } else { direct };
        // Give up if several requests with different times match.
        let first = *found.first()?;
        found.iter().all(|other| *other == first).then_some(first)
    }
}

/// Returns the timeline of each of `operations`, in order.
pub fn operation_timelines<'a>(
    run: &CompletedRun,
    operations: impl IntoIterator<Item = &'a Operation>,
) -> Vec<RequestTimeline> {
    let index = TraceIndex::from_events(&run.trace.events);
    let clients = client_hosts(run);
    operations
        .into_iter()
        .map(|operation| build_timeline(run, &index, operation, clients.get(&operation.id).copied()))
        .collect()
}

/// Returns the host on which each operation was invoked.
fn client_hosts(run: &CompletedRun) -> BTreeMap<u32, HostId> {
    let invoked = |event: &Event| match event.kind {
        EventKind::Invoke { operation, .. } => Some((operation, event.host)),
        _ => None,
    };
    run.trace.events.iter().filter_map(invoked).collect()
}

fn build_timeline(
    run: &CompletedRun,
    index: &TraceIndex,
    operation: &Operation,
    client: Option<HostId>,
) -> RequestTimeline {
    let is_served = matches!(operation.status, OperationStatus::Ok { .. });
    // An operation that was in flight when the run ended has no end time.
    let ended_ns = (operation.end_ns < u64::MAX).then_some(operation.end_ns);
    let until_ns = ended_ns.unwrap_or(operation.start_ns);
    let farthest_ns = run.plan.spec.latency_ns.iter().copied().max().unwrap_or_default();
    let mut builder = SpanBuilder {
        at_ns: operation.planned_ns,
        longest_ns: 4 * farthest_ns,
        spans: Vec::new(),
    };
    builder.push(
        operation.start_ns,
        SpanKind::Queueing,
        "queued behind the client's previous operation".into(),
    );
    let node = operation.acknowledger().map(|by| by.node);
    if let Some((client, node)) = client.zip(node)
        && let Some((by, [sent_ns, arrived_ns, responded_ns])) = index.find_exchange(operation, client, node)
    {
        let name = run.trace.name(by);
        builder.push(
            sent_ns,
            SpanKind::Lost,
            "earlier attempts that were refused or timed out".into(),
        );
        builder.push(arrived_ns, SpanKind::Distance, format!("request to {name}"));
        if by != node {
            builder.push_exchange(responded_ns, format!("{name} forwards to {}", run.trace.name(node)));
        }
        let time_in = |times: &BTreeMap<(HostId, RequestId), u64>| {
            times
                .get(&(node, operation.request_id))
                .copied()
                .filter(|t_ns| (arrived_ns..=responded_ns).contains(t_ns))
        };
        if let Some(appended_ns) = time_in(&index.appended) {
            builder.push(appended_ns, SpanKind::Processing, format!("{name} appends to its log"));
        }
        if let Some(applied_ns) = time_in(&index.applied) {
            builder.push_exchange(applied_ns, format!("{name} waits for replication"));
            builder.push(
                responded_ns,
                SpanKind::Processing,
                format!("{name} processes the request"),
            );
        }
        builder.push_exchange(responded_ns, format!("{name} waits for confirmation from other nodes"));
        builder.push(until_ns, SpanKind::Distance, format!("response from {name}"));
    }
    if is_served {
        builder.push_exchange(until_ns, "attempts and responses".into());
    }
    builder.push(
        until_ns,
        SpanKind::Lost,
        "attempts that were refused or timed out".into(),
    );
    RequestTimeline::new(operation.planned_ns, ended_ns, is_served, builder.spans)
}

/// Builds a sequence of contiguous spans.
struct SpanBuilder {
    at_ns: u64,
    /// The longest expected exchange between nodes without message loss: two round trips over the slowest link.
    longest_ns: u64,
    spans: Vec<RequestSpan>,
}

impl SpanBuilder {
    /// Adds an exchange between nodes that ends at `until_ns`. Time beyond `longest_ns` is attributed to lost or
    /// delayed messages.
    fn push_exchange(&mut self, until_ns: u64, label: String) {
        if until_ns.saturating_sub(self.at_ns) > self.longest_ns {
            let lost_label = format!("{label} (response lost or delayed)");
            self.push(until_ns - self.longest_ns, SpanKind::Lost, lost_label);
        }
        self.push(until_ns, SpanKind::Distance, label);
    }

    /// Adds a span that ends at `until_ns`, unless it would be empty.
    fn push(&mut self, until_ns: u64, kind: SpanKind, label: String) {
        if until_ns > self.at_ns {
            self.spans.push(RequestSpan {
                kind,
                label: label.into(),
                from_ns: self.at_ns,
                until_ns,
            });
            self.at_ns = until_ns;
        }
    }
}
