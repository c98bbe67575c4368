//! The nodes and timing of a run, as a service's nodes and clients can look them up.

use schism_scenario::{HostSettings, RunSettings};
use schism_sim::host::Host;
use schism_trace::HostId;
use serde::Deserialize;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The rule that selects the node that starts as the leader, for systems that are configured with one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InitialLeader {
    /// The first node of the largest site. Ties go to the first site.
    #[default]
    LargestSite,
    /// The first node of the smallest site. Ties go to the last site.
    SmallestSite,
}

/// Some of the nodes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(
    untagged,
    expecting = r#"expected "all", "first", "followers", "members", "stateless", or a list of numbers such as [1, 2]"#
)]
pub enum NodeSelection {
    /// A group that has a name.
    Group(NodeGroup),
    /// The nodes with these numbers, as far as the cluster has them.
    Numbers(Vec<u16>),
}

/// A group of nodes that does not depend on the size of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeGroup {
    /// Every node.
    All,
    /// The initial leader.
    First,
    /// All other members.
    Followers,
    /// The nodes that count towards a majority.
    Members,
    /// The nodes that do not.
    Stateless,
}

impl Default for NodeSelection {
    fn default() -> NodeSelection {
        NodeSelection::Group(NodeGroup::All)
    }
}

impl NodeSelection {
    /// Returns whether `node` is selected in a cluster whose initial leader is `first`.
    pub fn contains(&self, node: HostId, first: HostId, hosts: &HostSettings) -> bool {
        match self {
            NodeSelection::Group(NodeGroup::All) => true,
            NodeSelection::Group(NodeGroup::First) => node == first,
            NodeSelection::Group(NodeGroup::Followers) => node != first && !hosts.is_stateless(node),
            NodeSelection::Group(NodeGroup::Members) => !hosts.is_stateless(node),
            NodeSelection::Group(NodeGroup::Stateless) => hosts.is_stateless(node),
            NodeSelection::Numbers(numbers) => numbers.contains(&node.0),
        }
    }
}

/// The nodes and timing of a scenario.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ClusterLayout {
    /// The nodes of each site that has any.
    pub sites: Vec<Vec<HostId>>,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The maximum election timeout.
    pub election: Duration,
    /// The time without contact after which a standby takes over.
    pub takeover: Duration,
    /// The time that the system is expected to take to replace its leader or to restart.
    pub failover: Duration,
    /// The timeout of each attempt of a client.
    pub attempt_timeout: Duration,
}

impl ClusterLayout {
    /// Returns the layout of `settings`.
    pub fn new(settings: &RunSettings) -> ClusterLayout {
        let sites = settings.topology().sites.into_iter().map(|site| site.nodes);
        ClusterLayout {
            sites: sites.filter(|nodes| !nodes.is_empty()).collect(),
            heartbeat: settings.timing.heartbeat(),
            election: settings.timing.election_max(),
            takeover: settings.takeover_timeout(),
            failover: settings.timing.failover().unwrap_or(settings.timing.election_max()),
            attempt_timeout: settings.timing.attempt_timeout(),
        }
    }

    /// Returns the layout of the run that `host` belongs to.
    ///
    /// # Panics
    /// Panics if `host` was not passed to a method of a [`Service`](crate::Service).
    pub fn from_host(host: &Host) -> ClusterLayout {
        ServiceContext::from_host(host).layout.clone()
    }

    /// Returns all nodes in ascending order.
    pub fn nodes(&self) -> Vec<HostId> {
        self.sites.concat()
    }

    /// Returns the member that `rule` selects. Stateless nodes do not count towards the size of a site.
    pub fn initial_leader(&self, rule: InitialLeader, hosts: &HostSettings) -> HostId {
        let mut sites = self.sites.clone();
        for nodes in &mut sites {
            nodes.retain(|node| !hosts.is_stateless(*node));
        }

        let candidates = sites.iter().rev().filter(|nodes| !nodes.is_empty());
        let site = match rule {
            InitialLeader::LargestSite => candidates.max_by_key(|nodes| nodes.len()),
            InitialLeader::SmallestSite => candidates.min_by_key(|nodes| nodes.len()),
        };
        site.map_or(HostId(1), |nodes| nodes[0])
    }
}

type ReadOutput = Box<dyn Fn() -> String>;

/// The state of a service's run that all its hosts share.
pub(crate) struct ServiceContext {
    pub layout: ClusterLayout,
    /// Whether any request has succeeded.
    pub has_served: Cell<bool>,
    /// For each node and program, a function that returns the end of its latest output.
    pub outputs: RefCell<BTreeMap<(HostId, String), ReadOutput>>,
}

impl ServiceContext {
    /// Makes this context available through `host`.
    pub(crate) fn install(self: &Rc<Self>, host: &Host) {
        host.run_local::<OnceCell<Rc<ServiceContext>>>()
            .get_or_init(|| self.clone());
    }

    pub(crate) fn from_host(host: &Host) -> Rc<ServiceContext> {
        host.run_local::<OnceCell<Rc<ServiceContext>>>()
            .get()
            .expect("the host should belong to a service")
            .clone()
    }
}
