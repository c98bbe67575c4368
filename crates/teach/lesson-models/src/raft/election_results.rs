//! The winners and votes of the elections in a trace.

use schism_trace::{EventKind, HostId, Role, Trace};

/// Returns the node that became leader of `term`, if any.
pub(super) fn leader_of(trace: &Trace, term: u64) -> Option<HostId> {
    let is_win = |kind: EventKind| matches!(kind, EventKind::Role { role: Role::Leader, term: won, .. } if won == term);
    trace
        .events
        .iter()
        .find(|event| is_win(event.kind))
        .map(|event| event.host)
}

/// Returns the number of nodes that voted for node number `candidate` in `term`, including the candidate itself.
pub(super) fn count_votes(trace: &Trace, term: u64, candidate: u16) -> f64 {
    let vote = EventKind::Vote {
        term,
        candidate: HostId(candidate),
        committed: false,
    };
    trace.events.iter().filter(|event| event.kind == vote).count() as f64
}
