//! The request log of a run.

use super::super::evidence_tables::{percent, percentile_ms};
use super::super::simulation_helpers::Period;

/// One request of the workload. `D` is additional data that the lesson records.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RequestRecord<D> {
    /// The kind of request, as in the workload.
    pub kind: u32,
    /// The time at which the client started the request.
    pub at_ns: u64,
    /// The time at which the request completed or was abandoned, or `None` if the run ended first.
    pub ended_ns: Option<u64>,
    /// Whether the request was served.
    pub ok: bool,
    pub detail: D,
}

impl<D> RequestRecord<D> {
    /// Returns the time until the request completed or was abandoned, or `None` if the run ended first.
    pub(crate) fn latency_ns(&self) -> Option<u64> {
        Some(self.ended_ns? - self.at_ns)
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

    /// Returns the requests that started in a period.
    pub(crate) fn offered_in(&self, period: Period) -> RequestLog<D> {
        self.filter(|request| period.contains_ns(request.at_ns))
    }

    /// Returns the requests that ended in a period.
    pub(crate) fn ended_in(&self, period: Period) -> RequestLog<D> {
        self.filter(|request| request.ended_ns.is_some_and(|ended_ns| period.contains_ns(ended_ns)))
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
    pub(crate) fn latencies_ns(&self) -> impl Iterator<Item = u64> {
        self.iter()
            .filter(|request| request.ok)
            .filter_map(RequestRecord::latency_ns)
    }

    /// Formats a quantile (0 to 1) of the latencies as a table cell.
    pub(crate) fn latency_ms(&self, quantile: f64) -> String {
        percentile_ms(self.latencies_ns(), quantile)
    }
}
