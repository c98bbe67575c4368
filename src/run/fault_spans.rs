//! The start and end times of a run's faults, extracted from its trace.

use crate::trace::{EventKind, HostId, Trace};
use std::collections::BTreeMap;

/// The time during which a fault was active, in simulated nanoseconds.
#[derive(Clone, Copy)]
pub(super) struct FaultSpan {
    pub from_ns: u64,
    /// `u64::MAX` if the fault never ended.
    pub until_ns: u64,
    /// The node to which the fault's role target resolved.
    pub resolved: Option<HostId>,
}

/// Returns the spans of the faults that started, keyed by schedule index.
pub(super) fn fault_spans(trace: &Trace) -> BTreeMap<usize, FaultSpan> {
    let mut spans = BTreeMap::new();
    for event in &trace.events {
        match event.kind {
            EventKind::FaultStart { fault, resolved } => {
                spans.insert(fault as usize, FaultSpan { from_ns: event.t_ns, until_ns: u64::MAX, resolved });
            }
            EventKind::FaultEnd { fault } => {
                _ = spans.entry(fault as usize).and_modify(|span| span.until_ns = event.t_ns)
            }
            _ => {}
        }
    }
    spans
}
