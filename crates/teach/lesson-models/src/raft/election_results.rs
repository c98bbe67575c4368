//! The winners and votes of the elections in a trace.

use schism_run::cluster_state::leader_periods;
use schism_trace::{EventKind, HostId, Trace};

/// Returns the node that became leader of `term`, if any.
pub(super) fn leader_of(trace: &Trace, term: u64) -> Option<HostId> {
    let first_win = leader_periods(trace).into_iter().find(|period| period.term == term)?;
    Some(first_win.node)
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
