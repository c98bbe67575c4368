//! Traces the requests of a lesson, and builds each request's [spans](crate::traced_request).
//!
//! Instrumented code reports only the start of each span (`begin_span`), which also ends the previous one. A request's
//! task carries a `TraceContext`, which knows the place of its work. The context reaches the responding host outside the
//! simulated network, so tracing does not change any event of the run.
//!
//! The `http` and `dns` modules record connections, requests, responses and timeouts for every lesson that uses them. A
//! lesson adds spans for its own queues and processing, and reports the resources that it holds.

mod tracer;

use crate::traced_request::{Route, RunTraces};
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use schism_sim::network::link_model::ConnectionId;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tracer::{ResourceTrace, SpanStart, Tracer, intern};

/// Identifies the call, within a request, that a task is working on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TraceContext {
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

#[derive(Clone)]
struct CallInFlight {
    context: TraceContext,
    /// The place to which the response goes.
    caller: Arc<str>,
    /// The one-way propagation delay.
    one_way: Duration,
}

thread_local! {
    // A simulation runs on one thread, and a thread runs one simulation at a time.
    static TRACER: RefCell<Tracer> = RefCell::default();
    static IN_FLIGHT: RefCell<BTreeMap<CallKey, CallInFlight>> = RefCell::default();
}

tokio::task_local! {
    static CONTEXT: TraceContext;
}

/// Resets the tracer for a simulation that is about to run on this thread.
pub(crate) fn start_tracing() {
    TRACER.take();
    IN_FLIGHT.take();
}

/// Returns the traces of the simulation that ran on this thread until `run_end`. Message delays are rounded to
/// simulation ticks, and `slack` is the most that this rounding can add.
pub(crate) fn finish_tracing(run_end: ScenarioTime, slack: Duration) -> RunTraces {
    TRACER.take().finish(run_end, slack)
}

/// Returns the trace context of the current task, if it has one.
pub(crate) fn current_context() -> Option<TraceContext> {
    CONTEXT.try_with(|context| *context).ok()
}

/// Traces a request, which starts at `host`, until its future completes.
pub(crate) async fn trace_request<F: Future<Output: RequestOutcome>>(host: Host, request: F) -> F::Output {
    let at = host.scenario_time();
    let call = TRACER.with_borrow_mut(|tracer| tracer.open_request(at, host.name()));
    let context = TraceContext { call };
    context.begin_idle_span(at);

    let output = CONTEXT.scope(context, request).await;

    let ended = host.scenario_time();
    TRACER.with_borrow_mut(|tracer| {
        tracer.calls[call].closed = Some(ended);
        let trace = tracer.request_of(call);
        trace.ended = Some(ended);
        trace.served = Some(output.is_served());
    });
    output
}

/// Gives the current task's request a class, by which a picture colours and selects it.
pub(crate) fn set_class(class: &str) {
    if let Some(context) = current_context() {
        TRACER.with_borrow_mut(|tracer| tracer.request_of(context.call).class = intern(class));
    }
}

/// Moves the current task's work to `place`, which is a part of its host. Later spans and calls start there.
pub(crate) fn set_place(place: &str) {
    if let Some(context) = current_context() {
        TRACER.with_borrow_mut(|tracer| tracer.calls[context.call].place = intern(place));
    }
}

/// Marks the later spans of the current task's request as those of a retry.
pub(crate) fn begin_retry() {
    if let Some(context) = current_context() {
        TRACER.with_borrow_mut(|tracer| tracer.request_of(context.call).is_retrying = true);
    }
}

/// Names the step to which the later spans of the current task's request belong. A waterfall has a row for each.
pub(crate) fn begin_stage(stage: &str) {
    if let Some(context) = current_context() {
        TRACER.with_borrow_mut(|tracer| tracer.request_of(context.call).stage = intern(stage));
    }
}

/// Runs `work` on `host` as a part of the request of `context`, for a protocol whose messages the model traces itself.
pub(crate) async fn continue_request<F: Future>(host: &Host, context: Option<TraceContext>, work: F) -> F::Output {
    let Some(outer) = context else {
        return work.await;
    };
    let call = TRACER.with_borrow_mut(|tracer| tracer.open_call(outer.call, host.name()));
    CONTEXT.scope(TraceContext { call }, work).await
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
        context.record(SpanStart {
            is_annotation: true,
            ..context.span_start(host.scenario_time(), kind, label)
        });
    }
}

