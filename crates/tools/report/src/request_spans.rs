//! The phases of a request in simulated time, from when it is offered until it completes or is abandoned. The spans are
//! contiguous, so their durations add up to the request's latency.

use schism_trace::time::ScenarioTime;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The category of time spent in a span.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, strum::VariantArray, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum SpanKind {
    /// Propagation delay between two hosts.
    Distance,
    /// Waiting in a queue behind other requests.
    Queueing,
    /// Processing on a host.
    Processing,
    /// Transmission delay: the message size divided by the bandwidth.
    Transfer,
    /// Waiting for a retransmission or a timeout.
    Lost,
    /// Waiting for the client, which is backing off or busy with an earlier request.
    Idle,
}

/// One phase of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RequestSpan {
    /// The category.
    pub kind: SpanKind,
    /// A description, such as `request to n1`. Many spans share one.
    pub label: Arc<str>,
    /// The start time.
    #[serde(rename = "from_ns")]
    pub from: ScenarioTime,
    /// The end time. Equal to the start time for an instantaneous event such as a cache hit.
    #[serde(rename = "until_ns")]
    pub until: ScenarioTime,
}

/// The timeline of a request, divided into contiguous spans.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RequestTimeline {
    /// The time at which the request was offered.
    #[serde(rename = "at_ns")]
    pub at: ScenarioTime,
    /// The time at which the request completed or was abandoned, or `None` if the run ended first.
    #[serde(rename = "ended_ns")]
    pub ended: Option<ScenarioTime>,
    /// Whether the request was served, or `None` if this is not recorded.
    pub served: Option<bool>,
    /// The spans, each starting where the previous one ends.
    pub spans: Vec<RequestSpan>,
}

impl RequestTimeline {
    /// Creates a timeline from spans that the caller has computed.
    pub fn new(
        at: ScenarioTime,
        ended: Option<ScenarioTime>,
        served: bool,
        spans: Vec<RequestSpan>,
    ) -> RequestTimeline {
        RequestTimeline {
            at,
            ended,
            served: Some(served),
            spans,
        }
    }

    /// Returns the latency. An unfinished request is measured up to the end of its last span.
    pub fn latency(&self) -> Duration {
        let known_until = self.spans.last().map_or(self.at, |span| span.until);
        self.ended.unwrap_or(known_until) - self.at
    }
}
