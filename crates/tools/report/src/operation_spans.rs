//! Reconstructs the timeline of each operation from the history and the trace.
//!
//! The response that completed an operation identifies the request that it answers. The trace gives the send and
//! arrival times of both messages, and the times at which the node appended and applied the command. Any time before
//! that request was sent is attributed to failed attempts.

use crate::request_spans::{RequestSpan, RequestTimeline, SpanKind};
use schism_checks::history::{Operation, OperationStatus};
use schism_run::CompletedRun;
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageId, MessageKind};
use std::collections::BTreeMap;
use std::time::Duration;

/// The sending of a request or a response.
struct SentMessage {
    time: ScenarioTime,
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
    sent_at: ScenarioTime,
    arrived_at: ScenarioTime,
    responded_at: ScenarioTime,
}

/// An index of the message and command times in a trace.
#[derive(Default)]
struct TraceIndex {
    sent: BTreeMap<MessageId, SentMessage>,
    /// The time of each message's first delivery.
    arrived: BTreeMap<MessageId, ScenarioTime>,
    /// The responses delivered to each host at each instant.
    responses: BTreeMap<(HostId, ScenarioTime), Vec<MessageId>>,
    /// The time at which each command became durable in each node's log. Similarly, `applied` holds the time at which
    /// each node applied the command.
    appended: BTreeMap<(HostId, RequestId), ScenarioTime>,
    applied: BTreeMap<(HostId, RequestId), ScenarioTime>,
}

impl TraceIndex {
    fn from_events(events: &[Event]) -> TraceIndex {
        let mut index = TraceIndex::default();
        for event in events {
            index.add(event);
        }
        index
    }

    /// Indexes `event`. Of repeated deliveries, appends and applications, only the first counts.
    fn add(&mut self, event: &Event) {
        let Event { time, host, .. } = *event;

        match event.kind {
            EventKind::Send {
                message,
                class: MessageKind::Request | MessageKind::RequestReply,
                cause,
                ..
            } => {
                let sender = host;
                self.sent.insert(message, SentMessage { time, sender, cause });
            }
            EventKind::Deliver { message, class, .. } => {
                self.arrived.entry(message).or_insert(time);
                if class == MessageKind::RequestReply {
                    self.responses.entry((host, time)).or_default().push(message);
                }
            }
            EventKind::Append {
                command: Some(request_id),
                ..
            } => {
                self.appended.entry((host, request_id)).or_insert(time);
            }
            EventKind::Apply { request_id, .. } => {
                self.applied.entry((host, request_id)).or_insert(time);
            }
            _ => {}
        }
    }

    /// Finds the request and response that completed an operation acknowledged by `node`.
    fn find_exchange(&self, operation: &Operation, client: HostId, node: HostId) -> Option<Exchange> {
        let responses = self.responses.get(&(client, operation.end))?;
        let mut found: Vec<Exchange> = responses
            .iter()
            .filter_map(|response| self.exchange_of(*response))
            .filter(|exchange| exchange.client == client && exchange.sent_at >= operation.start)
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
            sent_at: request.time,
            arrived_at: *self.arrived.get(&request_id)?,
            responded_at: response.time,
        })
    }
}

/// Returns the timeline of each of `operations`, in order.
pub fn operation_timelines<'a>(
    run: &CompletedRun,
    operations: impl IntoIterator<Item = &'a Operation>,
) -> impl Iterator<Item = RequestTimeline> {
    let index = TraceIndex::from_events(&run.trace.events);
    let clients = client_hosts(run);
    operations
        .into_iter()
        .map(move |operation| build_timeline(run, &index, operation, clients.get(&operation.id).copied()))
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
    let ended = (operation.end < ScenarioTime::NEVER).then_some(operation.end);
    let until = ended.unwrap_or(operation.start);

    // Each call of `push` adds a span from the end of the previous one to the given time.
    let mut builder = SpanBuilder::new(run, operation.planned);
    let queued = "queued behind the client's previous operation";
    builder.push(operation.start, SpanKind::Queueing, queued.into());

    if let Some(client) = client
        && let Some(acknowledger) = operation.acknowledger()
        && let Some(exchange) = index.find_exchange(operation, client, acknowledger.node)
    {
        push_attempts(
            &mut builder,
            run,
            index,
            &exchange,
            operation.request_id,
            acknowledger.node,
        );
        let responder = run.trace.name(exchange.receiver);
        builder.push(until, SpanKind::Distance, format!("response from {responder}"));
    } else if is_served {
        // The trace does not show which messages completed the operation.
        builder.push_exchange(until, "attempts and responses".into());
    } else {
        let failed = "attempts that were refused or timed out";
        builder.push(until, SpanKind::Lost, failed.into());
    }

    RequestTimeline::new(operation.planned, ended, is_served, builder.spans)
}

