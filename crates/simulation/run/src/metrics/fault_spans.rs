//! The start and end times of a run's faults, extracted from its trace.

use litemap::LiteMap;
use schism_faults::topology::RoleHolders;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, Trace};

/// The time during which a fault was active.
#[derive(Clone, Copy)]
pub struct FaultSpan {
    /// When the fault started.
    pub from: ScenarioTime,
    /// `ScenarioTime::NEVER` if the fault never ended.
    pub until: ScenarioTime,
    /// The nodes that its role targets, such as `@leader`, named.
    pub role_holders: RoleHolders,
}

/// Returns the spans of the faults that started, keyed by schedule index.
pub fn fault_spans(trace: &Trace) -> LiteMap<usize, FaultSpan> {
    let mut spans = LiteMap::new_vec();
    for event in &trace.events {
        match event.kind {
            EventKind::FaultStart { fault, resolved } => {
                let span = FaultSpan {
                    from: event.time,
                    until: ScenarioTime::NEVER,
                    role_holders: resolved.into(),
                };
                spans.insert(fault as usize, span);
            }
            EventKind::FollowerResolved { fault, follower } => {
                if let Some(span) = spans.get_mut(&(fault as usize)) {
                    span.role_holders.follower = Some(follower);
                }
            }
            EventKind::FaultEnd { fault } => {
                if let Some(span) = spans.get_mut(&(fault as usize)) {
                    span.until = event.time;
                }
            }
            _ => {}
        }
    }
    spans
}

/// Returns the nodes that held the roles when `fault` started, or none if it did not start.
pub fn role_holders(spans: &LiteMap<usize, FaultSpan>, fault: usize) -> RoleHolders {
    spans.get(&fault).map(|span| span.role_holders).unwrap_or_default()
}
