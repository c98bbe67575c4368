//! Hosts and sites, and the targets that name them.

use schism_trace::{HostId, HostSet};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A named set of hosts.
///
/// A target is one of the following:
///
/// * A node (`n2`).
/// * A site, including its nodes and clients (`east`).
/// * The clients of a site (`east.clients`).
/// * The nodes of a site (`east.nodes`).
/// * A role (`@leader`, `@follower` or, in a triggered fault, `@there`). A role is resolved when the fault starts, and
///   the result is recorded in the trace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Target(pub String);

#[doc(hidden)]
impl Target {
    /// Returns the role that this target names, if any.
    pub fn role(&self) -> Option<TargetRole> {
        TargetRole::ALL.iter().copied().find(|role| role.name() == self.0)
    }
}

impl From<&str> for Target {
    fn from(name: &str) -> Target {
        Target(name.to_owned())
    }
}

impl From<String> for Target {
    fn from(name: String) -> Target {
        Target(name)
    }
}

impl From<HostId> for Target {
    /// Names a node. The name of a client host depends on the [`Topology`].
    fn from(node: HostId) -> Target {
        Target(node.to_string())
    }
}

impl From<TargetRole> for Target {
    fn from(role: TargetRole) -> Target {
        role.name().into()
    }
}

/// The specification of a site, as given in a scenario.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteSpec {
    /// The site name.
    pub name: String,
    /// The number of nodes.
    pub nodes: u16,
    /// Whether the site has clients. All clients of a site run on one host.
    pub has_clients: bool,
    /// Whether the site is a witness, which only votes.
    pub is_witness: bool,
}

/// A site and its hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteHosts {
    /// The site name.
    pub name: String,
    /// The nodes, in ascending order.
    pub nodes: Vec<HostId>,
    /// The host on which the site's clients run, if it has any.
    pub client_host: Option<HostId>,
    /// Whether the site is a witness. A witness site only votes, and is not the home site of any key.
    pub is_witness: bool,
}

/// The hosts and sites of a run.
///
/// Hosts are numbered in this order: `world`, the nodes `n1`, `n2`, ... site by site, and then one client host (such as
/// `east.clients`) for each site that has clients.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topology {
    /// Host names by [`HostId`]; entry 0 is `world`.
    pub host_names: Vec<String>,
    /// The number of nodes.
    pub node_count: usize,
    /// The sites, in the scenario's order.
    pub sites: Vec<SiteHosts>,
    /// The nodes that do not count towards a majority, such as gateways.
    pub stateless_nodes: HostSet,
    /// The nodes to which clients send no requests.
    pub internal_nodes: HostSet,
    /// The names by which programs know hosts, where those may differ from `host_names`.
    pub dns_names: BTreeMap<HostId, String>,
}

/// A role that can be the target of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, strum::Display, strum::IntoStaticStr, strum::VariantArray)]
#[strum(prefix = "@", serialize_all = "snake_case")]
pub enum TargetRole {
    /// `@leader`: the node that most recently became leader of the whole key space.
    Leader,
    /// `@follower`: the lowest-numbered member that is up and is not the leader.
    Follower,
    /// `@there`: the node on which the fault's trigger event occurred.
    There,
}

impl TargetRole {
    /// All roles.
    pub const ALL: &'static [TargetRole] = <TargetRole as strum::VariantArray>::VARIANTS;

    /// Returns the name used in scenario files.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The nodes that held a fault's roles when the fault started. A role without a holder matches no host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoleHolders {
    /// The node that `@leader` denotes.
    pub leader: Option<HostId>,
    /// The node that `@follower` denotes.
    pub follower: Option<HostId>,
}

impl RoleHolders {
    /// Returns the node that `role` denotes.
    pub fn get(self, role: TargetRole) -> Option<HostId> {
        match role {
            TargetRole::Leader => self.leader,
            TargetRole::Follower => self.follower,
            // `@there` is replaced by a node name before a triggered fault starts.
            TargetRole::There => None,
        }
    }
}

impl From<Option<HostId>> for RoleHolders {
    /// Converts the holder of a fault's only role, whichever role that is.
    fn from(holder: Option<HostId>) -> RoleHolders {
        RoleHolders {
            leader: holder,
            follower: holder,
        }
    }
}

