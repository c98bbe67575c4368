//! Steps: faults whose start, end and targets may depend on the course of a run.
//!
//! The steps of a list start in order, each relative to the one before it, and they may overlap. Property tests generate
//! and shrink such lists. A run records its steps as timed faults, so a replay does not depend on them.

use crate::effect::Members;
use crate::kinds::{
    Clock, CorruptFile, CorruptReads, Crash, DiskErrors, ElectionTimeout, FaultKind, FullDisk, Hold, Latency,
    LeadershipTransfer, Membership, Messages, OneWay, Partition, Pause, PowerLoss, SlowDisk, Wipe,
};
use crate::message_chaos::MessageChaos;
use crate::topology::{Target, Topology};
use crate::trigger::TriggerEvent;
use schism_disk::faults::Damage;
use schism_trace::{HostId, HostSet, MessageKind};
use serde::{Deserialize, Serialize};

const PPM_PER_PERCENT: u32 = 10_000;

/// One thing that happens to a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// When it starts.
    pub start: Start,
    /// What happens.
    pub action: Action,
    /// The nodes to which it happens.
    pub target: Nodes,
    /// When it ends.
    pub end: End,
}

/// The start of a step. A step that would start after the workload is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// So many milliseconds after the start of the previous step, or of the run.
    AfterMs(u64),
    /// So many milliseconds after the end of the previous step. This does not wait for a step that outlasts its successor.
    AfterPreviousEndMs(u64),
    /// At an event that follows the start of the previous step.
    At(Occurrence),
    /// At an event that follows the end of the previous step, which is awaited as for [`Start::AfterPreviousEndMs`].
    AfterPreviousEndAt(Occurrence),
}

/// The end of a step. Unless that is [`End::Never`], no step outlasts the workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// So many milliseconds after its start.
    AfterMs(u64),
    /// At an event that follows its start.
    At(Occurrence),
    /// When the next step starts.
    WithNextStep,
    /// When the workload ends, and the cluster must recover.
    WithWorkload,
    /// The cluster must recover although the fault remains.
    Never,
}

/// The next occurrence of an event on any node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occurrence {
    /// The event, which must be one that the trace records.
    pub event: TriggerEvent,
    /// The time after which the wait ends although the event has not occurred, in milliseconds.
    pub timeout_ms: u64,
    /// The further delay, in milliseconds.
    pub delay_ms: u64,
}

/// One node. A role stands for the node that has it when the step starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Node {
    /// The node with this index, modulo the size of the cluster. Index 0 is `n1`.
    Index(u16),
    /// The node that was elected last, or `n1` before the first election.
    Leader,
    /// The node that led before that one, or else the leader.
    FormerLeader,
    /// The node with this index among all but the leader, modulo their number.
    Follower(u16),
    /// The first of the requested learners, or else the first follower.
    Learner,
    /// The node of the last event at which a step has started, or else the leader.
    OfEvent,
    /// The first target of the previous step, or the leader in the first step.
    PreviousTarget,
}

/// A set of nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Nodes {
    /// One node.
    One(Node),
    /// The targets of the previous step, or the leader in the first step.
    SameAsPrevious,
    /// These nodes, which need not be distinct.
    Several(Vec<Node>),
    /// Every node but one.
    AllExcept(Node),
    /// As many followers as can fail, together with the leader, while a majority of the voters remains.
    SpareFollowers,
    /// Every node.
    All,
}

/// The links between the targets of a step and other hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Links {
    /// The hosts at the other end.
    pub peers: Peers,
    /// The direction of the affected messages.
    pub direction: Direction,
}

/// The hosts at the other end of [`Links`]. They never include the targets, unless all nodes are targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Peers {
    /// The other nodes.
    OtherNodes,
    /// The other nodes and the clients.
    AllHosts,
    /// The clients, which include the administrator.
    Clients,
    /// These nodes.
    Only(Nodes),
}

/// A direction, as the targets of a step see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// To and from the targets.
    Both,
    /// From the targets.
    Outgoing,
    /// To the targets.
    Incoming,
}

