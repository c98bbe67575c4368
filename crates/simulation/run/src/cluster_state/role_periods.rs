//! The roles of the nodes over time.

use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, KeyScope, Role, Trace};

/// The time from a node's report of a role until its next report for the same keys, or until its crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RolePeriod {
    /// The node.
    pub node: HostId,
    /// The role that it believed it had.
    pub role: Role,
    /// The keys to which the role applied.
    pub scope: KeyScope,
    /// The term or epoch.
    pub term: u64,
    /// The time of the report.
    pub from: ScenarioTime,
    /// The end of the period, or of the trace if the node kept the role.
    pub until: ScenarioTime,
}

/// Returns a period for each report of a role in a sorted trace, in the order of the reports.
pub fn role_periods(trace: &Trace) -> Vec<RolePeriod> {
    let trace_end = trace.events.last().map_or(ScenarioTime::ZERO, |event| event.time);
    let mut periods: Vec<RolePeriod> = Vec::new();
    // The positions in `periods` of the roles that are still held.
    let mut open: Vec<usize> = Vec::new();

    for event in &trace.events {
        let mut end_periods = |is_ended: &dyn Fn(KeyScope) -> bool| {
            open.retain(|position| {
                let period = &mut periods[*position];
                let ends = period.node == event.host && is_ended(period.scope);
                if ends {
                    period.until = event.time;
                }
                !ends
            });
        };

        match event.kind {
            EventKind::Role { role, scope, term } => {
                end_periods(&|other| other == scope);
                open.push(periods.len());
                periods.push(RolePeriod {
                    node: event.host,
                    role,
                    scope,
                    term,
                    from: event.time,
                    until: trace_end,
                });
            }
            EventKind::Crash => end_periods(&|_| true),
            _ => {}
        }
    }
    periods
}

/// Returns those of the [`role_periods`] in which a node was leader.
pub fn leader_periods(trace: &Trace) -> Vec<RolePeriod> {
    let mut periods = role_periods(trace);
    periods.retain(|period| period.role == Role::Leader);
    periods
}
