//! The states and responses of a run, which the checker compares.
//!
//! The *version* of a state is the number of entries that it includes. openraft's log starts at index 0, so the entry at
//! index `i` turns version `i` into version `i + 1`.

use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// What the nodes, the reference and the clients have seen. `S` is the application's state.
pub(crate) struct Observations<S> {
    /// The different states that nodes had at each version.
    pub node_states: BTreeMap<usize, Vec<StateObservation<S>>>,
    /// The latest version of each node.
    pub node_versions: BTreeMap<HostId, usize>,
    /// The indexes of the entries for which a leader had a responder.
    pub awaited: BTreeSet<usize>,
    /// The states of the reference, by version.
    pub reference_states: Vec<S>,
    /// Its responses, by index.
    pub reference_responses: BTreeMap<usize, ReferenceResponse>,
    /// The results that nodes have sent to clients.
    pub sent: Vec<OperationResult<S>>,
    /// For each acknowledged operation, the position of its result in `sent`.
    pub received: BTreeMap<u32, usize>,
}

/// The first occurrence of a state on a node.
pub(crate) struct StateObservation<S> {
    pub state: S,
    pub node: HostId,
    pub time: ScenarioTime,
    pub source: StateSource,
    /// The state that the node's current snapshot gives to another state machine. It is determined only for the first wrong
    /// state that may come from a snapshot.
    pub state_from_snapshot: Option<S>,
}

/// The call after which a state was observed.
#[derive(Debug, Clone, Copy, PartialEq, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum StateSource {
    Open,
    Apply,
    InstallSnapshot,
}

/// The reaction of the reference to an entry.
pub(crate) enum ReferenceResponse {
    /// The `Debug` text of its response.
    Sent(String),
    /// It did not use the responder of this entry.
    Missing { entry: String, time: ScenarioTime },
}

/// The result of an operation.
pub(crate) enum OperationResult<S> {
    /// The index of a command, and the `Debug` text of its response.
    Write { index: usize, response: String },
    /// The state that a read returned, and the latest version that existed by then.
    Read { state: S, latest_version: usize },
}

impl<S> Default for Observations<S> {
    fn default() -> Self {
        Observations {
            node_states: BTreeMap::new(),
            node_versions: BTreeMap::new(),
            awaited: BTreeSet::new(),
            reference_states: Vec::new(),
            reference_responses: BTreeMap::new(),
            sent: Vec::new(),
            received: BTreeMap::new(),
        }
    }
}

impl<S: PartialEq + Debug> Observations<S> {
    /// Records a node's state, and returns its position among the states of this version.
    pub(crate) fn add_node_state(&mut self, version: usize, observed: StateObservation<S>) -> usize {
        self.node_versions.insert(observed.node, version);

        let known = self.node_states.entry(version).or_default();
        if let Some(position) = known.iter().position(|known| known.state == observed.state) {
            return position;
        }
        known.push(observed);
        known.len() - 1
    }

    /// Returns the result that the client of `operation` has received.
    pub(crate) fn result(&self, operation: u32) -> Option<&OperationResult<S>> {
        Some(&self.sent[*self.received.get(&operation)?])
    }

    /// Returns whether the reference has reached `version`, and has reacted to every entry that needs a response.
    pub(crate) fn has_reference_reached(&self, version: usize) -> bool {
        let has_reacted = |index| self.reference_responses.contains_key(index);
        self.reference_states.len() > version && self.awaited.iter().all(has_reacted)
    }
}