/// A random share of the messages on some links.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// The links.
    pub links: Links,
    /// The only kind of message that is affected, or `None` for all kinds. As in the Raft paper, heartbeats count as appends,
    /// even in a system that has separate messages for them.
    pub kind: Option<MessageKind>,
    /// The probability that such a message is affected, from 1 to 100.
    pub percent: u32,
}

/// What a step does to its targets. Each action becomes faults of one of the [kinds](crate::kinds).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// All messages are dropped.
    Partition(Links),
    /// Some messages are lost.
    Loss(Traffic),
    /// Some messages are delayed, so that later ones overtake them.
    Reordering {
        /// The messages.
        traffic: Traffic,
        /// The longest delay, in milliseconds.
        max_delay_ms: u64,
    },
    /// Some messages arrive twice.
    Duplication {
        /// The messages.
        traffic: Traffic,
        /// The longest delay of the copy, in milliseconds.
        max_delay_ms: u64,
    },
    /// All messages to and from these peers wait until the step ends.
    Hold(Peers),
    /// All messages to and from the peers take longer.
    Latency {
        /// The peers.
        peers: Peers,
        /// The extra delay in each direction, in milliseconds.
        extra_ms: u64,
    },
    /// The process crashes, and restarts at the end.
    Crash,
    /// The process is suspended.
    Pause,
    /// The clock runs fast or slow.
    Clock {
        /// The change of its rate, from -90 to 900, except 0.
        drift_percent: i64,
    },
    /// The election timer expires.
    ElectionTimeout,
    /// The leader is asked to hand over to the first target.
    LeadershipTransfer,
    /// The machine loses power, and restarts at the end. The fields are those of [`PowerLoss`].
    PowerLoss {
        /// Whether some unsynced writes reach the disk.
        torn: bool,
        /// The write or sync at which the power fails, or `None` if it fails at once.
        at_operation: Option<u64>,
        /// Whether `at_operation` counts from the next seek.
        from_seek: bool,
    },
    /// The disk returns errors.
    DiskErrors {
        /// The only write or sync that fails, or `None` if all operations fail.
        at_operation: Option<u64>,
    },
    /// The disk is full.
    FullDisk,
    /// Each sync takes longer.
    SlowDisk {
        /// The extra time, in milliseconds.
        extra_ms: u64,
    },
    /// Some reads from the disk return a flipped bit.
    CorruptReads {
        /// The probability of that, from 1 to 100.
        percent: u32,
    },
    /// The process crashes, and restarts at the end with damaged data.
    CorruptFile(Damage),
    /// The process crashes, and restarts at the end with an empty disk. The administrator then adds it again.
    NewDisk,
    /// The administrator makes the other nodes the only voters. At the end, the previous members are restored.
    RemoveVoters {
        /// The targets that stay as learners. The others leave the cluster.
        learners: Option<Nodes>,
    },
}

/// What the nodes of a step stand for when it starts.
#[derive(Debug, Clone, Copy)]
pub struct StepRoles<'a> {
    /// The hosts of the run.
    pub topology: &'a Topology,
    /// The members that the active faults request.
    pub members: Members,
    /// See [`Node::Leader`].
    pub leader: HostId,
    /// See [`Node::FormerLeader`].
    pub former_leader: HostId,
    /// See [`Node::OfEvent`].
    pub event_node: HostId,
    /// See [`Nodes::SameAsPrevious`].
    pub previous_targets: HostSet,
}

