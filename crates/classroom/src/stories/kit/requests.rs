//! The request log of a run.

use super::super::evidence::{percent, percentile_ms};
use super::super::world::period_ns;

/// One request of the load. `D` is what a lesson records in addition.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Request<D> {
    /// The kind of its arrival.
    pub kind: u32,
    /// When the client started it.
    pub at_ns: u64,
    /// When it was answered or abandoned; `None` if the run ended first.
    pub ended_ns: Option<u64>,
    /// Whether it was served.
    pub ok: bool,
    pub detail: D,
}

/// A selection of requests, in order of arrival. Periods are half-open and in seconds.
pub(crate) struct Requests<D>(pub(super) Vec<Request<D>>);

impl<D: Copy> Requests<D> {
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Request<D>> {
        self.0.iter()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn filter(&self, keep: impl Fn(&Request<D>) -> bool) -> Requests<D> {
        Requests(self.iter().copied().filter(keep).collect())
    }

    /// The requests that started in a period.
    pub(crate) fn offered(&self, period_s: (f64, f64)) -> Requests<D> {
        self.filter(|request| period_ns(period_s).contains(&request.at_ns))
    }

    /// The requests that ended in a period.
    pub(crate) fn ended(&self, period_s: (f64, f64)) -> Requests<D> {
        self.filter(|request| request.ended_ns.is_some_and(|ended_ns| period_ns(period_s).contains(&ended_ns)))
    }

    pub(crate) fn served(&self) -> Requests<D> {
        self.filter(|request| request.ok)
    }

    pub(crate) fn unserved(&self) -> Requests<D> {
        self.filter(|request| !request.ok)
    }

    /// The percentage of requests with a property; NaN if there are no requests.
    pub(crate) fn percent(&self, has: impl Fn(&Request<D>) -> bool) -> f64 {
        percent(self.filter(has).count(), self.count())
    }

    pub(crate) fn percent_served(&self) -> f64 {
        self.percent(|request| request.ok)
    }

    /// The latency of each request that was served.
    pub(crate) fn latencies_ns(&self) -> impl Iterator<Item = u64> {
        self.iter().filter(|request| request.ok).filter_map(|request| Some(request.ended_ns? - request.at_ns))
    }

    /// A percentile (0 to 1) of these latencies, as a table cell.
    pub(crate) fn latency_ms(&self, share: f64) -> String {
        percentile_ms(self.latencies_ns(), share)
    }
}