/// Records that a slot of `place`, such as a pooled connection or a port, is in use until the guard is dropped.
pub(crate) fn hold_slot(host: &Host, place: &str, label: &str) -> ResourceGuard {
    let route = Route::At(intern(place));
    let resource = ResourceTrace {
        start: SpanStart::new(host.scenario_time(), SpanKind::Processing, label, route),
        until: None,
        call: current_context().map(|context| context.call),
        is_abandoned: false,
    };
    ResourceGuard::new(host, resource)
}

/// Records that a slot of `place` was in use during each of `periods`, for slots that a kernel holds on its own.
pub(crate) fn record_slots(place: &str, kind: SpanKind, label: &str, periods: &[Range<ScenarioTime>]) {
    let resources = periods.iter().map(|period| ResourceTrace {
        start: SpanStart::new(period.start, kind, label, Route::At(intern(place))),
        until: Some(period.end),
        call: None,
        is_abandoned: false,
    });
    TRACER.with_borrow_mut(|tracer| tracer.resources.extend(resources));
}

/// Returns the trace context of the call that arrived on `key`, for a handler that records all of its spans itself.
pub(crate) fn find_call(key: &CallKey) -> Option<TraceContext> {
    IN_FLIGHT.with_borrow(|calls| calls.get(key).map(|call| call.context))
}

impl TraceContext {
    /// Starts a span at `time`, which may be in the future if work is scheduled ahead.
    pub(crate) fn begin_span(self, time: ScenarioTime, kind: SpanKind, label: &str) {
        self.record(self.span_start(time, kind, label));
    }

    /// Like [`TraceContext::begin_span`], but elsewhere than at the context's place.
    pub(crate) fn begin_span_on(self, route: Route, time: ScenarioTime, kind: SpanKind, label: &str) {
        self.record(SpanStart::new(time, kind, label, route));
    }

    /// Like [`TraceContext::begin_span_on`], but the span is shown even if it has zero length.
    pub(crate) fn annotate_on(self, route: Route, time: ScenarioTime, kind: SpanKind, label: &str) {
        self.record(SpanStart {
            is_annotation: true,
            ..SpanStart::new(time, kind, label, route)
        });
    }

    /// Returns the start of the request's latest span.
    pub(crate) fn current_span_start(self) -> ScenarioTime {
        TRACER.with_borrow_mut(|tracer| {
            let request = tracer.request_of(self.call);
            request.span_starts.last().map_or(request.at, |start| start.time)
        })
    }

    /// Starts a span, and records that it lasts for all of `period` even if the caller stops waiting.
    pub(crate) fn schedule_work(self, period: Range<ScenarioTime>, kind: SpanKind, label: &str) {
        self.begin_span(period.start, kind, label);

        let resource = ResourceTrace {
            start: self.span_start(period.start, kind, label),
            until: Some(period.end),
            call: Some(self.call),
            is_abandoned: true,
        };
        TRACER.with_borrow_mut(|tracer| tracer.resources.push(resource));
    }

    fn place(self) -> Arc<str> {
        TRACER.with_borrow(|tracer| tracer.calls[self.call].place.clone())
    }

    fn span_start(self, time: ScenarioTime, kind: SpanKind, label: &str) -> SpanStart {
        SpanStart::new(time, kind, label, Route::At(self.place()))
    }

    fn begin_idle_span(self, time: ScenarioTime) {
        self.begin_span(time, SpanKind::Idle, &format!("at {}", self.place()));
    }

    /// Starts the span of a message whose propagation delay is `min_delay`.
    fn begin_message(self, route: Route, time: ScenarioTime, label: &str, min_delay: Duration) {
        self.record(SpanStart {
            min_delay,
            ..SpanStart::new(time, SpanKind::Distance, label, route)
        });
    }

    fn record(self, start: SpanStart) {
        TRACER.with_borrow_mut(|tracer| tracer.record(self.call, start));
    }
}

