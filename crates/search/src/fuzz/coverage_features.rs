//! Extracts coverage features from a run.
//!
//! A feature is a hash of something that happened in the run. Features are coarse enough that most runs produce no new
//! ones, but fine enough to distinguish rare combinations of roles, logs and faults. The kinds are:
//!
//! * A significant event together with the cluster state. The state consists of the active fault families and, for each
//!   node, its role, whether it is running, and how its log compares with the longest log and the commit index. Node
//!   identities are ignored.
//! * Two consecutive significant events on one node, with the time between them rounded to a power of two.
//! * A pair of coverage points ([`schism::scenario::CoveragePoint`]) with their hit counts.
//! * A near miss: an entry committed with at most one spare replica, an acknowledgement from a deposed leader, or a
//!   power loss with unsynced writes.
//! * A coverage point, a program's assertion that was met, or the shape of a line of its output.

use schism::rng;
use schism::run::CompletedRun;
use schism::trace::{Event, EventKind, MessageKind, Role};
use schism_core::fault::definition::FaultFamily;
use std::collections::{BTreeMap, BTreeSet};

/// The features of a run, each with a description if a reader would want to know of it.
pub(super) type RunFeatures = BTreeMap<u64, Option<String>>;

/// Returns the features of a run.
pub(super) fn extract_features(run: &CompletedRun) -> RunFeatures {
    let nodes = vec![NodeState::default(); run.trace.nodes + 1];
    let mut collector = FeatureCollector { run, nodes, active_faults: Vec::new(), features: BTreeSet::new() };
    run.trace.events.iter().for_each(|event| collector.observe(event));
    let mut features: RunFeatures =
        collector.features.into_iter().chain(coverage_pairs(run)).map(|f| (f, None)).collect();
    let points = run.outcome.coverage.iter().filter(|(_, count)| **count > 0).map(|(point, _)| point.name().to_owned());
    let met = run.outcome.sometimes.iter().filter(|(_, count)| **count > 0).map(|(message, _)| message.clone());
    features.extend(points.chain(met).map(|name| (rng::hash_bytes(1, name.as_bytes()), Some(name))));
    for line in &run.program_output.lines {
        features
            .entry(schism_core::host::program_output::line_shape(&line.text))
            .or_insert_with(|| Some(line.text.clone()));
    }
    features
}

/// Returns a hash for each pair of coverage points hit in a run. Hit counts are bucketed as 1, 2, or more.
fn coverage_pairs(run: &CompletedRun) -> Vec<u64> {
    let occurred = run.outcome.coverage.iter().filter(|(_, count)| **count > 0);
    let occurred: Vec<(u64, u64)> = occurred.map(|(point, count)| (*point as u64, (*count).min(3))).collect();
    let pairs = occurred
        .iter()
        .flat_map(|first| occurred.iter().filter(move |second| first.0 <= second.0).map(move |second| (first, second)));
    pairs
        .map(|(first, second)| rng::hash(FeatureKind::CoveragePair as u64, &[first.0, first.1, second.0, second.1]))
        .collect()
}

/// The hash seed that separates the kinds of feature.
#[derive(Clone, Copy)]
enum FeatureKind {
    State,
    EventPair,
    CoveragePair,
    NearMiss,
}

/// The state of a node, reconstructed from the trace.
#[derive(Clone, Default)]
struct NodeState {
    role: u64,
    term: u64,
    last_index: u64,
    commit_index: u64,
    is_down: bool,
    is_paused: bool,
    is_receiving_snapshot: bool,
    /// The code and time, in nanoseconds, of the node's last significant event.
    previous_event: (u64, u64),
}

struct FeatureCollector<'a> {
    run: &'a CompletedRun,
    nodes: Vec<NodeState>,
    active_faults: Vec<u32>,
    features: BTreeSet<u64>,
}

/// Returns the number of bits needed to represent `number`, which is 0 if `number` is 0.
fn bit_length(number: u64) -> u64 {
    u64::from(u64::BITS - number.leading_zeros())
}

fn role_code(role: Role) -> u64 {
    match role {
        Role::Follower => 0,
        Role::Candidate => 1,
        Role::Leader => 2,
    }
}