/// A parsed [`Target`]: either a fixed set of hosts, or a role that is resolved later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParsedTarget {
    /// A fixed set of hosts.
    Hosts(HostSet),
    /// The host that holds this role when the fault starts.
    Role(TargetRole),
}

/// The error for a target that is not a known node, site or role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown node, site or role `{name}`; allowed: {}", .allowed.join(", "))]
pub struct UnknownTargetError {
    /// The unknown name.
    pub name: String,
    /// The valid names.
    pub allowed: Vec<String>,
}

impl Topology {
    /// The maximum number of hosts, including `world`. The limit exists because a [`HostSet`] is one 64-bit word and
    /// every link adds to the cost of a tick.
    pub const MAX_HOSTS: usize = 64;

    /// Creates a topology by numbering the hosts of the given sites.
    ///
    /// # Panics
    /// Panics if the sites have [`Topology::MAX_HOSTS`] or more hosts in total. Scenario validation rules this out.
    pub fn from_sites(specs: impl IntoIterator<Item = SiteSpec>) -> Topology {
        let mut topology = Topology {
            host_names: vec!["world".into()],
            ..Topology::default()
        };

        let specs: Vec<SiteSpec> = specs.into_iter().collect();
        for spec in &specs {
            let mut nodes = Vec::new();
            for _ in 0..spec.nodes {
                topology.node_count += 1;
                topology.host_names.push(format!("n{}", topology.node_count));
                nodes.push(HostId(topology.node_count as u16));
            }

            topology.sites.push(SiteHosts {
                name: spec.name.clone(),
                nodes,
                client_host: None,
                is_witness: spec.is_witness,
            });
        }

        // Client hosts are numbered after all nodes.
        for (site, spec) in topology.sites.iter_mut().zip(&specs) {
            if spec.has_clients {
                site.client_host = Some(HostId(topology.host_names.len() as u16));
                topology.host_names.push(format!("{}.clients", site.name));
            }
        }

        assert!(
            topology.host_names.len() <= Topology::MAX_HOSTS,
            "a topology can have at most {} hosts",
            Topology::MAX_HOSTS - 1
        );
        topology
    }

    /// Returns the number of hosts including `world`, which is the length of a table indexed by [`HostId`].
    #[inline]
    pub fn host_count(&self) -> usize {
        self.host_names.len()
    }

    /// Returns the name of `host`, or `?` if it is unknown.
    pub fn host_name(&self, host: HostId) -> &str {
        self.host_names.get(host.index()).map_or("?", String::as_str)
    }

    /// Returns the name that `gethostname` gives the programs of `host`.
    pub fn dns_name(&self, host: HostId) -> &str {
        self.dns_names.get(&host).map_or(self.host_name(host), String::as_str)
    }

    /// Returns the host called `name`, if any. `world` is never returned.
    pub fn host_by_name(&self, name: &str) -> Option<HostId> {
        let index = self.host_names.iter().skip(1).position(|known| known == name)?;
        Some(HostId(index as u16 + 1))
    }

    /// Returns the node IDs in ascending order.
    pub fn node_ids(&self) -> impl Iterator<Item = HostId> + use<> {
        (1..=self.node_count as u16).map(HostId)
    }