/// Ends the use of a resource when it is dropped.
#[must_use = "the resource is released when the guard is dropped"]
pub(crate) struct ResourceGuard {
    host: Host,
    index: usize,
}

impl ResourceGuard {
    fn new(host: &Host, resource: ResourceTrace) -> ResourceGuard {
        let index = TRACER.with_borrow_mut(|tracer| {
            tracer.resources.push(resource);
            tracer.resources.len() - 1
        });
        ResourceGuard {
            host: host.clone(),
            index,
        }
    }
}

impl Drop for ResourceGuard {
    fn drop(&mut self) {
        TRACER.with_borrow_mut(|tracer| {
            // A guard in a lesson's shared state is dropped after tracing has finished.
            if let Some(resource) = tracer.resources.get_mut(self.index) {
                resource.until = Some(self.host.scenario_time());
            }
        });
    }
}

/// A guard for a call in flight within the current request. Dropping it before the response arrives marks the call as
/// abandoned.
pub(crate) struct CallGuard {
    host: Host,
    /// The contexts of the caller and of the call. Outside a traced request, there is nothing to record.
    contexts: Option<(TraceContext, TraceContext)>,
    key: Option<CallKey>,
    is_complete: bool,
}

impl CallGuard {
    /// Starts tracing a request that is sent to `peer` now. `one_way` is its delivery time if it is neither lost nor
    /// delayed. The handler that serves the call finds the trace context under `key`.
    pub(crate) fn request(host: &Host, peer: &str, key: CallKey, label: &str, one_way: Duration) -> CallGuard {
        let mut guard = CallGuard::open(host, peer);
        let Some((outer, context)) = guard.contexts else {
            return guard;
        };

        let route = Route::OneWay(outer.place(), context.place());
        context.begin_message(route, host.scenario_time(), label, one_way);

        let call = CallInFlight {
            context,
            caller: outer.place(),
            one_way,
        };
        IN_FLIGHT.with_borrow_mut(|calls| calls.insert(key.clone(), call));
        guard.key = Some(key);
        guard
    }

    /// Starts tracing an exchange that `peer` answers without a handler, such as the handshake of TCP.
    pub(crate) fn round_trip(host: &Host, peer: &str, label: &str, round_trip: Duration) -> CallGuard {
        let guard = CallGuard::open(host, peer);
        if let Some((outer, context)) = guard.contexts {
            let route = Route::RoundTrip(outer.place(), context.place());
            context.begin_message(route, host.scenario_time(), label, round_trip);
        }
        guard
    }

    fn open(host: &Host, peer: &str) -> CallGuard {
        let contexts = current_context().map(|outer| {
            let call = TRACER.with_borrow_mut(|tracer| tracer.open_call(outer.call, peer));
            (outer, TraceContext { call })
        });
        CallGuard {
            host: host.clone(),
            contexts,
            key: None,
            is_complete: false,
        }
    }

    /// Records that the response has arrived.
    pub(crate) fn complete(mut self) {
        self.is_complete = true;
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let Some((outer, TraceContext { call })) = self.contexts else {
            return;
        };
        if let Some(key) = &self.key {
            IN_FLIGHT.with_borrow_mut(|calls| calls.remove(key));
        }

        let time = self.host.scenario_time();
        TRACER.with_borrow_mut(|tracer| {
            if !self.is_complete {
                tracer.mark_message_lost(call, time);
            }
            tracer.calls[call].closed = Some(time);
        });
        outer.begin_idle_span(time);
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
    let Some(call) = IN_FLIGHT.with_borrow(|calls| calls.get(key).cloned()) else {
        return Box::pin(handler());
    };
    let context = call.context;

    let label = format!("processing on {}", host.name());
    context.begin_span(host.scenario_time(), SpanKind::Processing, &label);
    let handler_future = CONTEXT.sync_scope(context, handler);

    let host = host.clone();
    Box::pin(async move {
        let response = CONTEXT.scope(context, handler_future).await;
        let label = format!("response from {}", host.name());
        let route = Route::OneWay(context.place(), call.caller);
        context.begin_message(route, host.scenario_time(), &label, call.one_way);
        response
    })
}
