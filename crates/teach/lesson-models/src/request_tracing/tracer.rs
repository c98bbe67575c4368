//! The record of one simulation's requests while it runs, and its conversion to [`RunTraces`].

use crate::traced_request::{ResourceUse, Route, RunTraces, TracedRequest, TracedSpan};
use schism_report::request_spans::SpanKind;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

thread_local! {
    static NAMES: RefCell<BTreeSet<Arc<str>>> = RefCell::default();
}

/// Returns a shared copy of `name`. A lesson has up to a million spans, but few distinct labels and places.
pub(super) fn intern(name: &str) -> Arc<str> {
    NAMES.with_borrow_mut(|names| {
        if let Some(known) = names.get(name) {
            return known.clone();
        }

        let name = Arc::<str>::from(name);
        names.insert(name.clone());
        name
    })
}

/// The start of a span.
#[derive(Debug, Clone)]
pub(super) struct SpanStart {
    pub time: ScenarioTime,
    pub kind: SpanKind,
    pub label: Arc<str>,
    pub stage: Arc<str>,
    pub route: Route,
    /// The propagation delay, or 0 if unknown. If the span lasts longer, the excess is attributed to packet loss.
    pub min_delay: Duration,
    /// Whether the span is shown even if it has zero length.
    pub is_annotation: bool,
    pub is_retry: bool,
}

impl SpanStart {
    pub(super) fn new(time: ScenarioTime, kind: SpanKind, label: &str, route: Route) -> SpanStart {
        SpanStart {
            time,
            kind,
            label: intern(label),
            stage: Arc::default(),
            route,
            min_delay: Duration::ZERO,
            is_annotation: false,
            is_retry: false,
        }
    }

    fn into_span(self, until: ScenarioTime) -> TracedSpan {
        TracedSpan {
            kind: self.kind,
            label: self.label,
            stage: self.stage,
            route: self.route,
            is_retry: self.is_retry,
            from: self.time,
            until,
        }
    }

    /// Ends the span at `until` and appends it to `spans`, unless it is empty and not an annotation. If a message
    /// took longer than its propagation delay plus `slack`, the excess comes first, as a separate span of lost time.
    fn finish(mut self, until: ScenarioTime, slack: Duration, spans: &mut Vec<TracedSpan>) {
        let has_known_delay = self.kind == SpanKind::Distance && !self.min_delay.is_zero();
        let max_transit = self.min_delay + slack;

        if has_known_delay && until - self.time > max_transit {
            let lost = SpanStart {
                kind: SpanKind::Lost,
                label: intern(&format!("{}: retransmitted or delayed", self.label)),
                ..self.clone()
            };
            self.time = until - max_transit;
            spans.push(lost.into_span(self.time));
        }

        let is_instant_annotation = self.is_annotation && self.time == until;
        if self.time < until || is_instant_annotation {
            spans.push(self.into_span(until));
        }
    }
}

/// A request, or a call within one.
#[derive(Debug, Clone)]
pub(super) struct CallState {
    pub request: usize,
    /// The call in which this one is nested.
    pub parent: Option<usize>,
    /// The place at which the call's work is done.
    pub place: Arc<str>,
    /// The time at which the caller received the response or stopped waiting.
    pub closed: Option<ScenarioTime>,
}

#[derive(Default)]
pub(super) struct RequestTrace {
    pub class: Arc<str>,
    pub at: ScenarioTime,
    pub ended: Option<ScenarioTime>,
    pub served: Option<bool>,
    pub is_retrying: bool,
    /// The stage of the spans that are recorded from now on.
    pub stage: Arc<str>,
    pub span_starts: Vec<SpanStart>,
}

impl RequestTrace {
    /// Converts the starts to spans. Each lasts until the next one starts, but at most until the request ends. An
    /// unfinished request keeps its last span until `run_end`.
    fn finish(self, run_end: ScenarioTime, slack: Duration) -> TracedRequest {
        let end = self.ended.unwrap_or(run_end);

        let mut spans = Vec::new();
        let mut starts = self.span_starts.into_iter().peekable();
        while let Some(start) = starts.next() {
            let until = starts.peek().map_or(end, |next| next.time.min(end));
            if start.time <= until {
                start.finish(until, slack, &mut spans);
            }
        }

        TracedRequest {
            class: self.class,
            at: self.at,
            ended: self.ended,
            served: self.served,
            spans,
        }
    }
}

