//! Traces the requests of a lesson, and builds each request's timeline of spans.
//!
//! Instrumented code reports only the start of each span (`begin_span`), which also ends the previous one. A request's
//! task carries a `TraceContext`. The context reaches the responding host outside the simulated network, so tracing
//! does not change any event of the run.
//!
//! The `http` and `dns` modules record connections, requests, responses and timeouts for every lesson that uses them. A
//! lesson adds spans for its own queues and processing.

use schism_report::request_spans::{RequestSpan, RequestTimeline, SpanKind};
use schism_sim::host::Host;
use schism_sim::network::link_model::ConnectionId;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Identifies the request, and the call within it, that a task is working on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TraceContext {
    request: usize,
    call: usize,
}

/// The key by which a responding host finds the caller's trace context.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallKey {
    /// A byte stream that carries one request at a time.
    Stream(ConnectionId),
    /// A source port that sends one request at a time.
    Port(HostId, u16),
    /// A request that shares its connection with others, identified by server and path. At most one request per path
    /// may be in flight.
    Path(HostId, String),
}

/// The result of a traced request. The result must report success explicitly, because a request can complete with an
/// error.
pub(crate) trait RequestOutcome {
    /// Returns whether the request was served.
    fn is_served(&self) -> bool;
}

impl RequestOutcome for bool {
    fn is_served(&self) -> bool {
        *self
    }
}

impl<T> RequestOutcome for Option<T> {
    fn is_served(&self) -> bool {
        self.is_some()
    }
}

impl<T, E> RequestOutcome for Result<T, E> {
    fn is_served(&self) -> bool {
        self.is_ok()
    }
}

/// The start of a span.
#[derive(Debug, Clone)]
struct SpanStart {
    time: ScenarioTime,
    kind: SpanKind,
    label: Arc<str>,
    /// The propagation delay, or 0 if unknown. If the span lasts longer, the excess is attributed to packet loss.
    min_delay: Duration,
    /// Whether the span is shown even if it has zero length.
    is_annotation: bool,
}

/// The state of a call, with a link to the call that it is nested in.
#[derive(Debug, Clone, Copy)]
struct CallState {
    parent: Option<usize>,
    is_open: bool,
}

#[derive(Default)]
struct RequestTrace {
    at: ScenarioTime,
    ended: Option<ScenarioTime>,
    served: Option<bool>,
    span_starts: Vec<SpanStart>,
}

/// The traced requests of one simulation.
#[derive(Default)]
struct Tracer {
    requests: Vec<RequestTrace>,
    calls: Vec<CallState>,
    in_flight: BTreeMap<CallKey, CallInFlight>,
}

#[derive(Clone, Copy)]
struct CallInFlight {
    context: TraceContext,
    /// The one-way propagation delay.
    one_way: Duration,
}

thread_local! {
    // A simulation runs on one thread, and a thread runs one simulation at a time.
    static TRACER: RefCell<Tracer> = RefCell::default();
    static LABELS: RefCell<BTreeSet<Arc<str>>> = RefCell::default();
}

tokio::task_local! {
    static CONTEXT: TraceContext;
}

/// Resets the tracer for a simulation that is about to run on this thread.
pub(crate) fn start_tracing() {
    TRACER.take();
    LABELS.take();
}

/// Returns a shared copy of `label`. A lesson has up to a million spans, but few distinct labels.
fn intern(label: &str) -> Arc<str> {
    LABELS.with_borrow_mut(|labels| {
        if let Some(known) = labels.get(label) {
            return known.clone();
        }

        let label = Arc::<str>::from(label);
        labels.insert(label.clone());
        label
    })
}

/// Returns the request timelines of the simulation that ran on this thread. Message delays are rounded to simulation
/// ticks, and `slack` is the most that this rounding can add.
pub(crate) fn finish_tracing(slack: Duration) -> Vec<RequestTimeline> {
    TRACER
        .with(|tracer| tracer.take())
        .requests
        .into_iter()
        .map(|trace| trace.into_timeline(slack))
        .collect()
}

/// Returns the trace context of the current task, if it has one.
pub(crate) fn current_context() -> Option<TraceContext> {
    CONTEXT.try_with(|context| *context).ok()
}

