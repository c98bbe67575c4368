//! Reductions that remove nodes, sites and clients, and renumber references to the remaining ones.

use crate::{RunSpec, ScriptedOp};
use schism_faults::message_chaos::MessageFault;
use schism_faults::schedule::{Fault, Target};
use schism_faults::target_remapping::RemainingHosts;
use schism_faults::topology::Topology;
use schism_trace::HostId;

pub(super) fn node_count(spec: &RunSpec) -> usize {
    spec.settings.sites.iter().map(|site| usize::from(site.nodes)).sum()
}

pub(super) fn client_count(spec: &RunSpec) -> usize {
    spec.settings.sites.iter().map(|site| usize::from(site.clients)).sum()
}

/// Removes a site.
pub(super) fn without_site(base: &RunSpec, site: usize) -> Option<RunSpec> {
    let topology = base.settings.topology();
    let client_sites = base.settings.client_sites();
    retain_hosts(
        base,
        |node| topology.site_index(HostId(node as u16 + 1)) != Some(site),
        |client| client_sites[client] != site,
    )
}

/// Removes the nodes with 0-based indices in `from..to`.
pub(super) fn without_nodes(base: &RunSpec, from: usize, to: usize) -> Option<RunSpec> {
    retain_hosts(base, |node| !(from..to).contains(&node), |_| true)
}

/// Removes the clients in `from..to` and their operations.
pub(super) fn without_clients(base: &RunSpec, from: usize, to: usize) -> Option<RunSpec> {
    retain_hosts(base, |_| true, |client| !(from..to).contains(&client))
}

/// Removes clients that have no operations.
pub(super) fn without_idle_clients(base: &RunSpec) -> Option<RunSpec> {
    let script = &base.script;
    retain_hosts(
        base,
        |_| true,
        |client| script.iter().any(|op| op.client as usize == client),
    )
}

/// Reassigns the operations of client `removed` to client `into`, and removes client `removed`.
pub(super) fn merge_clients(base: &RunSpec, removed: usize, into: usize) -> Option<RunSpec> {
    let moved = super::candidate_search::edited(base, |spec| {
        for op in &mut spec.script {
            if op.client as usize == removed {
                op.client = into as u32;
            }
        }
    });
    without_clients(&moved, removed, removed + 1)
}

/// Retains the nodes (0-based) and clients that match the predicates. A site left without nodes is removed along with
/// its clients. Returns `None` if no client would remain, or no node other than witnesses.
fn retain_hosts(
    base: &RunSpec,
    keeps_node: impl Fn(usize) -> bool,
    keeps_client: impl Fn(usize) -> bool,
) -> Option<RunSpec> {
    let old = base.settings.topology();

    // The system assigns roles by number, so renumbering could turn a stateless node into a member.
    if !old.stateless_nodes.is_empty() && !(0..old.node_count).all(&keeps_node) {
        return None;
    }

    let mut smaller = base.clone();
    let sites = &mut smaller.settings.sites;

    for (site, old_site) in sites.iter_mut().zip(&old.sites) {
        site.nodes = old_site
            .nodes
            .iter()
            .filter(|node| keeps_node(node.index() - 1))
            .count() as u16;
    }

    let mut kept_clients = Vec::new();
    for (client, site) in base.settings.client_sites().into_iter().enumerate() {
        if keeps_client(client) && sites[site].nodes > 0 {
            kept_clients.push(client as u32);
        } else {
            sites[site].clients -= 1;
        }
    }

    sites.retain(|site| site.nodes > 0);
    if kept_clients.is_empty() || sites.iter().all(|site| site.witness) {
        return None;
    }

    // Only the first clients may have names.
    let client_name = |client: &u32| base.settings.names.clients.get(*client as usize).cloned();
    smaller.settings.names.clients = kept_clients.iter().map_while(client_name).collect();

    remove_latencies_of_missing_sites(&mut smaller);
    let new = smaller.settings.topology();
    HostMapping::new(&old, &new, keeps_node, kept_clients).apply(&mut smaller);
    Some(smaller)
}

fn remove_latencies_of_missing_sites(spec: &mut RunSpec) {
    let sites = &spec.settings.sites;
    let exists = |name: &str| sites.iter().any(|site| site.name == name);
    let latencies = &mut spec.settings.latency.between;
    latencies.retain(|pair| exists(&pair.a) && exists(&pair.b));
}

/// A mapping from the hosts of one topology to those of another.
struct HostMapping<'a> {
    /// The new ID of each host, indexed by its old ID.
    hosts: Vec<Option<HostId>>,
    /// The old numbers of the remaining clients, in ascending order. The index is the new number.
    clients: Vec<u32>,
    old: &'a Topology,
    new: &'a Topology,
}

impl<'a> HostMapping<'a> {
    /// Maps the hosts in the order of their IDs: the world, the nodes, which are renumbered from 1, and the client
    /// hosts, which are found by name. A removed host maps to `None`.
    fn new(
        old: &'a Topology,
        new: &'a Topology,
        keeps_node: impl Fn(usize) -> bool,
        clients: Vec<u32>,
    ) -> HostMapping<'a> {
        let mut hosts = vec![Some(HostId::WORLD)];

        let mut kept_nodes = 0;
        for node in 0..old.node_count {
            if keeps_node(node) {
                kept_nodes += 1;
                hosts.push(Some(HostId(kept_nodes)));
            } else {
                hosts.push(None);
            }
        }
        for (_, host) in old.client_hosts() {
            hosts.push(new.host_by_name(old.host_name(host)));
        }

        HostMapping {
            hosts,
            clients,
            old,
            new,
        }
    }

    /// Renumbers the hosts and clients in the faults and the script, and removes what needs one that no longer exists.
    fn apply(&self, spec: &mut RunSpec) {
        spec.faults = spec.faults.iter().filter_map(|fault| self.map_fault(fault)).collect();
        spec.script = spec.script.iter().filter_map(|op| self.map_operation(op)).collect();
        if let Some(faults) = &mut spec.message_faults {
            *faults = faults
                .iter()
                .filter_map(|fault| self.map_message_fault(fault))
                .collect();
        }
    }

    fn map_host(&self, host: HostId) -> Option<HostId> {
        self.hosts.get(host.index()).copied().flatten()
    }

    fn map_operation(&self, op: &ScriptedOp) -> Option<ScriptedOp> {
        let client = self.clients.binary_search(&op.client).ok()? as u32;
        let node = op.node.and_then(|node| self.map_host(node));
        Some(ScriptedOp { client, node, ..*op })
    }

    fn map_message_fault(&self, message_fault: &MessageFault) -> Option<MessageFault> {
        let mut message_fault = *message_fault;
        message_fault.key.from = self.map_host(message_fault.key.from)?;
        message_fault.key.to = self.map_host(message_fault.key.to)?;
        Some(message_fault)
    }

    /// Returns the new name of `target`, if it still exists.
    fn map_target(&self, target: &Target) -> Option<Target> {
        let node = self.old.node_ids().find(|node| self.old.host_name(*node) == target.0);
        match node {
            Some(node) => self.hosts[node.index()].map(|node| Target(self.new.host_name(node).to_owned())),
            None => self.new.parse_target(target).is_ok().then(|| target.clone()),
        }
    }

    /// Restricts `fault` to the remaining hosts. Returns `None` if it affects none of them.
    fn map_fault(&self, fault: &Fault) -> Option<Fault> {
        let kind = fault
            .kind
            .restrict_to(&RemainingHosts(&|target| self.map_target(target)))?;
        Some(Fault { kind, ..*fault })
    }
}