/// The use of a resource, which may not have ended yet.
pub(super) struct ResourceTrace {
    pub start: SpanStart,
    pub until: Option<ScenarioTime>,
    /// The call that caused it, if any.
    pub call: Option<usize>,
    /// Whether it counts only from the time at which that call is abandoned.
    pub is_abandoned: bool,
}

/// The traced requests of one simulation.
#[derive(Default)]
pub(super) struct Tracer {
    pub requests: Vec<RequestTrace>,
    pub calls: Vec<CallState>,
    pub resources: Vec<ResourceTrace>,
}

impl Tracer {
    /// Adds a request that starts at `place`, and returns the index of its outermost call.
    pub(super) fn open_request(&mut self, at: ScenarioTime, place: &str) -> usize {
        self.calls.push(CallState {
            request: self.requests.len(),
            parent: None,
            place: intern(place),
            closed: None,
        });
        self.requests.push(RequestTrace {
            at,
            ..RequestTrace::default()
        });
        self.calls.len() - 1
    }

    /// Adds a call to `place` within the call `parent`, and returns its index.
    pub(super) fn open_call(&mut self, parent: usize, place: &str) -> usize {
        self.calls.push(CallState {
            request: self.calls[parent].request,
            parent: Some(parent),
            place: intern(place),
            closed: None,
        });
        self.calls.len() - 1
    }

    pub(super) fn request_of(&mut self, call: usize) -> &mut RequestTrace {
        &mut self.requests[self.calls[call].request]
    }

    /// Returns the earliest time at which a call, or one in which it is nested, was closed.
    fn closed_at(&self, call: usize) -> Option<ScenarioTime> {
        let enclosing_calls = std::iter::successors(Some(call), |call| self.calls[*call].parent);
        enclosing_calls.filter_map(|call| self.calls[call].closed).min()
    }

    /// Records the start of a span, unless the call has been abandoned.
    pub(super) fn record(&mut self, call: usize, mut start: SpanStart) {
        if self.closed_at(call).is_some() {
            return;
        }
        let request = self.request_of(call);
        start.is_retry = request.is_retrying;
        start.stage = request.stage.clone();

        // Spans that were scheduled for later no longer happen.
        while request.span_starts.pop_if(|last| last.time > start.time).is_some() {}
        request.span_starts.push(start);
    }

    /// Marks the request or the response of a call as lost, if it is in flight when the call is abandoned at `time`.
    pub(super) fn mark_message_lost(&mut self, call: usize, time: ScenarioTime) {
        if self.closed_at(call).is_some() {
            return;
        }
        let Some(last) = self.request_of(call).span_starts.last_mut() else {
            return;
        };

        if last.kind == SpanKind::Distance && last.time < time {
            last.kind = SpanKind::Lost;
            last.label = intern(&format!("{}: no response, abandoned", last.label));
        }
    }

    /// Ends what is still open at `run_end`. `slack` is the most that rounding to ticks can add to a message's delay.
    pub(super) fn finish(mut self, run_end: ScenarioTime, slack: Duration) -> RunTraces {
        let resources = std::mem::take(&mut self.resources).into_iter();
        let resources = resources.filter_map(|resource| self.finish_resource(resource, run_end));

        RunTraces {
            resources: resources.collect(),
            requests: self
                .requests
                .into_iter()
                .map(|request| request.finish(run_end, slack))
                .collect(),
        }
    }

