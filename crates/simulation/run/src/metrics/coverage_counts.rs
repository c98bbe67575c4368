//! Counts coverage points from the trace, the history and the active faults.
//!
//! If a system does not report roles, the last node to acknowledge a write is treated as the leader.

use super::fault_spans::{FaultSpan, fault_spans};
use super::history_coverage_points::ClientCoverage;
use litemap::LiteMap;
use schism_checks::history::History;
use schism_faults::active_faults::ActiveFaults;
use schism_faults::schedule::FaultKind;
use schism_scenario::CoveragePoint;
use schism_sim::sim::SimulationSpec;
use schism_trace::{Event, EventKind, HostId, HostSet, KeyScope, MessageKind, Role, Trace};
use std::collections::BTreeMap;

/// The coverage points that only the events of a replicated log can reveal.
pub(crate) const LOG_POINTS: [CoveragePoint; 8] = [
    CoveragePoint::LeaderPartitionedMidCommit,
    CoveragePoint::SplitVote,
    CoveragePoint::EntriesTruncated,
    CoveragePoint::SnapshotInstalled,
    CoveragePoint::ElectionDuringSnapshotInstall,
    CoveragePoint::MembersChanged,
    CoveragePoint::JointConfigDuringPartition,
    CoveragePoint::LearnerBySnapshot,
];

/// Returns the hit count of every coverage point, including those with no hits. [`CoveragePoint::NodeStopped`] is left
/// to the caller, because the trace does not show why a process ended.
pub(crate) fn count_coverage_points(
    spec: &SimulationSpec,
    trace: &Trace,
    history: &History,
) -> BTreeMap<CoveragePoint, u64> {
    let mut tracker = CoverageTracker::new(spec, trace);
    let has_roles = trace
        .events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Role { .. }));
    let mut client_coverage = ClientCoverage::new(trace.nodes, history);

    for event in &trace.events {
        let earlier_leader = client_coverage.leader();
        client_coverage.observe(event);

        // Without role events, the tracker is given the leader that the clients' acknowledgements imply.
        if !has_roles {
            let leader = match client_coverage.leader() {
                // A crash ends a leadership, but must still count as the crash of a leader.
                None if event.kind == EventKind::Crash => earlier_leader,
                current_leader => current_leader,
            };
            tracker.set_only_leader(leader);
        }
        tracker.observe(event);
    }

    tracker.counts.extend(client_coverage.into_counts());
    tracker.counts
}

#[derive(Clone, Default)]
struct NodeState {
    is_leader: bool,
    /// The keys for which the node last became leader.
    scope: Option<KeyScope>,
    /// The last log index.
    last_index: u64,
    commit_index: u64,
    is_receiving_snapshot: bool,
    has_used_disk: bool,
    is_powered_off: bool,
    /// The latest configuration in the node's log.
    members: Option<Configuration>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Configuration {
    voters: HostSet,
    /// The second set of voters, which is empty unless the configuration is joint.
    joint: HostSet,
}

struct CoverageTracker<'a> {
    spec: &'a SimulationSpec,
    active: ActiveFaults,
    spans: LiteMap<usize, FaultSpan>,
    nodes: Vec<NodeState>,
    candidates: BTreeMap<u64, HostSet>,
    counts: BTreeMap<CoveragePoint, u64>,
}