    /// Returns the client hosts in ascending order, each with the index of its site.
    pub fn client_hosts(&self) -> impl Iterator<Item = (usize, HostId)> + '_ {
        self.sites
            .iter()
            .enumerate()
            .filter_map(|(index, site)| Some((index, site.client_host?)))
    }

    /// Returns the set of all nodes.
    pub fn all_nodes(&self) -> HostSet {
        self.node_ids().collect()
    }

    /// Returns the nodes that count towards a majority, unless a `membership` fault removes them.
    pub fn member_nodes(&self) -> HostSet {
        self.all_nodes().difference(self.stateless_nodes)
    }

    /// Returns the nodes to which clients may send requests.
    pub fn serving_nodes(&self) -> HostSet {
        let others = self.internal_nodes.union(self.witness_nodes());
        self.all_nodes().difference(others)
    }

    /// Returns the nodes of the witness sites, which vote but serve no clients.
    pub fn witness_nodes(&self) -> HostSet {
        let sites = self.sites.iter().filter(|site| site.is_witness);
        sites.flat_map(|site| site.nodes.iter().copied()).collect()
    }

    /// Returns the set of all client hosts.
    pub fn all_clients(&self) -> HostSet {
        self.client_hosts().map(|(_, host)| host).collect()
    }

    /// Returns the set of all nodes and client hosts.
    pub fn all_hosts(&self) -> HostSet {
        self.all_nodes().union(self.all_clients())
    }

    /// Returns the index in [`Topology::sites`] of the site that contains `host`.
    pub fn site_index(&self, host: HostId) -> Option<usize> {
        self.sites
            .iter()
            .position(|site| site.nodes.contains(&host) || site.client_host == Some(host))
    }

    /// Returns all valid target names, with roles last.
    pub(crate) fn target_names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.host_names[1..=self.node_count].to_vec();
        for site in &self.sites {
            names.push(site.name.clone());
            names.push(format!("{}.nodes", site.name));
            if site.client_host.is_some() {
                names.push(format!("{}.clients", site.name));
            }
        }

        names.extend(TargetRole::ALL.iter().map(|role| role.name().to_string()));
        names
    }

    /// Parses a target into a set of hosts or a role.
    ///
    /// # Errors
    /// Returns an error that lists the valid names if `target` is unknown.
    pub fn parse_target(&self, target: &Target) -> Result<ParsedTarget, UnknownTargetError> {
        let name = target.0.as_str();
        if let Some(role) = target.role() {
            return Ok(ParsedTarget::Role(role));
        }
        if let Some(hosts) = self.site_hosts_by_name(name) {
            return Ok(ParsedTarget::Hosts(hosts));
        }
        if let Some(host) = self.host_by_name(name) {
            return Ok(ParsedTarget::Hosts(HostSet::singleton(host)));
        }

        Err(UnknownTargetError {
            name: name.to_string(),
            allowed: self.target_names(),
        })
    }

    /// Resolves a name of the form `SITE` or `SITE.nodes`.
    fn site_hosts_by_name(&self, name: &str) -> Option<HostSet> {
        self.sites.iter().find_map(|site| {
            let nodes = site.nodes.iter().copied();
            match name.strip_prefix(site.name.as_str())? {
                "" => Some(nodes.chain(site.client_host).collect()),
                ".nodes" => Some(nodes.collect()),
                _ => None,
            }
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a site with clients.
    pub(crate) fn site(name: &str, nodes: u16) -> SiteSpec {
        SiteSpec {
            name: name.into(),
            nodes,
            has_clients: true,
            is_witness: false,
        }
    }

    /// Returns a topology with sites east (3 nodes) and west (2 nodes). The nodes are hosts 1 to 5, and the client
    /// hosts are 6 and 7.
    pub(crate) fn two_sites() -> Topology {
        Topology::from_sites([site("east", 3), site("west", 2)])
    }

    fn hosts(topology: &Topology, name: &str) -> Vec<u16> {
        match topology.parse_target(&Target(name.into())).unwrap() {
            ParsedTarget::Hosts(set) => set.iter().map(|host| host.0).collect(),
            ParsedTarget::Role(role) => panic!("{role} is a role"),
        }
    }

    #[test]
    fn targets_resolve_to_hosts() {
        let topology = two_sites();
        assert_eq!(
            topology.host_names,
            ["world", "n1", "n2", "n3", "n4", "n5", "east.clients", "west.clients"]
        );
        assert_eq!(hosts(&topology, "n4"), [4]);
        assert_eq!(hosts(&topology, "east"), [1, 2, 3, 6]);
        assert_eq!(hosts(&topology, "west.nodes"), [4, 5]);
        assert_eq!(hosts(&topology, "west.clients"), [7]);

        let leader = topology.parse_target(&Target("@leader".into()));
        assert_eq!(leader, Ok(ParsedTarget::Role(TargetRole::Leader)));
        assert_eq!(topology.site_index(HostId(7)), Some(1));
    }

    #[test]
    fn unknown_target_error_lists_valid_names() {
        let error = two_sites().parse_target(&Target("n6".into())).unwrap_err().to_string();
        assert_eq!(
            error,
            "unknown node, site or role `n6`; allowed: n1, n2, n3, n4, n5, east, east.nodes, east.clients, west, \
             west.nodes, west.clients, @leader, @follower, @there"
        );
        assert!(two_sites().parse_target(&Target("world".into())).is_err());
    }
}