impl StepRoles<'_> {
    /// Returns the nodes that `nodes` stands for.
    pub fn resolve(&self, nodes: &Nodes) -> HostSet {
        let all = self.topology.all_nodes();
        match nodes {
            Nodes::One(node) => HostSet::singleton(self.resolve_node(*node)),
            Nodes::SameAsPrevious => self.previous_targets,
            Nodes::Several(nodes) => nodes.iter().map(|node| self.resolve_node(*node)).collect(),
            Nodes::AllExcept(node) => all.difference(HostSet::singleton(self.resolve_node(*node))),
            Nodes::SpareFollowers => {
                let minority_size = (self.members.voters.len() - 1) / 2;
                let followers = self.members.voters.difference(HostSet::singleton(self.leader)).iter();
                followers.take(minority_size.saturating_sub(1)).collect()
            }
            Nodes::All => all,
        }
    }

    fn resolve_node(&self, node: Node) -> HostId {
        let all = self.topology.all_nodes();
        let nth = |nodes: HostSet, index: u16| nodes.iter().nth(usize::from(index).checked_rem(nodes.len())?);

        let resolved = match node {
            Node::Index(index) => nth(all, index),
            Node::Follower(index) => nth(all.difference(HostSet::singleton(self.leader)), index),
            Node::Learner if self.members.learners.is_empty() => Some(self.resolve_node(Node::Follower(0))),
            Node::Learner => nth(self.members.learners, 0),
            Node::Leader => Some(self.leader),
            Node::FormerLeader => Some(self.former_leader),
            Node::OfEvent => Some(self.event_node),
            Node::PreviousTarget => nth(self.previous_targets, 0),
        };
        // A single node has no follower.
        resolved.unwrap_or(self.leader)
    }

    fn resolve_peers(&self, peers: &Peers, targets: HostSet) -> HostSet {
        let hosts = match peers {
            Peers::OtherNodes => self.topology.all_nodes(),
            Peers::AllHosts => self.topology.all_hosts(),
            Peers::Clients => self.topology.all_clients(),
            Peers::Only(nodes) => self.resolve(nodes),
        };

        // If all nodes are targets, the links among them are meant.
        if targets == self.topology.all_nodes() {
            hosts
        } else {
            hosts.difference(targets)
        }
    }

    /// Returns the senders and the receivers of each direction of `links`.
    fn directions(&self, links: &Links, targets: HostSet) -> Vec<(HostSet, HostSet)> {
        let peers = self.resolve_peers(&links.peers, targets);
        let mut directions = match links.direction {
            Direction::Outgoing => vec![(targets, peers)],
            Direction::Incoming => vec![(peers, targets)],
            // The links among the targets are already in the first direction.
            Direction::Both => vec![(targets, peers), (peers.difference(targets), targets)],
        };

        directions.retain(|(from, to)| !from.is_empty() && !to.is_empty());
        directions
    }

    fn names(&self, hosts: HostSet) -> Vec<Target> {
        hosts.iter().map(|host| self.topology.host_name(host).into()).collect()
    }

    fn partition(&self, links: &Links, targets: HostSet) -> Vec<FaultKind> {
        let directions = self.directions(links, targets);
        if let [(inside, outside), _] = directions[..]
            && inside.intersection(outside).is_empty()
        {
            let groups = vec![self.names(inside), self.names(outside)];
            return vec![Partition { groups }.into()];
        }

        let one_way = |(from, to)| OneWay {
            from: self.names(from),
            to: self.names(to),
        };
        directions.into_iter().map(one_way).map(FaultKind::from).collect()
    }

    fn message_faults(&self, traffic: &Traffic, targets: HostSet, chaos: MessageChaos) -> Vec<FaultKind> {
        let kinds = match traffic.kind {
            Some(MessageKind::AppendEntries) => vec![MessageKind::AppendEntries, MessageKind::Heartbeat],
            Some(MessageKind::AppendEntriesReply) => vec![MessageKind::AppendEntriesReply, MessageKind::HeartbeatReply],
            kind => kind.into_iter().collect(),
        };

        let mut faults = Vec::new();
        for (from, to) in self.directions(&traffic.links, targets) {
            let messages = Messages::between(self.names(from), self.names(to), chaos);
            faults.push(messages.with_kinds(kinds.clone()).into());
        }
        faults
    }

    /// Returns the fault that `create` makes of the two ends of the links to `peers`, unless there are none.
    fn two_way_fault(
        &self,
        peers: &Peers,
        targets: HostSet,
        create: &dyn Fn(Vec<Target>, Vec<Target>) -> FaultKind,
    ) -> Vec<FaultKind> {
        let peers = self.resolve_peers(peers, targets);
        if peers.is_empty() {
            return Vec::new();
        }
        vec![create(self.names(targets), self.names(peers))]
    }

    fn membership(&self, removed: HostSet, learners: Option<&Nodes>) -> Vec<FaultKind> {
        let voters = self.topology.member_nodes().difference(removed);
        if voters.is_empty() {
            return Vec::new();
        }

        let learners = learners.map_or(HostSet::EMPTY, |nodes| self.resolve(nodes).intersection(removed));
        let members = Membership::from_voters(self.names(voters)).with_learners(self.names(learners));
        vec![members.into()]
    }

    /// Returns the faults that carry out `action` on `targets`. There are none if the action would affect no link, or
    /// leave no voter.
    pub fn faults(&self, action: &Action, targets: HostSet) -> Vec<FaultKind> {
        if targets.is_empty() {
            return Vec::new();
        }

        let on_each = |create: &dyn Fn(Target) -> FaultKind| self.names(targets).into_iter().map(create).collect();
        match *action {
            Action::Partition(ref links) => self.partition(links, targets),
            Action::Loss(ref traffic) => {
                let chaos = MessageChaos {
                    loss_ppm: traffic.percent * PPM_PER_PERCENT,
                    ..MessageChaos::NONE
                };
                self.message_faults(traffic, targets, chaos)
            }
            Action::Reordering {
                ref traffic,
                max_delay_ms,
            } => {
                let chaos = MessageChaos {
                    reorder_ppm: traffic.percent * PPM_PER_PERCENT,
                    reorder_ms: max_delay_ms,
                    ..MessageChaos::NONE
                };
                self.message_faults(traffic, targets, chaos)
            }
            Action::Duplication {
                ref traffic,
                max_delay_ms,
            } => {
                let chaos = MessageChaos {
                    duplicate_ppm: traffic.percent * PPM_PER_PERCENT,
                    reorder_ms: max_delay_ms,
                    ..MessageChaos::NONE
                };
                self.message_faults(traffic, targets, chaos)
            }
            Action::Hold(ref peers) => self.two_way_fault(peers, targets, &|a, b| Hold { a, b }.into()),
            Action::Latency { ref peers, extra_ms } => {
                self.two_way_fault(peers, targets, &|a, b| Latency { a, b, extra_ms }.into())
            }
            Action::Crash => on_each(&|target| Crash { target }.into()),
            Action::Pause => on_each(&|target| Pause { target }.into()),
            Action::Clock { drift_percent } => {
                let drift_ppm = drift_percent * i64::from(PPM_PER_PERCENT);
                on_each(&|target| Clock::new(target).with_drift_ppm(drift_ppm).into())
            }
            Action::ElectionTimeout => on_each(&|target| ElectionTimeout { target }.into()),
            Action::LeadershipTransfer => {
                let target = self.names(targets).remove(0);
                vec![LeadershipTransfer { target }.into()]
            }
            Action::PowerLoss {
                torn,
                at_operation,
                from_seek,
            } => on_each(&|target| {
                FaultKind::PowerLoss(PowerLoss {
                    target,
                    torn,
                    at_operation,
                    from_seek,
                })
            }),
            Action::DiskErrors { at_operation } => on_each(&|target| DiskErrors { target, at_operation }.into()),
            Action::FullDisk => on_each(&|target| FullDisk { target }.into()),
            Action::SlowDisk { extra_ms } => on_each(&|target| SlowDisk { target, extra_ms }.into()),
            Action::CorruptReads { percent } => {
                let ppm = percent * PPM_PER_PERCENT;
                on_each(&|target| CorruptReads { target, ppm }.into())
            }
            Action::CorruptFile(damage) => on_each(&|target| CorruptFile::new(target).with_damage(damage).into()),
            Action::NewDisk => on_each(&|target| Wipe { target }.into()),
            Action::RemoveVoters { ref learners } => self.membership(targets, learners.as_ref()),
        }
    }
}

