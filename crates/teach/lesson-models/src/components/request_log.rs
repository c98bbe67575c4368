//! The request log of a run.

use super::super::evidence_tables::{percent, percentile_ms};
use super::super::simulation_helpers::{Period, time_from_secs};
use schism_trace::time::ScenarioTime;
use std::time::Duration;

/// One request of the workload. `D` is additional data that the lesson records.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RequestRecord<D> {
    /// The kind of request, as in the workload.
    pub kind: u32,
    /// The time at which the client started the request.
    pub at: ScenarioTime,
    /// The time at which the request completed or was abandoned, or `None` if the run ended first.
    pub ended: Option<ScenarioTime>,
    /// Whether the request was served.
    pub ok: bool,
    pub detail: D,
}

impl<D> RequestRecord<D> {
    /// Returns the time until the request completed or was abandoned, or `None` if the run ended first.
    pub(crate) fn latency(&self) -> Option<Duration> {
        Some(self.ended? - self.at)
    }
}

/// A selection of requests, in order of arrival.
pub(crate) struct RequestLog<D>(pub(super) Vec<RequestRecord<D>>);

impl<D: Copy> RequestLog<D> {
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &RequestRecord<D>> {
        self.0.iter()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn filter(&self, keep: impl Fn(&RequestRecord<D>) -> bool) -> RequestLog<D> {
        RequestLog(self.iter().copied().filter(keep).collect())
    }

    /// Returns the first `count` requests.
    pub(crate) fn first(&self, count: usize) -> RequestLog<D> {
        RequestLog(self.iter().copied().take(count).collect())
    }

    /// Returns the requests that started in a period.
    pub(crate) fn offered_in(&self, period: Period) -> RequestLog<D> {
        self.filter(|request| period.contains(request.at))
    }

    /// Returns the requests that ended in a period.
    pub(crate) fn ended_in(&self, period: Period) -> RequestLog<D> {
        self.filter(|request| request.ended.is_some_and(|ended| period.contains(ended)))
    }

    /// Returns the requests that have started but not ended when a period ends.
    pub(crate) fn unfinished_after(&self, period: Period) -> RequestLog<D> {
        let end = time_from_secs(period.until_s);
        self.filter(|request| request.at < end && request.ended.is_none_or(|ended| ended >= end))
    }

    pub(crate) fn served(&self) -> RequestLog<D> {
        self.filter(|request| request.ok)
    }

    pub(crate) fn unserved(&self) -> RequestLog<D> {
        self.filter(|request| !request.ok)
    }

    /// Returns the percentage of requests that match `predicate`, or NaN if there are none.
    pub(crate) fn percent(&self, predicate: impl Fn(&RequestRecord<D>) -> bool) -> f64 {
        percent(self.filter(predicate).count(), self.count())
    }

    pub(crate) fn percent_served(&self) -> f64 {
        self.percent(|request| request.ok)
    }

    /// Returns the latency of each served request.
    pub(crate) fn latencies(&self) -> impl Iterator<Item = Duration> {
        self.iter()
            .filter(|request| request.ok)
            .filter_map(RequestRecord::latency)
    }

    /// Formats a quantile (0 to 1) of the latencies as a table cell.
    pub(crate) fn latency_ms(&self, quantile: f64) -> String {
        percentile_ms(self.latencies(), quantile)
    }
}