/// Adds the spans from the first attempt until the response of the successful `exchange` is sent.
fn push_attempts(
    builder: &mut SpanBuilder,
    run: &CompletedRun,
    index: &TraceIndex,
    exchange: &Exchange,
    request_id: RequestId,
    acknowledger: HostId,
) {
    let name = run.trace.name(exchange.receiver);
    let earlier = "earlier attempts that were refused or timed out";
    builder.push(exchange.sent_at, SpanKind::Lost, earlier.into());
    builder.push(exchange.arrived_at, SpanKind::Distance, format!("request to {name}"));

    if exchange.receiver == acknowledger {
        push_processing(builder, index, exchange, request_id, name);
    } else {
        let leader = run.trace.name(acknowledger);
        builder.push_exchange(exchange.responded_at, format!("{name} forwards to {leader}"));
    }
}

/// Adds the spans between the arrival of a request at the node `name`, which acknowledged it, and the response.
fn push_processing(
    builder: &mut SpanBuilder,
    index: &TraceIndex,
    exchange: &Exchange,
    request_id: RequestId,
    name: &str,
) {
    let responded_at = exchange.responded_at;
    let while_at_node = exchange.arrived_at..=responded_at;
    let command = (exchange.receiver, request_id);

    // Each span extends from the end of the previous one to the given time.
    if let Some(&appended_at) = index.appended.get(&command)
        && while_at_node.contains(&appended_at)
    {
        builder.push(appended_at, SpanKind::Processing, format!("{name} appends to its log"));
    }

    if let Some(&applied_at) = index.applied.get(&command)
        && while_at_node.contains(&applied_at)
    {
        builder.push_exchange(applied_at, format!("{name} waits for replication"));
        builder.push(
            responded_at,
            SpanKind::Processing,
            format!("{name} processes the request"),
        );
    } else {
        builder.push_exchange(responded_at, format!("{name} waits for confirmation from other nodes"));
    }
}

/// Builds a sequence of contiguous spans.
struct SpanBuilder {
    at: ScenarioTime,
    /// The longest expected exchange between nodes without message loss: two round trips over the slowest link.
    longest: Duration,
    spans: Vec<RequestSpan>,
}

impl SpanBuilder {
    /// Creates a builder whose first span begins at `start`.
    fn new(run: &CompletedRun, start: ScenarioTime) -> SpanBuilder {
        let max_latency = run.plan.spec.latency.iter().copied().max().unwrap_or_default();
        let round_trip = 2 * max_latency;
        SpanBuilder {
            at: start,
            longest: 2 * round_trip,
            spans: Vec::new(),
        }
    }

    /// Adds an exchange between nodes that ends at `until`. Time beyond `longest` is attributed to lost or
    /// delayed messages.
    fn push_exchange(&mut self, until: ScenarioTime, label: String) {
        if until - self.at > self.longest {
            let lost_label = format!("{label} (response lost or delayed)");
            self.push(until - self.longest, SpanKind::Lost, lost_label);
        }
        self.push(until, SpanKind::Distance, label);
    }

    /// Adds a span that ends at `until`, unless it would be empty.
    fn push(&mut self, until: ScenarioTime, kind: SpanKind, label: String) {
        if until > self.at {
            self.spans.push(RequestSpan {
                kind,
                label: label.into(),
                from: self.at,
                until,
            });
            self.at = until;
        }
    }
}
