//! The state of a run at one time, reconstructed from its trace.

use schism_faults::topology::RoleHolders;
use schism_trace::kv::{Key, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, KeyScope, Role, Trace};
use std::collections::{BTreeMap, BTreeSet};

/// The state of one node, as in figure 2 of the Raft paper.
#[derive(Debug, Clone, Default)]
pub struct NodeState {
    /// `currentTerm`.
    pub term: u64,
    /// `votedFor`.
    pub voted_for: Option<HostId>,
    /// `commitIndex`.
    pub commit_index: u64,
    /// Whether a snapshot or a disk fault has changed the log or the store in a way that the trace does not show.
    pub(crate) has_unknown_contents: bool,
    /// The purchase that owns each seat in this node's store.
    pub(crate) owners: BTreeMap<Key, RequestId>,
    /// The number of entries that the node has removed from the end of its log.
    pub(crate) deleted_entries: usize,
    is_crashed: bool,
    roles: BTreeMap<KeyScope, Role>,
    /// The entries by index.
    log: BTreeMap<u64, LogEntry>,
}

#[derive(Debug, Clone)]
struct LogEntry {
    term: u64,
    command: Option<RequestId>,
}

impl NodeState {
    /// Returns the role, or `None` while the node is down. The leader of any shard is a leader.
    pub fn role(&self) -> Option<Role> {
        let has_role = |role| self.roles.values().any(|other| *other == role);
        if self.is_crashed {
            None
        } else if has_role(Role::Leader) {
            Some(Role::Leader)
        } else if has_role(Role::Candidate) {
            Some(Role::Candidate)
        } else {
            Some(Role::Follower)
        }
    }

    /// Returns `leader`, `candidate`, `follower` or `crashed`.
    pub fn role_name(&self) -> &'static str {
        match self.role() {
            Some(Role::Leader) => "leader",
            Some(Role::Candidate) => "candidate",
            Some(Role::Follower) => "follower",
            None => "crashed",
        }
    }

    /// Returns the term of each log entry, in the order of the log.
    pub fn log_terms(&self) -> Vec<u64> {
        self.log.values().map(|entry| entry.term).collect()
    }

    /// Returns whether the node has the command of `request`, in its log or in its store.
    pub(crate) fn stores(&self, request: RequestId) -> bool {
        let is_in_log = self.log.values().any(|entry| entry.command == Some(request));
        is_in_log || self.owners.values().any(|owner| *owner == request)
    }

    /// Applies the next event of this node.
    pub fn apply(&mut self, event: EventKind) {
        match event {
            EventKind::Start => self.is_crashed = false,
            EventKind::Crash => {
                self.is_crashed = true;
                self.roles.clear();
            }
            EventKind::Role { role, scope, term } => {
                self.roles.insert(scope, role);
                self.term = term;
            }
            EventKind::Vote { candidate, .. } => {
                let is_cleared = candidate == HostId::WORLD;
                self.voted_for = if is_cleared { None } else { Some(candidate) };
            }
            EventKind::Append { at, command, .. } => {
                self.log.insert(at.index, LogEntry { term: at.term, command });
            }
            EventKind::Truncate { from } => {
                let deleted = self.log.split_off(&from);
                self.deleted_entries += deleted.len();
            }
            EventKind::Commit { upto } => self.commit_index = upto.index,
            EventKind::Apply { request_id, key, entry } => {
                // A system with a log also applies the purchases that it refuses. Other systems record only writes.
                let is_refused = entry.is_some() && self.owners.contains_key(&key);
                if !is_refused {
                    self.owners.insert(key, request_id);
                }
            }
            EventKind::SnapshotInstalled { .. } | EventKind::Wipe | EventKind::PowerOff { lost: 1.. } => {
                self.has_unknown_contents = true;
            }
            _ => {}
        }
    }
}

/// The state of a run after all events up to and including one time.
#[derive(Debug, Clone)]
pub struct RunState<'a> {
    /// The state of each node, starting with `n1`.
    pub nodes: Vec<NodeState>,
    pub(crate) time: ScenarioTime,
    /// The faults that have started, by their index in the schedule, and the nodes that their roles denote.
    pub(crate) started_faults: BTreeMap<u32, RoleHolders>,
    pub(crate) ended_faults: BTreeSet<u32>,
    later_events: &'a [Event],
}

impl<'a> RunState<'a> {
    /// Returns the state of the run of `trace` at `time`.
    pub fn at(trace: &'a Trace, time: ScenarioTime) -> RunState<'a> {
        let mut state = RunState {
            nodes: vec![NodeState::default(); trace.nodes],
            time,
            started_faults: BTreeMap::new(),
            ended_faults: BTreeSet::new(),
            later_events: &trace.events,
        };
        state.advance_to(time);
        state
    }

    /// Returns the time of the next event, or `None` at the end of the run.
    pub(crate) fn next_event_time(&self) -> Option<ScenarioTime> {
        self.later_events.first().map(|event| event.time)
    }

    pub(crate) fn advance_to(&mut self, time: ScenarioTime) {
        while let [event, rest @ ..] = self.later_events
            && event.time <= time
        {
            self.apply(event);
            self.later_events = rest;
        }
        self.time = time;
    }

    fn apply(&mut self, event: &Event) {
        // The world is host 0, and the clients follow the nodes.
        let is_node = (1..=self.nodes.len()).contains(&event.host.index());

        match event.kind {
            EventKind::FaultStart { fault, resolved } => {
                self.started_faults.insert(fault, resolved.into());
            }
            EventKind::FollowerResolved { fault, follower } => {
                self.started_faults.entry(fault).or_default().follower = Some(follower);
            }
            EventKind::FaultEnd { fault } => {
                self.ended_faults.insert(fault);
            }
            kind if is_node => self.nodes[event.host.index() - 1].apply(kind),
            _ => {}
        }
    }
}
