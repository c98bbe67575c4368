//! What a run records about its requests: where each one was at every moment, and what it was waiting for. The pictures
//! of the lessons are drawn from this alone.
//!
//! A *place* is a host, or a named part of one, such as its accept queue.

use schism_report::request_spans::{RequestSpan, RequestTimeline, SpanKind};
use schism_trace::time::ScenarioTime;
use std::sync::Arc;
use std::time::Duration;

/// The location of a request during a span.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// The request is at one place.
    At(Arc<str>),
    /// A message travels from the first place to the second.
    OneWay(Arc<str>, Arc<str>),
    /// A message travels from the first place to the second, and is answered at once.
    RoundTrip(Arc<str>, Arc<str>),
}

impl Route {
    /// Returns the first and the second place, which are equal if the request does not move.
    pub fn ends(&self) -> [&Arc<str>; 2] {
        match self {
            Route::At(place) => [place, place],
            Route::OneWay(from, to) | Route::RoundTrip(from, to) => [from, to],
        }
    }
}

/// One phase of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TracedSpan {
    /// The category.
    pub kind: SpanKind,
    /// A description, such as `request to the server`.
    pub label: Arc<str>,
    /// The step of the request to which the span belongs, such as `TLS handshake`. Empty if the model names none.
    pub stage: Arc<str>,
    /// The location.
    pub route: Route,
    /// Whether an earlier attempt of the request has failed.
    pub is_retry: bool,
    /// The start time.
    pub from: ScenarioTime,
    /// The end time. Equal to the start time for an instantaneous event such as a cache hit.
    pub until: ScenarioTime,
}

/// A request, divided into contiguous spans.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TracedRequest {
    /// The name that the model gives to requests of this kind, such as `slow call`. Empty if it gives none.
    pub class: Arc<str>,
    /// The time at which the request was offered.
    pub at: ScenarioTime,
    /// The time at which the request completed or was abandoned, or `None` if the run ended first.
    pub ended: Option<ScenarioTime>,
    /// Whether the request was served, or `None` if the run ended first.
    pub served: Option<bool>,
    /// The spans, each starting where the previous one ends.
    pub spans: Vec<TracedSpan>,
}

impl TracedRequest {
    /// Returns the time at which the request ended or, if it is unfinished, at which its last span ended.
    pub fn known_until(&self) -> ScenarioTime {
        let end_of_spans = self.spans.last().map_or(self.at, |span| span.until);
        self.ended.unwrap_or(end_of_spans)
    }

    /// Returns the time from the start of the request to [`TracedRequest::known_until`].
    pub fn latency(&self) -> Duration {
        self.known_until() - self.at
    }

    /// Returns the request without its places, as the reports of clusters describe an operation.
    pub fn to_timeline(&self) -> RequestTimeline {
        let spans = self.spans.iter().map(|span| RequestSpan {
            kind: span.kind,
            label: span.label.clone(),
            from: span.from,
            until: span.until,
        });
        RequestTimeline {
            at: self.at,
            ended: self.ended,
            served: self.served,
            spans: spans.collect(),
        }
    }
}

/// The use of a resource that the spans of the requests do not show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceUse {
    /// The class of the request that caused it.
    pub class: Arc<str>,
    /// Whether this is work for an attempt whose client has stopped waiting. Otherwise it is a slot that is in use,
    /// such as a pooled connection or a port in TIME-WAIT.
    pub is_abandoned: bool,
    /// The place and the period.
    pub span: TracedSpan,
}

/// Everything that a run has traced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunTraces {
    /// The requests, in the order in which they were offered.
    pub requests: Vec<TracedRequest>,
    /// The resources that were in use besides.
    pub resources: Vec<ResourceUse>,
}
