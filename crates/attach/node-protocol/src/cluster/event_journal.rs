//! The events that lockstep nodes have handled, with their output and their state afterwards.

use schism_checks::CheckName;
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// The amount of text that is kept for each node, in bytes. Beyond it, the oldest events are dropped.
const MAX_BYTES_PER_NODE: usize = 8 << 20;

/// The Raft state that a node has reported, without the commands of its entries.
#[derive(Debug, Clone, PartialEq)]
pub struct RaftSummary {
    /// The role, as the program names it.
    pub role: String,
    /// Whether that role is the leader's.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
    /// The vote in that term.
    pub voted_for: Option<HostId>,
    /// The commit index.
    pub commit_index: u64,
    /// The index of the last entry in the snapshot, or 0.
    pub snapshot_index: u64,
    /// The term of that entry.
    pub snapshot_term: u64,
    /// The entries after the snapshot, as ranges of indices with their term.
    pub log: Vec<(RangeInclusive<u64>, u64)>,
    /// The `nextIndex` of each follower. Empty unless the node is leader.
    pub next_index: BTreeMap<HostId, u64>,
    /// The same for `matchIndex`.
    pub match_index: BTreeMap<HostId, u64>,
}

/// A change of state that Raft forbids, and that stopped the node before it reached the trace and its checks.
#[derive(Debug)]
pub struct RejectedChange {
    /// The check to which the rule belongs.
    pub check: CheckName,
    /// The rule, with its source.
    pub rule: &'static str,
    /// A description of the change.
    pub description: String,
}

/// An event that a node has received, and its effects.
#[derive(Debug)]
pub struct HandledEvent {
    /// The time at which the node received the event.
    pub time: ScenarioTime,
    /// The sequence number of the node's first trace event that can belong to this one.
    pub first_seq: u32,
    /// The line that the node received.
    pub input: String,
    /// The JSON objects that it wrote, separated by spaces.
    pub output: String,
    /// Its state afterwards, or `None` if it has failed or does not report its state.
    pub state: Option<RaftSummary>,
    /// The names of its pending timers afterwards, or `None` if the process ended before its last action.
    pub timers: Option<Vec<String>>,
    /// The change for which the node was stopped, if any.
    pub rejected_change: Option<RejectedChange>,
}

#[derive(Default)]
struct NodeJournal {
    events: VecDeque<HandledEvent>,
    bytes: usize,
}

/// The latest events of each node in one run. Clones share them.
#[derive(Clone, Default)]
pub struct EventJournal {
    nodes: Arc<Mutex<BTreeMap<HostId, NodeJournal>>>,
    has_timeout: Arc<AtomicBool>,
}

impl EventJournal {
    /// Removes and returns the events of each node, in order.
    pub fn take(&self) -> BTreeMap<HostId, Vec<HandledEvent>> {
        let nodes = std::mem::take(&mut *lock(&self.nodes));
        nodes
            .into_iter()
            .map(|(node, journal)| (node, journal.events.into()))
            .collect()
    }

    /// Returns whether a process has not responded in time. Any other reason to abort a run lies with the machine.
    pub fn has_timeout(&self) -> bool {
        self.has_timeout.load(Ordering::Relaxed)
    }

    /// Records that a process has not responded in time.
    pub(super) fn record_timeout(&self) {
        self.has_timeout.store(true, Ordering::Relaxed);
    }

    /// Adds an event that `host` is about to handle.
    pub(super) fn begin(&self, host: &Host, input: &str) {
        let first_seq = host.sim_state().recorder().with_events_since(0, |events| {
            let last = events.iter().rfind(|event| event.host == host.id());
            last.map_or(0, |event| event.seq + 1)
        });

        let mut nodes = lock(&self.nodes);
        let journal = nodes.entry(host.id()).or_default();
        if let Some(previous) = journal.events.back() {
            journal.bytes += previous.text_bytes();
        }
        while journal.bytes > MAX_BYTES_PER_NODE
            && let Some(oldest) = journal.events.pop_front()
        {
            journal.bytes -= oldest.text_bytes();
        }

        journal.events.push_back(HandledEvent {
            time: host.scenario_time(),
            first_seq,
            input: input.to_owned(),
            output: String::new(),
            state: None,
            timers: None,
            rejected_change: None,
        });
    }

    /// Completes the event that `host` is handling.
    pub(super) fn update(&self, host: &Host, change: impl FnOnce(&mut HandledEvent)) {
        let mut nodes = lock(&self.nodes);
        let current = nodes.get_mut(&host.id()).and_then(|journal| journal.events.back_mut());
        change(current.expect("`begin` is called first"));
    }
}

impl HandledEvent {
    fn text_bytes(&self) -> usize {
        let timer_bytes: usize = self.timers.iter().flatten().map(String::len).sum();
        self.input.len() + self.output.len() + timer_bytes
    }
}