/// Traces a request until its future completes.
pub(crate) async fn trace_request<F: Future<Output: RequestOutcome>>(host: Host, request: F) -> F::Output {
    let at = host.scenario_time();
    let context = TRACER.with_borrow_mut(|tracer| tracer.open_request(at));
    context.begin_span(at, SpanKind::Idle, &location_label(&host));

    let output = CONTEXT.scope(context, request).await;

    let ended = host.scenario_time();
    TRACER.with_borrow_mut(|tracer| tracer.close_request(context, ended, &output));
    output
}

fn location_label(host: &Host) -> String {
    format!("at {}", host.name())
}

/// Starts a new span in the current task's request.
pub(crate) fn begin_span(host: &Host, kind: SpanKind, label: &str) {
    if let Some(context) = current_context() {
        context.begin_span(host.scenario_time(), kind, label);
    }
}

/// Adds a zero-length span, such as a cache hit, to the current task's request.
pub(crate) fn annotate(host: &Host, kind: SpanKind, label: &str) {
    if let Some(context) = current_context() {
        context.annotate(host.scenario_time(), kind, label);
    }
}

impl TraceContext {
    /// Starts a span at `time`, which may be in the future if work is scheduled ahead.
    pub(crate) fn begin_span(self, time: ScenarioTime, kind: SpanKind, label: &str) {
        self.record(SpanStart {
            time,
            kind,
            label: intern(label),
            min_delay: Duration::ZERO,
            is_annotation: false,
        });
    }

    /// Starts the span of a message whose propagation delay is `min_delay`.
    fn begin_message(self, time: ScenarioTime, label: &str, min_delay: Duration) {
        self.record(SpanStart {
            time,
            kind: SpanKind::Distance,
            label: intern(label),
            min_delay,
            is_annotation: false,
        });
    }

    fn annotate(self, time: ScenarioTime, kind: SpanKind, label: &str) {
        self.record(SpanStart {
            time,
            kind,
            label: intern(label),
            min_delay: Duration::ZERO,
            is_annotation: true,
        });
    }

    /// Records the start of a span, unless the call has been abandoned.
    fn record(self, span_start: SpanStart) {
        TRACER.with_borrow_mut(|tracer| {
            if !tracer.is_open(self.call) {
                return;
            }
            let Some(RequestTrace { span_starts, .. }) = tracer.requests.get_mut(self.request) else {
                return;
            };

            // Spans that were scheduled for later no longer happen.
            while span_starts.last().is_some_and(|last| last.time > span_start.time) {
                span_starts.pop();
            }
            span_starts.push(span_start);
        });
    }
}

impl Tracer {
    fn open_request(&mut self, at: ScenarioTime) -> TraceContext {
        let request = self.requests.len();
        self.requests.push(RequestTrace {
            at,
            ..RequestTrace::default()
        });
        self.open_call(request, None)
    }

    fn close_request(&mut self, context: TraceContext, ended: ScenarioTime, outcome: &impl RequestOutcome) {
        if let Some(trace) = self.requests.get_mut(context.request) {
            trace.ended = Some(ended);
            trace.served = Some(outcome.is_served());
        }
        self.close_call(context.call);
    }

    fn open_call(&mut self, request: usize, parent: Option<usize>) -> TraceContext {
        let call = self.calls.len();
        self.calls.push(CallState { parent, is_open: true });
        TraceContext { request, call }
    }

    fn close_call(&mut self, call: usize) {
        if let Some(call) = self.calls.get_mut(call) {
            call.is_open = false;
        }
    }

    /// Marks the request or the response of a call as lost, if it is in flight when the call is abandoned at `time`.
    fn mark_message_lost(&mut self, context: TraceContext, time: ScenarioTime) {
        if !self.is_open(context.call) {
            return;
        }
        let Some(trace) = self.requests.get_mut(context.request) else {
            return;
        };
        let Some(last) = trace.span_starts.last_mut() else {
            return;
        };

        if last.kind == SpanKind::Distance && last.time < time {
            last.kind = SpanKind::Lost;
            last.label = intern(&format!("{}: no response, abandoned", last.label));
        }
    }

