//! Counts coverage points from the trace, the history and the active faults.
//!
//! If a system does not report roles, its leader is the last node that has acknowledged a write as one.

use super::fault_spans::{FaultSpan, fault_spans};
use super::history_coverage_points::ClientCoverage;
use crate::cluster_state::{ClusterState, Configuration, NodeState, reports_roles};
use litemap::LiteMap;
use schism_checks::history::History;
use schism_checks::split_brain::writes_of_leaders;
use schism_faults::active_faults::{ActiveFaults, affected_links};
use schism_faults::schedule::FaultKind;
use schism_scenario::CoveragePoint;
use schism_sim::sim::SimulationSpec;
use schism_trace::{DropReason, Event, EventKind, HostId, HostSet, KeyScope, MessageId, MessageKind, Role, Trace, rng};
use std::collections::BTreeMap;

/// Returns the hit count of every coverage point. It is 0 for those that neither the trace nor the history shows, such as
/// [`CoveragePoint::NodeStopped`].
pub(crate) fn count_coverage_points(
    spec: &SimulationSpec,
    trace: &Trace,
    history: &History,
    rejects_writes_at_followers: bool,
) -> BTreeMap<CoveragePoint, u64> {
    let mut tracker = CoverageTracker::new(spec, trace);
    let has_roles = reports_roles(trace);
    // Reported roles replace what the writes imply, so no forwarding needs to be detected.
    let only_leaders_acknowledge = has_roles || rejects_writes_at_followers || trace.nodes == 1;
    let writes = writes_of_leaders(history, trace, only_leaders_acknowledge).unwrap_or_default();
    let mut client_coverage = ClientCoverage::new(trace.nodes, &writes);

    for event in &trace.events {
        let earlier_leader = client_coverage.leader();
        client_coverage.observe(event);

        // Without role events, the tracker is given the leader that the clients' acknowledgements imply.
        if !has_roles {
            tracker.inferred_leader = match client_coverage.leader() {
                // A crash ends a leadership, but must still count as the crash of a leader.
                None if event.kind == EventKind::Crash => earlier_leader,
                current_leader => current_leader,
            };
        }
        tracker.observe(event);
    }

    tracker.counts.extend(client_coverage.into_counts());
    tracker.counts
}

