//! The state of the Raft paper's figure 2 on each node, reconstructed from a trace without snapshots.

use schism::trace::time::ScenarioTime;
use schism::trace::{EventKind, HostId, Role, Trace};

/// The state of one node.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeState {
    /// The role, or `None` while the node is down.
    pub role: Option<Role>,
    /// `currentTerm`.
    pub term: u64,
    /// `votedFor`.
    pub voted_for: Option<HostId>,
    /// The term of each log entry, starting with index 1.
    pub log: Vec<u64>,
    /// `commitIndex`.
    pub commit_index: u64,
}

/// Returns the state of each node at `time`, starting with `n1`.
pub(crate) fn states_at(trace: &Trace, time: ScenarioTime) -> Vec<NodeState> {
    let mut states = vec![NodeState::default(); trace.nodes];
    for event in trace.events.iter().take_while(|event| event.time <= time) {
        // Skip the events of the world, which is host 0, and of the clients.
        let Some(node_index) = event.host.index().checked_sub(1) else {
            continue;
        };
        let Some(state) = states.get_mut(node_index) else {
            continue;
        };

        match event.kind {
            EventKind::Role { role, term, .. } => {
                state.role = Some(role);
                state.term = term;
            }
            EventKind::Crash => state.role = None,
            EventKind::Vote { candidate, .. } => {
                let is_cleared = candidate == HostId::WORLD;
                state.voted_for = if is_cleared { None } else { Some(candidate) };
            }
            EventKind::Append { at: entry, .. } => state.log.push(entry.term),
            // Log indices start at 1.
            EventKind::Truncate { from } => state.log.truncate(from as usize - 1),
            EventKind::Commit { upto } => state.commit_index = upto.index,
            _ => {}
        }
    }
    states
}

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
