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

/// The sending of a request or a response.
struct SentMessage {
    t_ns: u64,
    sender: HostId,
    /// The request that a response answers.
    cause: Option<MessageId>,
}

/// A request and its response.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Exchange {
    client: HostId,
    /// The node that received the request.
    receiver: HostId,
    sent_ns: u64,
    arrived_ns: u64,
    responded_ns: u64,
}

/// An index of the message and command times in a trace.
#[derive(Default)]
struct TraceIndex {
    sent: BTreeMap<MessageId, SentMessage>,
    /// The time of each message's first delivery.
    arrived: BTreeMap<MessageId, u64>,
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
        for event in events {
            index.add(event);
        }
        index
    }

    fn add(&mut self, event: &Event) {
        let Event { t_ns, host, .. } = *event;

        match event.kind {
            EventKind::Send {
                message,
                class: MessageKind::Request | MessageKind::RequestReply,
                cause,
                ..
            } => {
                let sender = host;
                self.sent.insert(message, SentMessage { t_ns, sender, cause });
            }
            EventKind::Deliver { message, class, .. } => {
                self.arrived.entry(message).or_insert(t_ns);
                if class == MessageKind::RequestReply {
                    self.responses.entry((host, t_ns)).or_default().push(message);
                }
            }
            EventKind::Append {
                command: Some(request_id),
                ..
            } => {
                self.appended.entry((host, request_id)).or_insert(t_ns);
            }
            EventKind::Apply { request_id, .. } => {
                self.applied.entry((host, request_id)).or_insert(t_ns);
            }
            _ => {}
        }
    }

    /// Finds the request and response that completed an operation acknowledged by `node`.
    fn find_exchange(&self, operation: &Operation, client: HostId, node: HostId) -> Option<Exchange> {
        let responses = self.responses.get(&(client, operation.end_ns))?;
        let mut found: Vec<Exchange> = responses
            .iter()
            .filter_map(|response| self.exchange_of(*response))
            .filter(|exchange| exchange.client == client && exchange.sent_ns >= operation.start_ns)
            .collect();

        // Prefer a request to `node` itself. Otherwise, another node has forwarded it.
        if found.iter().any(|exchange| exchange.receiver == node) {
            found.retain(|exchange| exchange.receiver == node);
        }

        // Give up if several requests with different times match.
        let first = *found.first()?;
        found.iter().all(|other| *other == first).then_some(first)
    }

    fn exchange_of(&self, response: MessageId) -> Option<Exchange> {
        let response = self.sent.get(&response)?;
        let request_id = response.cause?;
        let request = self.sent.get(&request_id)?;

        Some(Exchange {
            client: request.sender,
            receiver: response.sender,
            sent_ns: request.t_ns,
            arrived_ns: *self.arrived.get(&request_id)?,
            responded_ns: response.t_ns,
        })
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

/// Divides the time from the scheduled start of `operation` to its end into spans. `client` is the host that invoked it.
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
    let queued = "queued behind the client's previous operation";
    builder.push(operation.start_ns, SpanKind::Queueing, queued.into());

    if let Some(client) = client
        && let Some(acknowledger) = operation.acknowledger()
        && let Some(exchange) = index.find_exchange(operation, client, acknowledger.node)
    {
        let name = run.trace.name(exchange.receiver);
        let earlier = "earlier attempts that were refused or timed out";
        builder.push(exchange.sent_ns, SpanKind::Lost, earlier.into());
        builder.push(exchange.arrived_ns, SpanKind::Distance, format!("request to {name}"));

        if exchange.receiver == acknowledger.node {
            push_processing(&mut builder, index, &exchange, operation.request_id, name);
        } else {
            let leader = run.trace.name(acknowledger.node);
            builder.push_exchange(exchange.responded_ns, format!("{name} forwards to {leader}"));
        }
        builder.push(until_ns, SpanKind::Distance, format!("response from {name}"));
    } else if is_served {
        builder.push_exchange(until_ns, "attempts and responses".into());
    } else {
        let failed = "attempts that were refused or timed out";
        builder.push(until_ns, SpanKind::Lost, failed.into());
    }

    RequestTimeline::new(operation.planned_ns, ended_ns, is_served, builder.spans)
}

/// Adds the spans between the arrival of a request at the node `name`, which acknowledged it, and the response.
fn push_processing(
    builder: &mut SpanBuilder,
    index: &TraceIndex,
    exchange: &Exchange,
    request_id: RequestId,
    name: &str,
) {
    let responded_ns = exchange.responded_ns;
    let at_node = exchange.arrived_ns..=responded_ns;
    let command = (exchange.receiver, request_id);

    if let Some(&appended_ns) = index.appended.get(&command)
        && at_node.contains(&appended_ns)
    {
        builder.push(appended_ns, SpanKind::Processing, format!("{name} appends to its log"));
    }

    if let Some(&applied_ns) = index.applied.get(&command)
        && at_node.contains(&applied_ns)
    {
        builder.push_exchange(applied_ns, format!("{name} waits for replication"));
        builder.push(
            responded_ns,
            SpanKind::Processing,
            format!("{name} processes the request"),
        );
    } else {
        builder.push_exchange(responded_ns, format!("{name} waits for confirmation from other nodes"));
    }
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
