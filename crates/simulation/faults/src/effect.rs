//! The effect of a single fault, with its targets resolved to hosts.

use super::combined_effects::{ClockSkew, DiskState, ProcessState};
use super::message_chaos::MessageChaos;
use super::topology::{ParsedTarget, RoleHolders, Target, Topology};
use schism_trace::{HostId, HostSet, MessageKind};
use std::time::Duration;

/// The members of a cluster, as an administrator requests them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Members {
    /// The nodes that vote.
    pub voters: HostSet,
    /// The nodes that receive the log and do not vote.
    pub learners: HostSet,
}

impl Members {
    /// Creates a membership without learners.
    #[doc(hidden)]
    pub fn from_voters(voters: HostSet) -> Members {
        Members {
            voters,
            learners: HostSet::EMPTY,
        }
    }

    /// Returns the voters and the learners.
    pub fn nodes(self) -> HostSet {
        self.voters.union(self.learners)
    }
}

/// The effect of a fault on specific hosts or links. [`super::active_faults`] combines effects of the same variant.
#[derive(Debug, Clone, PartialEq)]
pub enum FaultEffect {
    /// All messages on these links are dropped.
    Partition(LinkSet),
    /// Messages on these links are held.
    Hold(LinkSet),
    /// Messages on these links are delayed by the given duration.
    Delay(LinkSet, Duration),
    /// Individual messages are lost, delayed or duplicated.
    Messages {
        /// The affected links.
        links: LinkSet,
        /// The affected message kinds, without duplicates.
        kinds: Vec<MessageKind>,
        /// The fault rates.
        chaos: MessageChaos,
    },
    /// Processes are paused or crashed.
    Process(HostSet, ProcessState),
    /// The process with this name is paused or crashed on each of these nodes.
    NamedProcess(HostSet, String, ProcessState),
    /// Disks are slow or faulty.
    Disk(HostSet, DiskState),
    /// A single disk operation fails on each of these hosts. The second field is the number of that operation.
    DiskError(HostSet, u64),
    /// Nodes lose power, immediately or at a given disk operation.
    PowerLoss {
        /// The affected nodes.
        set: HostSet,
        /// Whether unsynced writes may be torn.
        torn: bool,
        /// The number of the disk operation at which power is lost, or `None` if power is lost immediately.
        at_operation: Option<u64>,
        /// Whether operations are counted from the disk's next seek.
        from_seek: bool,
    },
    /// Clocks are skewed.
    Clock(HostSet, ClockSkew),
    /// The members of the cluster change.
    Members(Members),
    /// Nodes are asked to act when the fault starts, for example to start an election.
    Request(HostSet),
    /// TCP connections are reset when the fault starts.
    Reset(HostSet),
}

impl FaultEffect {
    /// Returns the affected directed links in order. The result is empty for effects on nodes.
    pub fn links(&self) -> Vec<(HostId, HostId)> {
        match self {
            FaultEffect::Partition(links)
            | FaultEffect::Hold(links)
            | FaultEffect::Delay(links, _)
            | FaultEffect::Messages { links, .. } => links.iter().collect(),
            FaultEffect::Process(..)
            | FaultEffect::NamedProcess(..)
            | FaultEffect::Disk(..)
            | FaultEffect::DiskError(..)
            | FaultEffect::PowerLoss { .. }
            | FaultEffect::Clock(..)
            | FaultEffect::Request(_)
            | FaultEffect::Reset(_)
            | FaultEffect::Members(_) => Vec::new(),
        }
    }

    /// Returns the nodes whose process, disk or clock is affected.
    pub fn nodes(&self) -> HostSet {
        match self {
            FaultEffect::Process(set, _)
            | FaultEffect::NamedProcess(set, ..)
            | FaultEffect::Disk(set, _)
            | FaultEffect::DiskError(set, _)
            | FaultEffect::PowerLoss { set, .. }
            | FaultEffect::Request(set)
            | FaultEffect::Reset(set)
            | FaultEffect::Clock(set, _) => *set,
            FaultEffect::Partition(_)
            | FaultEffect::Hold(_)
            | FaultEffect::Delay(..)
            | FaultEffect::Messages { .. }
            | FaultEffect::Members(_) => HostSet::EMPTY,
        }
    }
}