    /// Returns whether a call and all calls that it is nested in are still open.
    fn is_open(&self, call: usize) -> bool {
        let mut call = Some(call);
        while let Some(CallState { parent, is_open }) = call.and_then(|call| self.calls.get(call)) {
            if !is_open {
                return false;
            }
            call = *parent;
        }
        true
    }
}

/// A guard for a call in flight within the current request. Dropping it before the response arrives marks the call as
/// abandoned.
pub(crate) struct CallGuard {
    host: Host,
    context: Option<TraceContext>,
    key: Option<CallKey>,
    is_complete: bool,
}

impl CallGuard {
    /// Starts tracing a call whose request is sent now. `min_delay` is the delivery time of the request if it is neither
    /// lost nor delayed. The handler that serves the call finds the trace context under `key`.
    pub(crate) fn begin(host: &Host, key: Option<CallKey>, label: &str, min_delay: Duration) -> CallGuard {
        let mut guard = CallGuard {
            host: host.clone(),
            context: None,
            key,
            is_complete: false,
        };
        // Outside a traced request, there is nothing to record.
        let Some(outer) = current_context() else { return guard };

        let context = TRACER.with_borrow_mut(|tracer| tracer.open_call(outer.request, Some(outer.call)));
        guard.context = Some(context);

        if let Some(key) = &guard.key {
            let call = CallInFlight {
                context,
                one_way: min_delay,
            };
            TRACER.with_borrow_mut(|tracer| tracer.in_flight.insert(key.clone(), call));
        }

        context.begin_message(host.scenario_time(), label, min_delay);
        guard
    }

    /// Records that the response has arrived.
    pub(crate) fn complete(mut self) {
        self.is_complete = true;
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let Some(context) = self.context else { return };

        let time = self.host.scenario_time();
        if !self.is_complete {
            TRACER.with_borrow_mut(|tracer| tracer.mark_message_lost(context, time));
        }
        context.begin_span(time, SpanKind::Idle, &location_label(&self.host));

        TRACER.with_borrow_mut(|tracer| {
            tracer.close_call(context.call);
            if let Some(key) = &self.key {
                tracer.in_flight.remove(key);
            }
        });
    }
}

/// Runs a handler, including its synchronous part, in the trace context of the call that arrived on `key`. The response
/// is assumed to have the same propagation delay as the request.
pub(crate) fn handle_in_context<F>(
    host: &Host,
    key: &CallKey,
    handler: impl FnOnce() -> F,
) -> Pin<Box<dyn Future<Output = F::Output>>>
where
    F: Future + 'static,
{
    let in_flight = TRACER.with_borrow(|tracer| tracer.in_flight.get(key).copied());
    let Some(CallInFlight { context, one_way }) = in_flight else {
        return Box::pin(handler());
    };

    let label = format!("processing on {}", host.name());
    context.begin_span(host.scenario_time(), SpanKind::Processing, &label);
    let handler_future = CONTEXT.sync_scope(context, handler);

    let host = host.clone();
    Box::pin(async move {
        let response = CONTEXT.scope(context, handler_future).await;
        let label = format!("response from {}", host.name());
        context.begin_message(host.scenario_time(), &label, one_way);
        response
    })
}

impl SpanStart {
    /// Ends the span at `until` and appends it to `spans`, unless it is empty and not an annotation. If a message
    /// took longer than its propagation delay plus `slack`, the excess comes first, as a separate span of lost time.
    fn finish(self, until: ScenarioTime, slack: Duration, spans: &mut Vec<RequestSpan>) {
        let has_known_delay = self.kind == SpanKind::Distance && !self.min_delay.is_zero();
        let max_transit = self.min_delay + slack;
        let is_late = has_known_delay && until - self.time > max_transit;
        let from = if is_late { until - max_transit } else { self.time };

        if is_late {
            spans.push(RequestSpan {
                kind: SpanKind::Lost,
                label: intern(&format!("{}: retransmitted or delayed", self.label)),
                from: self.time,
                until: from,
            });
        }

        let is_instant_annotation = self.is_annotation && from == until;
        if from < until || is_instant_annotation {
            spans.push(RequestSpan {
                kind: self.kind,
                label: self.label,
                from,
                until,
            });
        }
    }
}