struct CoverageTracker<'a> {
    spec: &'a SimulationSpec,
    active: ActiveFaults,
    spans: LiteMap<usize, FaultSpan>,
    /// The state before the event that is being observed.
    cluster: ClusterState,
    /// The leader of a system that reports no roles.
    inferred_leader: Option<HostId>,
    /// The candidates of each term.
    candidates: BTreeMap<u64, HostSet>,
    /// The highest index that any node has known to be committed.
    commit_index: u64,
    /// For each node, the first message that it sent in each term, by number and with that term.
    first_messages: Vec<Vec<(u32, u64)>>,
    receiving_snapshot: HostSet,
    used_disk: HostSet,
    powered_off: HostSet,
    wiped: HostSet,
    /// The wiped nodes that have not learned of a commit since.
    rejoining: HostSet,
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
            cluster: ClusterState::new(trace),
            inferred_leader: None,
            candidates: BTreeMap::new(),
            commit_index: 0,
            first_messages: vec![Vec::new(); trace.nodes + 1],
            receiving_snapshot: HostSet::EMPTY,
            used_disk: HostSet::EMPTY,
            powered_off: HostSet::EMPTY,
            wiped: HostSet::EMPTY,
            rejoining: HostSet::EMPTY,
            counts,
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

    fn is_leader(&self, host: HostId) -> bool {
        self.inferred_leader == Some(host) || self.cluster.node(host).is_leader()
    }

    fn leaders(&self) -> impl Iterator<Item = (HostId, &NodeState)> {
        self.cluster.iter().filter(|(id, _)| self.is_leader(*id))
    }

    fn has_partition(&self) -> bool {
        self.active
            .active_indices()
            .any(|fault| self.spec.schedule.faults[fault as usize].kind.is_partition())
    }

    fn is_joint(&self) -> bool {
        self.cluster
            .nodes()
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

    /// Returns whether `partition` leaves `n1` in contact with exactly half of the cluster, itself included.
    fn splits_in_half(&self, partition: &FaultKind) -> bool {
        let topology = &self.spec.topology;
        let cut_links = affected_links(partition, topology, None);
        let unreachable = topology
            .node_ids()
            .filter(|node| cut_links.contains(&(HostId(1), *node)));
        2 * unreachable.count() == topology.node_count
    }

    fn observe(&mut self, event: &Event) {
        match event.kind {
            EventKind::FaultStart { fault, .. } => {
                self.active.start(fault, self.spans[&(fault as usize)].role_holders);
                self.on_fault_started(fault);
            }
            EventKind::FaultEnd { fault } => self.active.end(fault),
            EventKind::Drop { reason, .. } => {
                self.hit_if(
                    reason == DropReason::Partition,
                    CoveragePoint::MessageDroppedByPartition,
                );
                self.hit_if(reason == DropReason::Loss, CoveragePoint::MessageLost);
            }
            _ if self.cluster.is_node(event.host) => self.observe_node(event),
            _ => {}
        }
        self.cluster.apply(event);
    }

    fn observe_node(&mut self, event: &Event) {
        let host = event.host;
        match event.kind {
            EventKind::Role {
                role: Role::Candidate,
                term,
                ..
            } => self.on_candidacy(host, term),
            EventKind::Role {
                role: Role::Leader,
                scope,
                ..
            } => self.on_election(host, scope),
            EventKind::Members {
                voters,
                joint,
                learners,
                ..
            } => {
                let members = Configuration {
                    voters,
                    joint,
                    learners,
                };
                self.on_members(host, members);
            }

            EventKind::Send {
                message,
                class,
                payload,
                ..
            } => self.on_send(host, message, class, payload),
            EventKind::Deliver { message, class, .. } => self.on_delivery(host, message, class),

            EventKind::Commit { upto } => {
                self.commit_index = self.commit_index.max(upto.index);
                self.hit_if(self.rejoining.contains(host), CoveragePoint::NodeWithNewDiskRejoined);
                self.rejoining.remove(host);
            }
            EventKind::Truncate { .. } => self.hit(CoveragePoint::EntriesTruncated),
            EventKind::SnapshotInstalled { .. } => self.on_snapshot_installed(host),
            EventKind::JournalCompacted => self.hit(CoveragePoint::JournalCompacted),

            EventKind::Sync { .. } => self.used_disk.insert(host),
            EventKind::PowerOff { lost } => self.on_power_off(host, lost),
            EventKind::Wipe => self.on_wipe(host),

            EventKind::Start => self.powered_off.remove(host),
            EventKind::Crash => {
                self.hit_if(self.is_leader(host), CoveragePoint::LeaderCrashed);
                self.receiving_snapshot.remove(host);
            }
            EventKind::Pause => self.hit_if(self.is_leader(host), CoveragePoint::LeaderPaused),
            _ => {}
        }
    }

    fn on_fault_started(&mut self, fault: u32) {
        let kind = &self.spec.schedule.faults[fault as usize].kind;
        if kind.is_partition() {
            let is_mid_commit = self
                .leaders()
                .any(|(id, node)| node.last_index() > node.last_commit_index && self.is_partitioned_from_majority(id));
            self.hit_if(is_mid_commit, CoveragePoint::LeaderPartitionedMidCommit);
            self.hit_if(self.is_joint(), CoveragePoint::JointConfigDuringPartition);
        }

        if matches!(kind, FaultKind::Partition(_)) {
            self.hit_if(self.splits_in_half(kind), CoveragePoint::ClusterSplitInHalf);
        }

        if matches!(kind, FaultKind::Clock { .. }) {
            let is_skewed = self
                .leaders()
                .any(|(id, _)| self.active.clock_state(id) != Default::default());
            self.hit_if(is_skewed, CoveragePoint::ClockWrongOnLeader);
        }
    }

    fn on_candidacy(&mut self, host: HostId, term: u64) {
        let candidates = self.candidates.entry(term).or_default();
        let is_new = !candidates.contains(host);
        candidates.insert(host);

        let is_second = is_new && candidates.len() == 2;
        self.hit_if(is_second, CoveragePoint::SplitVote);
    }

    fn on_election(&mut self, host: HostId, scope: KeyScope) {
        let node = self.cluster.node(host);
        let leads_scope = |node: &NodeState| node.role_in(scope) == Some(Role::Leader);
        if leads_scope(node) {
            return;
        }

        let has_other_leader = self.cluster.nodes().iter().any(leads_scope);
        let has_learner = node.members.is_some_and(|members| !members.learners.is_empty());
        // Raft paper, figure 8.
        let has_uncommitted_entries = node.last_index() > self.commit_index;
        let is_during_install = !self.receiving_snapshot.is_empty();

        self.hit_if(has_other_leader, CoveragePoint::TwoLeadersAtOnce);
        self.hit_if(has_learner, CoveragePoint::ElectionWithLearner);
        self.hit_if(
            has_uncommitted_entries,
            CoveragePoint::LeaderElectedWithUncommittedEntries,
        );
        self.hit_if(is_during_install, CoveragePoint::ElectionDuringSnapshotInstall);
        self.hit_if(self.wiped.contains(host), CoveragePoint::NodeWithNewDiskElected);
    }

    fn on_members(&mut self, host: HostId, members: Configuration) {
        let before = self.cluster.node(host).members;
        let has_other_voters =
            before.is_some_and(|before| before.voters != members.voters || before.joint != members.joint);
        self.hit_if(has_other_voters && self.is_leader(host), CoveragePoint::MembersChanged);

        self.hit_if(
            !members.joint.is_empty() && self.has_partition(),
            CoveragePoint::JointConfigDuringPartition,
        );

        let nodes = members.voters.union(members.joint).union(members.learners);
        self.hit_if(nodes != self.spec.topology.all_nodes(), CoveragePoint::NodeRemoved);
    }

    fn on_send(&mut self, host: HostId, message: MessageId, class: MessageKind, payload: u64) {
        // The only other request of this class is empty.
        let is_transfer = class == MessageKind::Other && payload != rng::hash_bytes(0, &[]);
        self.hit_if(is_transfer, CoveragePoint::LeadershipTransferRequested);

        let term = saved_term(self.cluster.node(host));
        let first_messages = &mut self.first_messages[host.index()];
        if first_messages.last().is_none_or(|(_, last_term)| *last_term != term) {
            first_messages.push((message.number, term));
        }
    }

    fn on_delivery(&mut self, host: HostId, message: MessageId, class: MessageKind) {
        match class {
            MessageKind::InstallSnapshot => self.receiving_snapshot.insert(host),
            MessageKind::AppendEntries | MessageKind::Heartbeat => {
                self.hit_if(self.is_stale(message, host), CoveragePoint::AppendFromEarlierTerm)
            }
            MessageKind::Vote => self.hit_if(self.is_stale(message, host), CoveragePoint::VoteRequestFromEarlierTerm),
            _ => {}
        }
    }

    /// Returns whether `receiver` has a later term than the sender of `message` had when it sent it.
    fn is_stale(&self, message: MessageId, receiver: HostId) -> bool {
        let Some(first_messages) = self.first_messages.get(message.host.index()) else {
            return false;
        };
        let sent = first_messages.iter().rfind(|(number, _)| *number <= message.number);
        sent.is_some_and(|(_, term)| *term < saved_term(self.cluster.node(receiver)))
    }

    fn on_snapshot_installed(&mut self, host: HostId) {
        self.receiving_snapshot.remove(host);
        self.hit(CoveragePoint::SnapshotInstalled);

        let newest = self.leaders().find_map(|(_, node)| node.members);
        let is_learner = newest.is_some_and(|members| !members.voters.union(members.joint).contains(host));
        self.hit_if(is_learner, CoveragePoint::LearnerBySnapshot);
    }

    fn on_power_off(&mut self, host: HostId, lost_writes: u32) {
        if lost_writes > 0 {
            self.hit(CoveragePoint::PowerLostBeforeSync);
            self.used_disk.insert(host);
        }
        if self.used_disk.contains(host) {
            self.powered_off.insert(host);
        }

        let members = self.spec.topology.member_nodes();
        let off = self.powered_off.intersection(members);
        let majority = members.len() / 2 + 1;
        self.hit_if(
            off.contains(host) && off.len() == majority,
            CoveragePoint::PowerLostOnMajority,
        );
    }

    fn on_wipe(&mut self, host: HostId) {
        self.wiped.insert(host);
        self.rejoining.insert(host);

        let is_majority = self.wiped.is_majority_of(self.spec.topology.member_nodes());
        self.hit_if(is_majority, CoveragePoint::MajorityOfDisksReplaced);
    }
}