/// A fault that a node must carry out itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionFault {
    /// The node acts as if its election timer had expired.
    Timeout,
    /// The node, which is the leader, transfers its leadership to the given node.
    Transfer(HostId),
}

/// A set of directed links. For each sender, it stores the set of receivers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkSet(Vec<HostSet>);

impl LinkSet {
    /// Adds a link from every host in `from` to every host in `to`, except from a host to itself.
    pub(crate) fn add(&mut self, from: HostSet, to: HostSet) {
        for host in from.iter() {
            self.0[host.index()] = self.0[host.index()].union(to.difference(HostSet::singleton(host)));
        }
    }

    /// Adds the links between `a` and `b` in both directions.
    pub(crate) fn add_both_ways(&mut self, a: HostSet, b: HostSet) {
        self.add(a, b);
        self.add(b, a);
    }

    /// Iterates over the links in (from, to) order.
    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (HostId, HostId)> + '_ {
        (0u16..)
            .map(HostId)
            .zip(&self.0)
            .flat_map(|(from, row)| row.iter().map(move |to| (from, to)))
    }
}

/// Resolves a fault's targets to the hosts that they denote when the fault starts.
#[derive(Debug, Clone, Copy)]
pub struct TargetResolver<'a> {
    /// The hosts of the run.
    pub topology: &'a Topology,
    /// The nodes that hold the targeted roles.
    pub role_holders: RoleHolders,
}

impl TargetResolver<'_> {
    /// Returns the union of the hosts that `targets` denote.
    pub fn resolve_all(&self, targets: &[Target]) -> HostSet {
        targets
            .iter()
            .map(|target| self.resolve(target))
            .fold(HostSet::EMPTY, HostSet::union)
    }

    /// Returns the hosts that `target` denotes.
    pub fn resolve(&self, target: &Target) -> HostSet {
        match self.topology.parse_target(target) {
            Ok(ParsedTarget::Hosts(hosts)) => hosts,
            Ok(ParsedTarget::Role(role)) => self.role_holders.get(role).into_iter().collect(),
            Err(_) => HostSet::EMPTY,
        }
    }

    /// Returns the hosts that `targets` denote, or all hosts if the list is empty.
    pub(crate) fn resolve_or_all_hosts(&self, targets: &[Target]) -> HostSet {
        if targets.is_empty() {
            self.topology.all_hosts()
        } else {
            self.resolve_all(targets)
        }
    }

    /// Returns an empty link set.
    pub(crate) fn empty_links(&self) -> LinkSet {
        LinkSet(vec![HostSet::EMPTY; self.topology.host_count()])
    }

    /// Returns the links from the hosts in `from` to the hosts in `to`.
    pub fn one_way_links(&self, from: HostSet, to: HostSet) -> LinkSet {
        let mut links = self.empty_links();
        links.add(from, to);
        links
    }

    /// Returns the links between `a` and `b` in both directions.
    pub(crate) fn two_way_links(&self, a: HostSet, b: HostSet) -> LinkSet {
        let mut links = self.empty_links();
        links.add_both_ways(a, b);
        links
    }

    /// Returns the links between hosts of different groups, in both directions. A node that a role selects belongs only
    /// to the group with that role, even if another group names the node or its site.
    pub(crate) fn links_between_groups(&self, groups: &[Vec<Target>]) -> LinkSet {
        let all_holders = self.resolve_roles(&groups.concat());
        let mut earlier_groups = HostSet::EMPTY;
        let mut links = self.empty_links();

        for group in groups {
            let named = self.resolve_all(group).difference(all_holders);
            let members = named.union(self.resolve_roles(group));
            links.add_both_ways(members, earlier_groups);
            earlier_groups = earlier_groups.union(members);
        }

        links
    }

    /// Returns the holders of the roles among `targets`.
    fn resolve_roles(&self, targets: &[Target]) -> HostSet {
        targets
            .iter()
            .filter_map(|target| self.role_holders.get(target.role()?))
            .collect()
    }
}
