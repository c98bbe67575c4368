//! Reductions that remove nodes, sites and clients, and renumber references to the remaining ones.

use crate::RunSpec;
use crate::{ScriptedOp, SiteConfig};
use schism_sim::fault::message_chaos::MessageFault;
use schism_sim::fault::schedule::{Fault, Target};
use schism_sim::fault::target_remapping::RemainingHosts;
use schism_sim::fault::topology::Topology;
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
        let script = spec.script.iter_mut();
        script
            .filter(|op| op.client as usize == removed)
            .for_each(|op| op.client = into as u32);
    });
    without_clients(&moved, removed, removed + 1)
}

/// Retains the nodes (0-based) and clients that match the predicates. A site left without nodes is removed along with
/// its clients. Returns `None` if no node or no client would remain.
fn retain_hosts(base: &RunSpec, node: impl Fn(usize) -> bool, client: impl Fn(usize) -> bool) -> Option<RunSpec> {
    let old = base.settings.topology();
    let client_sites = base.settings.client_sites();
    let retained_nodes = |site: usize| {
        old.sites[site]
            .nodes
            .iter()
            .filter(|host| node(host.index() - 1))
            .count() as u16
    };
    let is_retained = |index: usize| client(index) && retained_nodes(client_sites[index]) > 0;
    let resize = |(index, site): (usize, &SiteConfig)| {
        let clients = (0..client_sites.len())
            .filter(|client| client_sites[*client] == index && is_retained(*client))
            .count();
        SiteConfig {
            nodes: retained_nodes(index),
            clients: clients as u16,
            ..site.clone()
        }
    };
    let mut smaller = base.clone();
    smaller.settings.sites = base
        .settings
        .sites
        .iter()
        .enumerate()
        .map(resize)
        .filter(|site| site.nodes > 0)
        .collect();
    let has_clients = smaller.settings.sites.iter().any(|site| site.clients > 0);
    if !has_clients || smaller.settings.sites.iter().all(|site| site.witness) {
        return None;
    }
    let named = |name: &String| smaller.settings.sites.iter().any(|site| site.name == *name);
    smaller
        .settings
        .latency
        .between
        .retain(|between| named(&between.a) && named(&between.b));

    let new = smaller.settings.topology();
    let mapping = HostMapping::new(&old, &new, &node);
    let new_client = |index: u32| (0..index as usize).filter(|client| is_retained(*client)).count() as u32;
    smaller.faults = smaller
        .faults
        .iter()
        .filter_map(|fault| mapping.map_fault(fault))
        .collect();
    let script = smaller.script.iter().filter(|op| is_retained(op.client as usize));
    let new_node = |op: &ScriptedOp| mapping.hosts[op.node?.index()];
    smaller.script = script
        .map(|op| ScriptedOp {
            client: new_client(op.client),
            node: new_node(op),
            ..*op
        })
        .collect();
    if let Some(message_faults) = &mut smaller.message_faults {
        *message_faults = message_faults
            .iter()
            .filter_map(|message_fault| mapping.map_message_fault(message_fault))
            .collect();
    }
    Some(smaller)
}

/// A mapping from the hosts of one topology to those of another.
struct HostMapping<'a> {
    /// The new ID of each host, indexed by its old ID.
    hosts: Vec<Option<HostId>>,
    old: &'a Topology,
    new: &'a Topology,
}

impl<'a> HostMapping<'a> {
    fn new(old: &'a Topology, new: &'a Topology, is_retained: impl Fn(usize) -> bool) -> HostMapping<'a> {
        let mut next = 0;
        let mut hosts = vec![Some(HostId::WORLD)];
        for node in 0..old.node_count {
            next += u16::from(is_retained(node));
            hosts.push(is_retained(node).then_some(HostId(next)));
        }
        hosts.extend(
            old.client_hosts()
                .map(|(_, host)| new.host_by_name(old.host_name(host))),
        );
        HostMapping { hosts, old, new }
    }

    fn map_message_fault(&self, message_fault: &MessageFault) -> Option<MessageFault> {
        let mut message_fault = *message_fault;
        message_fault.key.from = *self.hosts.get(message_fault.key.from.index())?.as_ref()?;
        message_fault.key.to = *self.hosts.get(message_fault.key.to.index())?.as_ref()?;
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