impl<'a> CoverageTracker<'a> {
    fn new(spec: &'a SimulationSpec, trace: &Trace) -> CoverageTracker<'a> {
        let mut counts = BTreeMap::new();
        for point in CoveragePoint::ALL {
            counts.insert(*point, 0);
        }
        CoverageTracker {
            spec,
            active: spec
                .initial_fault_state()
                .expect("the schedule was validated before the run"),
            spans: fault_spans(trace),
            nodes: vec![NodeState::default(); trace.nodes + 1],
            candidates: BTreeMap::new(),
            counts,
        }
    }

    fn set_only_leader(&mut self, leader: Option<HostId>) {
        for (id, node) in self.node_ids().zip(&mut self.nodes[1..]) {
            node.is_leader = leader == Some(id);
        }
    }

    fn hit(&mut self, point: CoveragePoint) {
        *self.counts.entry(point).or_default() += 1;
    }

    fn hit_if(&mut self, occurred: bool, point: CoveragePoint) {
        if occurred {
            self.hit(point);
        }
    }

    fn node_ids(&self) -> impl Iterator<Item = HostId> + use<> {
        (1..self.nodes.len() as u16).map(HostId)
    }

    fn has_partition(&self) -> bool {
        self.active
            .active_indices()
            .any(|fault| self.spec.schedule.faults[fault as usize].kind.is_partition())
    }

    fn is_joint(&self) -> bool {
        self.nodes
            .iter()
            .any(|node| node.members.is_some_and(|members| !members.joint.is_empty()))
    }

    /// Returns `true` if `host` is partitioned from a majority in at least one direction.
    fn is_partitioned_from_majority(&self, host: HostId) -> bool {
        let members = self.spec.topology.member_nodes();
        let others = members.iter().filter(|other| *other != host);
        let unreachable = others
            .filter(|other| {
                self.active.link_state(host, *other).partitioned || self.active.link_state(*other, host).partitioned
            })
            .count();
        2 * unreachable > members.len()
    }

    fn observe(&mut self, event: &Event) {
        match event.kind {
            EventKind::FaultStart { fault, .. } => {
                self.active.start(fault, self.spans[&(fault as usize)].role_holders);
                self.on_fault_started(fault);
            }
            EventKind::FaultEnd { fault } => self.active.end(fault),
            _ if self.nodes.get(event.host.index()).is_some() && event.host != HostId::WORLD => {
                self.observe_node(event)
            }
            _ => {}
        }
    }

    fn on_fault_started(&mut self, fault: u32) {
        let kind = &self.spec.schedule.faults[fault as usize].kind;
        if kind.is_partition() {
            let mid_commit = |host: &HostId| {
                let node = &self.nodes[host.index()];
                node.is_leader && node.last_index > node.commit_index && self.is_partitioned_from_majority(*host)
            };
            let occurred = self.node_ids().any(|host| mid_commit(&host));
            self.hit_if(occurred, CoveragePoint::LeaderPartitionedMidCommit);
            self.hit_if(self.is_joint(), CoveragePoint::JointConfigDuringPartition);
        }

        if matches!(kind, FaultKind::Clock { .. }) {
            let is_skewed = |host: HostId| self.active.clock_state(host) != Default::default();
            let occurred = self
                .node_ids()
                .any(|host| self.nodes[host.index()].is_leader && is_skewed(host));
            self.hit_if(occurred, CoveragePoint::ClockWrongOnLeader);
        }
    }

    fn on_power_off(&mut self, index: usize, lost_writes: u32) {
        self.hit_if(lost_writes > 0, CoveragePoint::PowerLostBeforeSync);

        let node = &mut self.nodes[index];
        node.has_used_disk |= lost_writes > 0;
        node.is_powered_off = node.has_used_disk;

        let members = self.spec.topology.member_nodes();
        let off: HostSet = members
            .iter()
            .filter(|member| self.nodes[member.index()].is_powered_off)
            .collect();
        let majority = members.len() / 2 + 1;
        self.hit_if(
            off.contains(HostId(index as u16)) && off.len() == majority,
            CoveragePoint::PowerLostOnMajority,
        );
    }

    fn on_role(&mut self, host: HostId, role: Role, term: u64, scope: KeyScope) {
        if role == Role::Candidate {
            let candidates = self.candidates.entry(term).or_default();
            let is_new = !candidates.contains(host);
            candidates.insert(host);
            let is_second = is_new && candidates.len() == 2;
            self.hit_if(is_second, CoveragePoint::SplitVote);
        }

        let index = host.index();
        let leads_scope = |node: &NodeState| node.is_leader && node.scope == Some(scope);
        if role == Role::Leader && !leads_scope(&self.nodes[index]) {
            self.hit_if(self.nodes.iter().any(leads_scope), CoveragePoint::TwoLeadersAtOnce);
            self.nodes[index].scope = Some(scope);

            let receiving = self.nodes.iter().any(|node| node.is_receiving_snapshot);
            self.hit_if(receiving, CoveragePoint::ElectionDuringSnapshotInstall);
        }
        self.nodes[index].is_leader = role == Role::Leader;
    }

    fn on_snapshot_installed(&mut self, host: HostId) {
        self.nodes[host.index()].is_receiving_snapshot = false;
        self.hit(CoveragePoint::SnapshotInstalled);

        let newest = self
            .nodes
            .iter()
            .filter(|node| node.is_leader)
            .find_map(|node| node.members);
        let is_learner = newest.is_some_and(|members| !members.voters.union(members.joint).contains(host));
        self.hit_if(is_learner, CoveragePoint::LearnerBySnapshot);
    }

    fn on_members(&mut self, index: usize, members: Configuration) {
        let before = self.nodes[index].members.replace(members);
        let changed = before.is_some_and(|before| before != members);
        self.hit_if(changed && self.nodes[index].is_leader, CoveragePoint::MembersChanged);

        self.hit_if(
            !members.joint.is_empty() && self.has_partition(),
            CoveragePoint::JointConfigDuringPartition,
        );
    }

    fn observe_node(&mut self, event: &Event) {
        let index = event.host.index();
        match event.kind {
            EventKind::Role { role, term, scope } => self.on_role(event.host, role, term, scope),
            EventKind::Append { at: position, .. } => self.nodes[index].last_index = position.index,
            EventKind::Commit { upto } => self.nodes[index].commit_index = upto.index,
            EventKind::Truncate { from } => {
                self.nodes[index].last_index = from.saturating_sub(1);
                self.hit(CoveragePoint::EntriesTruncated);
            }
            EventKind::Deliver {
                class: MessageKind::InstallSnapshot,
                ..
            } => self.nodes[index].is_receiving_snapshot = true,
            EventKind::SnapshotInstalled { .. } => self.on_snapshot_installed(event.host),
            EventKind::Sync { .. } => self.nodes[index].has_used_disk = true,
            EventKind::Start => self.nodes[index].is_powered_off = false,
            EventKind::PowerOff { lost } => self.on_power_off(index, lost),
            EventKind::Crash => {
                self.hit_if(self.nodes[index].is_leader, CoveragePoint::LeaderCrashed);
                self.nodes[index].is_leader = false;
                self.nodes[index].is_receiving_snapshot = false;
            }
            EventKind::Pause => self.hit_if(self.nodes[index].is_leader, CoveragePoint::LeaderPaused),
            EventKind::Members { voters, joint, .. } => self.on_members(index, Configuration { voters, joint }),
            _ => {}
        }
    }
}