impl FeatureCollector<'_> {
    fn add_feature(&mut self, kind: FeatureKind, parts: &[u64]) {
        self.features.insert(rng::hash(kind as u64, parts));
    }

    fn observe(&mut self, event: &Event) {
        match event.kind {
            EventKind::FaultStart { fault, .. } => self.active_faults.push(fault),
            EventKind::FaultEnd { fault } => self.active_faults.retain(|active| *active != fault),
            _ if (1..self.nodes.len()).contains(&event.host.index()) => self.observe_node_event(event),
            _ => {}
        }
    }

    fn observe_node_event(&mut self, event: &Event) {
        let at = event.host.index();
        let node = &mut self.nodes[at];
        // The event's code, or `None` if the event is not significant.
        let event_code = match event.kind {
            EventKind::Role { role, term, .. } => {
                node.role = role_code(role);
                node.term = node.term.max(term);
                Some(1 + node.role)
            }
            EventKind::Vote { term, committed, .. } => {
                node.term = node.term.max(term);
                Some(if committed { 4 } else { 5 })
            }
            EventKind::Append { at, .. } => {
                node.last_index = at.index;
                None
            }
            EventKind::Commit { upto } => {
                node.commit_index = node.commit_index.max(upto.index);
                self.add_commit_near_miss(at);
                None
            }
            EventKind::Truncate { from } => {
                node.last_index = from.saturating_sub(1);
                Some(6)
            }
            EventKind::Purge { .. } => Some(7),
            EventKind::SnapshotBuilt { .. } => Some(8),
            EventKind::SnapshotInstalled { upto, .. } => {
                node.is_receiving_snapshot = false;
                node.last_index = node.last_index.max(upto.map_or(0, |upto| upto.index));
                node.commit_index = node.commit_index.max(upto.map_or(0, |upto| upto.index));
                Some(9)
            }
            EventKind::Deliver { class: MessageKind::InstallSnapshot, .. } => {
                (!std::mem::replace(&mut node.is_receiving_snapshot, true)).then_some(10)
            }
            EventKind::Crash => {
                (node.is_down, node.is_receiving_snapshot) = (true, false);
                Some(11)
            }
            EventKind::Start => {
                (node.is_down, node.role) = (false, 0);
                Some(12)
            }
            EventKind::Pause => {
                node.is_paused = true;
                Some(13)
            }
            EventKind::Resume => {
                node.is_paused = false;
                Some(14)
            }
            EventKind::PowerOff { lost } => Some(15 + bit_length(u64::from(lost)).min(4)),
            EventKind::Members { joint, .. } => Some(if joint.is_empty() { 20 } else { 21 }),
            EventKind::Acknowledge { term, .. } => {
                self.add_acknowledgement_near_miss(at, term);
                None
            }
            EventKind::Discard { .. } => Some(22),
            _ => None,
        };
        if let Some(kind) = event_code {
            self.add_state_features(at, kind);
            let (previous, previous_ns) = std::mem::replace(&mut self.nodes[at].previous_event, (kind, event.t_ns));
            let gap = bit_length((event.t_ns - previous_ns) / 1_000_000);
            self.add_feature(FeatureKind::EventPair, &[previous, kind, gap]);
        }
    }

    /// Returns the active fault families as a bit set.
    fn active_families(&self) -> u64 {
        let faults = self.run.plan.faults();
        self.active_faults.iter().filter_map(|fault| faults.get(*fault as usize)).fold(0, |bits, fault| {
            bits | match fault.kind.descriptor().family {
                FaultFamily::Partition => 1,
                FaultFamily::Delay => 2,
                FaultFamily::Messages => 4,
                FaultFamily::Process => 8,
                FaultFamily::Disk => 16,
                FaultFamily::Clock => 32,
                FaultFamily::Members => 64,
            }
        })
    }

    /// Adds the features for an event on a node, combined with the cluster state.
    fn add_state_features(&mut self, index: usize, event_code: u64) {
        let max_term = self.nodes.iter().map(|node| node.term).max().unwrap_or(0);
        let max_last_index = self.nodes.iter().map(|node| node.last_index).max().unwrap_or(0);
        let committed = self.nodes.iter().map(|node| node.commit_index).max().unwrap_or(0);
        let encode_state = |node: &NodeState| {
            let status =
                u64::from(node.is_down) + 2 * u64::from(node.is_paused) + 4 * u64::from(node.is_receiving_snapshot);
            let term = (max_term - node.term).min(2);
            // Classify the log as behind, at or ahead of the commit index.
            let log = match node.last_index.cmp(&committed) {
                std::cmp::Ordering::Less => 1 + u64::from(committed - node.last_index > 20),
                std::cmp::Ordering::Equal => 0,
                std::cmp::Ordering::Greater => 3,
            };
            node.role + 4 * term + 16 * log + 64 * status + 1024 * u64::from(node.last_index == max_last_index)
        };
        // Keep less detail about the other nodes, or every run would yield new features.
        let summarize = |node: &NodeState| {
            let stopped = u64::from(node.is_down || node.is_paused);
            u64::from(node.role == 2) + 2 * u64::from(node.last_index < committed) + 4 * stopped
        };
        let others = self.nodes.iter().enumerate().skip(1).filter(|(other, _)| *other != index);
        let others: BTreeSet<u64> = others.map(|(_, node)| summarize(node)).collect();
        let mut parts = vec![event_code, encode_state(&self.nodes[index])];
        parts.extend(others);
        self.add_feature(FeatureKind::State, &parts);
        let (families, own_state) = (self.active_families(), parts[1]);
        self.add_feature(FeatureKind::State, &[u64::MAX, event_code, own_state, families]);
    }

    /// Adds a feature when a leader commits an entry. The feature records how many replicas hold the entry in excess of
    /// a quorum, and how many of the replicas that hold it are crashed or paused.
    fn add_commit_near_miss(&mut self, index: usize) {
        let node = &self.nodes[index];
        if node.role != 2 {
            return;
        }
        let holders = self.nodes.iter().skip(1).filter(|other| other.last_index >= node.commit_index);
        let stopped = holders.clone().filter(|holder| holder.is_down || holder.is_paused).count() as u64;
        let spare = (holders.count() as u64 + 8).saturating_sub(self.nodes.len() as u64 / 2 + 1);
        let families = self.active_families();
        self.add_feature(FeatureKind::NearMiss, &[1, spare, stopped, families]);
    }

    /// Adds a feature if a leader acknowledges a write while a newer term or another leader exists.
    fn add_acknowledgement_near_miss(&mut self, index: usize, term: u64) {
        let newer = self.nodes.iter().filter(|node| node.term > term).count() as u64;
        let other_leaders =
            self.nodes.iter().enumerate().filter(|(other, node)| *other != index && node.role == 2).count() as u64;
        if newer + other_leaders > 0 {
            let families = self.active_families();
            self.add_feature(FeatureKind::NearMiss, &[2, newer, other_leaders, families]);
        }
    }
}