    /// Returns `None` if the resource was in use for no time.
    fn finish_resource(&self, resource: ResourceTrace, run_end: ScenarioTime) -> Option<ResourceUse> {
        let mut start = resource.start;
        if resource.is_abandoned {
            start.time = start.time.max(self.closed_at(resource.call?)?);
        }
        let until = resource.until.map_or(run_end, |until| until.min(run_end));
        if until <= start.time {
            return None;
        }

        let class = resource.call.map(|call| &self.requests[self.calls[call].request].class);
        Some(ResourceUse {
            class: class.cloned().unwrap_or_default(),
            is_abandoned: resource.is_abandoned,
            span: start.into_span(until),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLACK: Duration = Duration::from_millis(2);

    fn at(millis: u64) -> ScenarioTime {
        ScenarioTime::from_millis(millis)
    }

    fn start(millis: u64, kind: SpanKind) -> SpanStart {
        SpanStart::new(at(millis), kind, "label", Route::At("place".into()))
    }

    fn message(millis: u64, min_delay_ms: u64) -> SpanStart {
        SpanStart {
            min_delay: Duration::from_millis(min_delay_ms),
            ..start(millis, SpanKind::Distance)
        }
    }

    fn describe(span: &TracedSpan) -> (SpanKind, u64, u64) {
        (span.kind, span.from.as_millis(), span.until.as_millis())
    }

    /// Returns the spans of a request that is offered at 10 ms, in a run of one second.
    fn spans(ended_ms: Option<u64>, span_starts: &[SpanStart]) -> Vec<(SpanKind, u64, u64)> {
        let trace = RequestTrace {
            at: at(10),
            ended: ended_ms.map(at),
            span_starts: span_starts.to_vec(),
            ..RequestTrace::default()
        };
        trace.finish(at(1000), SLACK).spans.iter().map(describe).collect()
    }

    #[test]
    fn spans_are_contiguous() {
        // The empty idle span is omitted. The message's 20 ms are within its minimum delay plus the slack.
        let starts = [
            start(10, SpanKind::Idle),
            message(10, 19),
            start(30, SpanKind::Queueing),
        ];
        assert_eq!(
            spans(Some(50), &starts),
            [(SpanKind::Distance, 10, 30), (SpanKind::Queueing, 30, 50)]
        );
    }

    #[test]
    fn unfinished_request_waits_until_the_run_ends() {
        let starts = [
            message(10, 5),
            start(16, SpanKind::Queueing),
            start(2000, SpanKind::Processing),
        ];
        assert_eq!(
            spans(None, &starts),
            [(SpanKind::Distance, 10, 16), (SpanKind::Queueing, 16, 1000)]
        );
    }

    #[test]
    fn time_beyond_propagation_delay_counts_as_lost() {
        assert_eq!(
            spans(Some(230), &[message(10, 18)]),
            [(SpanKind::Lost, 10, 210), (SpanKind::Distance, 210, 230)]
        );
    }

    #[test]
    fn abandoned_call_drops_scheduled_spans() {
        let mut tracer = Tracer::default();
        let client = tracer.open_request(at(0), "client");
        let server = tracer.open_call(client, "server");

        tracer.record(server, start(0, SpanKind::Queueing));
        tracer.record(server, start(90, SpanKind::Processing));
        tracer.record(client, start(30, SpanKind::Idle));
        tracer.calls[server].closed = Some(at(30));
        tracer.record(server, start(35, SpanKind::Processing));
        tracer.request_of(client).ended = Some(at(40));

        let traces = tracer.finish(at(1000), SLACK);
        let spans: Vec<_> = traces.requests[0].spans.iter().map(describe).collect();
        assert_eq!(spans, [(SpanKind::Queueing, 0, 30), (SpanKind::Idle, 30, 40)]);
    }

    #[test]
    fn work_counts_as_abandoned_only_after_its_caller_has_left() {
        let mut tracer = Tracer::default();
        for closed_ms in [Some(30), Some(95), None] {
            let client = tracer.open_request(at(0), "client");
            let server = tracer.open_call(client, "server");
            tracer.calls[client].closed = closed_ms.map(at);
            tracer.resources.push(ResourceTrace {
                start: start(5, SpanKind::Queueing),
                until: Some(at(90)),
                call: Some(server),
                is_abandoned: true,
            });
        }

        let resources = tracer.finish(at(1000), SLACK).resources;
        let spans: Vec<_> = resources.iter().map(|resource| describe(&resource.span)).collect();
        assert_eq!(spans, [(SpanKind::Queueing, 30, 90)]);
    }
}
