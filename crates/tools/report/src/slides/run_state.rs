//! The state of a run at one time, from which the facts on a slide are read.

use schism_faults::topology::RoleHolders;
use schism_run::cluster_state::ClusterState;
use schism_trace::kv::{Key, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, Trace};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a run after all events up to and including one time.
#[derive(Debug, Clone)]
pub(crate) struct RunState<'a> {
    pub cluster: ClusterState,
    /// For each node, the purchase that owns each seat in its store.
    pub owners: Vec<BTreeMap<Key, RequestId>>,
    /// For each node, the number of entries that it has removed from the end of its log.
    pub deleted_entries: Vec<usize>,
    /// Whether a snapshot or a disk fault has changed a log or a store in a way that the trace does not show.
    pub has_unknown_contents: bool,
    pub time: ScenarioTime,
    /// The faults that have started, by their index in the schedule, and the nodes that their roles denote.
    pub started_faults: BTreeMap<u32, RoleHolders>,
    pub ended_faults: BTreeSet<u32>,
    later_events: &'a [Event],
}

impl<'a> RunState<'a> {
    /// Returns the state of the run of `trace` at `time`.
    pub(crate) fn at(trace: &'a Trace, time: ScenarioTime) -> RunState<'a> {
        let mut state = RunState {
            cluster: ClusterState::new(trace),
            owners: vec![BTreeMap::new(); trace.nodes],
            deleted_entries: vec![0; trace.nodes],
            has_unknown_contents: false,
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
            _ if self.cluster.is_node(event.host) => self.apply_to_node(event),
            _ => {}
        }
    }

    fn apply_to_node(&mut self, event: &Event) {
        let node = event.host.index() - 1;
        match event.kind {
            EventKind::Truncate { from } => {
                let log = self.cluster.node(event.host).log();
                self.deleted_entries[node] += log.iter().filter(|entry| entry.at.index >= from).count();
            }
            EventKind::Apply { request_id, key, entry } => {
                // A system with a log also applies the purchases that it refuses. Other systems record only writes.
                let is_refused = entry.is_some() && self.owners[node].contains_key(&key);
                if !is_refused {
                    self.owners[node].insert(key, request_id);
                }
            }
            EventKind::SnapshotInstalled { .. } | EventKind::Wipe | EventKind::PowerOff { lost: 1.. } => {
                self.has_unknown_contents = true;
            }
            _ => {}
        }
        self.cluster.apply(event);
    }
}