impl Action {
    /// Returns whether the action lets its targets go on working, but slowly or unreliably.
    pub fn degrades_service(&self) -> bool {
        use Action::*;
        match self {
            Loss(_) => !self.cuts_links(),
            Reordering { .. } | Duplication { .. } | Latency { .. } => true,
            Clock { .. } | SlowDisk { .. } | CorruptReads { .. } => true,
            _ => false,
        }
    }

    /// Returns whether the action stops all messages on some links, or all those of one kind on which leadership depends.
    /// A leader whose snapshots are lost still has its heartbeats acknowledged, like one that is slow.
    pub fn cuts_links(&self) -> bool {
        match self {
            Action::Partition(_) | Action::Hold(_) => true,
            Action::Loss(traffic) => traffic.percent == 100 && traffic.kind != Some(MessageKind::InstallSnapshot),
            _ => false,
        }
    }

    /// Returns whether the action needs a simulated disk.
    pub fn affects_disks(&self) -> bool {
        use Action::*;
        matches!(
            self,
            PowerLoss { .. } | DiskErrors { .. } | FullDisk | SlowDisk { .. } | CorruptReads { .. } | CorruptFile(_)
        )
    }

    /// Returns whether the action needs an administrator.
    pub fn changes_members(&self) -> bool {
        matches!(self, Action::NewDisk | Action::RemoveVoters { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::two_sites;

    /// Describes the faults of `action` on five nodes, where n2 has replaced n1 and the previous step was on n5.
    fn describe(action: Action, target: Nodes) -> Vec<String> {
        let roles = StepRoles {
            topology: &two_sites(),
            members: Members::from_voters(two_sites().all_nodes()),
            leader: HostId(2),
            former_leader: HostId(1),
            event_node: HostId(3),
            previous_targets: HostSet::singleton(HostId(5)),
        };
        let faults = roles.faults(&action, roles.resolve(&target));
        faults.iter().map(ToString::to_string).collect()
    }

    fn partition(peers: Peers, direction: Direction) -> Action {
        Action::Partition(Links { peers, direction })
    }

    #[test]
    fn roles_and_indices_stand_for_nodes() {
        let crashed = |node| describe(Action::Crash, Nodes::One(node));

        assert_eq!(crashed(Node::Index(6)), ["crash of n2"]);
        assert_eq!(crashed(Node::Follower(1)), ["crash of n3"]);
        assert_eq!(crashed(Node::FormerLeader), ["crash of n1"]);
        assert_eq!(describe(Action::Crash, Nodes::SameAsPrevious), ["crash of n5"]);
        assert_eq!(describe(Action::Crash, Nodes::SpareFollowers), ["crash of n1"]);
    }

    #[test]
    fn partition_separates_the_targets_from_their_peers() {
        let both_leaders = Nodes::Several(vec![Node::Leader, Node::FormerLeader]);
        assert_eq!(
            describe(partition(Peers::OtherNodes, Direction::Both), both_leaders.clone()),
            ["partition n1, n2 | n3, n4, n5"]
        );

        let from_previous = partition(Peers::Only(Nodes::SameAsPrevious), Direction::Incoming);
        assert_eq!(
            describe(from_previous.clone(), both_leaders),
            ["one-way partition n5 -> n1, n2"]
        );
        assert!(describe(from_previous, Nodes::SameAsPrevious).is_empty());
    }

    #[test]
    fn removal_keeps_the_chosen_learners_and_at_least_one_voter() {
        let removal = Action::RemoveVoters {
            learners: Some(Nodes::Several(vec![Node::Leader, Node::OfEvent])),
        };

        assert_eq!(
            describe(removal.clone(), Nodes::AllExcept(Node::Leader)),
            ["membership n2 with learners n3"]
        );
        assert!(describe(removal, Nodes::All).is_empty());
    }
}