impl RequestTrace {
    /// Converts the starts to spans. Each lasts until the next one starts, but at most until the request ends.
    fn into_timeline(self, slack: Duration) -> RequestTimeline {
        let last_start = self.span_starts.last().map_or(self.at, |start| start.time);
        let end = self.ended.unwrap_or(last_start);

        let mut spans = Vec::new();
        let mut starts = self.span_starts.into_iter().peekable();
        while let Some(start) = starts.next() {
            let until = match starts.peek() {
                Some(next) => next.time.min(end),
                None => end,
            };
            start.finish(until, slack, &mut spans);
        }

        RequestTimeline {
            at: self.at,
            ended: self.ended,
            served: self.served,
            spans,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> ScenarioTime {
        ScenarioTime::from_millis(millis)
    }

    fn start(time: ScenarioTime, kind: SpanKind) -> SpanStart {
        SpanStart {
            time,
            kind,
            label: format!("{kind:?}").into(),
            min_delay: Duration::ZERO,
            is_annotation: false,
        }
    }

    fn message(time: ScenarioTime, min_delay: Duration) -> SpanStart {
        SpanStart {
            min_delay,
            ..start(time, SpanKind::Distance)
        }
    }

    fn timeline(ended: Option<ScenarioTime>, span_starts: &[SpanStart]) -> RequestTimeline {
        let trace = RequestTrace {
            at: at(10),
            ended,
            served: None,
            span_starts: span_starts.to_vec(),
        };
        let slack = Duration::from_millis(2);
        trace.into_timeline(slack)
    }

    fn spans(timeline: &RequestTimeline) -> Vec<(SpanKind, ScenarioTime, ScenarioTime)> {
        timeline
            .spans
            .iter()
            .map(|span| (span.kind, span.from, span.until))
            .collect()
    }

    #[test]
    fn spans_are_contiguous() {
        // The empty idle span is omitted. The message's 20 ms are within its minimum delay plus 2 ms of slack.
        let ended = Some(at(50));
        let finished = timeline(
            ended,
            &[
                start(at(10), SpanKind::Idle),
                message(at(10), Duration::from_millis(19)),
                start(at(30), SpanKind::Queueing),
            ],
        );
        assert_eq!(
            spans(&finished),
            [
                (SpanKind::Distance, at(10), at(30)),
                (SpanKind::Queueing, at(30), at(50))
            ]
        );
    }

    #[test]
    fn unfinished_request_omits_its_open_span() {
        let ended = None;
        let unfinished = timeline(
            ended,
            &[
                message(at(10), Duration::from_millis(5)),
                start(at(16), SpanKind::Queueing),
            ],
        );
        assert_eq!(spans(&unfinished), vec![(SpanKind::Distance, at(10), at(16))]);
        assert_eq!(unfinished.ended, None);
    }

    #[test]
    fn time_beyond_propagation_delay_counts_as_lost() {
        let delayed = timeline(Some(at(230)), &[message(at(10), Duration::from_millis(18))]);
        assert_eq!(
            spans(&delayed),
            [
                (SpanKind::Lost, at(10), at(210)),
                (SpanKind::Distance, at(210), at(230))
            ]
        );
    }

    #[test]
    fn abandoned_call_drops_scheduled_spans() {
        start_tracing();
        let client = TRACER.with_borrow_mut(|tracer| tracer.open_request(at(0)));
        let server = TRACER.with_borrow_mut(|tracer| tracer.open_call(client.request, Some(client.call)));

        server.begin_span(at(0), SpanKind::Queueing, "queue");
        server.begin_span(at(90), SpanKind::Processing, "work");
        client.begin_span(at(30), SpanKind::Idle, "gives up");
        TRACER.with_borrow_mut(|tracer| tracer.close_call(server.call));
        server.begin_span(at(35), SpanKind::Processing, "too late");
        TRACER.with_borrow_mut(|tracer| tracer.requests[client.request].ended = Some(at(40)));

        let timelines = finish_tracing(Duration::ZERO);
        assert_eq!(
            spans(&timelines[0]),
            [(SpanKind::Queueing, at(0), at(30)), (SpanKind::Idle, at(30), at(40))]
        );
    }
}