/// Returns the term of the node's vote, which it saves before it acts in that term.
fn saved_term(node: &NodeState) -> u64 {
    node.vote.map_or(0, |vote| vote.term)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::RunPlan;
    use schism_trace::time::ScenarioTime;

    #[test]
    fn node_that_gives_up_one_shard_still_leads_the_other() {
        let report = |role, shard| EventKind::Role {
            role,
            scope: KeyScope::Shard(shard),
            term: 1,
        };
        let events = [
            (HostId(1), report(Role::Leader, 0)),
            (HostId(1), report(Role::Leader, 1)),
            (HostId(1), report(Role::Follower, 1)),
            (HostId(2), report(Role::Leader, 0)),
            (HostId(1), EventKind::Crash),
        ];
        let events = (0..).zip(events).map(|(seq, (host, kind))| Event {
            time: ScenarioTime::from_millis(seq.into()),
            host,
            seq,
            kind,
        });
        let trace = Trace {
            nodes: 5,
            events: events.collect(),
            ..Trace::default()
        };
        let spec = schism_scenario::load("split-brain").unwrap().generate(0).unwrap();

        let counts = count_coverage_points(&RunPlan::new(&spec).spec, &trace, &History::default(), false);
        assert_eq!(counts[&CoveragePoint::TwoLeadersAtOnce], 1);
        assert_eq!(counts[&CoveragePoint::LeaderCrashed], 1);
    }
}
