//! The `majorities_ring` fault: each node sees a different majority.

use super::prelude::*;
use crate::format::format_targets;
use schism_trace::HostSet;

/// The smallest cluster that can form a ring.
const MIN_NODES: usize = 3;

/// Jepsen's "majorities ring": a partition in which every node sees a different majority.
///
/// Each node is connected only to its nearest neighbours in the ring, and to just enough of them to form a majority.
/// Clients are not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MajoritiesRing {
    /// The order of the nodes around the ring.
    pub order: Vec<Target>,
}

impl fmt::Display for MajoritiesRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ring of majorities {}", format_targets(&self.order))
    }
}

impl FaultDefinition for MajoritiesRing {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "majorities_ring",
        family: FaultFamily::Partition,
        title: "ring",
        summary: "each node sees a different majority",
        fields: &[FieldDescriptor::new(
            "order",
            "all nodes in ring order, each listed once",
        )],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: MIN_NODES,
        impact: NodeImpact::Available,
    };

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        let topology = validator.topology;
        let help = format!(
            "allowed: each of {} exactly once",
            topology.host_names[1..=topology.node_count].join(", ")
        );

        let mut seen = HostSet::EMPTY;
        for target in &self.order {
            let set = validator.resolve_hosts("order", std::slice::from_ref(target))?;
            let is_single_node = set.len() == 1 && set.difference(topology.all_nodes()).is_empty();
            if !is_single_node {
                return field_error("order", format!("`{}` is not a single node", target.0), help);
            }
            if !seen.intersection(set).is_empty() {
                return field_error("order", format!("`{}` is listed twice", target.0), help);
            }
            seen = seen.union(set);
        }

        if topology.node_count < MIN_NODES {
            return field_error(
                "order",
                "a majorities ring needs at least three nodes",
                "use `partition` instead",
            );
        }

        match topology.member_nodes().difference(seen).iter().next() {
            Some(missing) => field_error("order", format!("`{}` is missing", topology.host_name(missing)), help),
            None => Ok(()),
        }
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        // As in Jepsen, each node receives messages only from its nearest neighbours on both sides, which together with
        // the node form a majority. Stateless nodes keep all their links.
        let mut ring: Vec<HostSet> = self.order.iter().map(|target| resolver.resolve(target)).collect();
        ring.retain(|node| node.intersection(resolver.topology.stateless_nodes).is_empty());
        let majority = ring.len() / 2 + 1;

        let mut links = resolver.empty_links();
        for (index, receiver) in ring.iter().enumerate() {
            let first_neighbour = index + ring.len() - majority / 2;
            for step in majority..ring.len() {
                let blocked_sender = ring[(first_neighbour + step) % ring.len()];
                links.add(blocked_sender, *receiver);
            }
        }

        FaultEffect::Partition(links)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        MajoritiesRing {
            order: sampler.shuffled_nodes(),
        }
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        let order = remaining.map_targets(&self.order)?;
        (order.len() >= MIN_NODES).then_some(MajoritiesRing { order })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{
        both_directions, partitioned_links, started, started_in, target, targets, validation_error,
    };
    use crate::topology::Topology;
    use crate::topology::tests::site;
    use schism_trace::HostId;

    #[test]
    fn every_node_sees_a_different_majority() {
        for nodes in 3u16..=9 {
            let topology = Topology::from_sites([site("all", nodes)]);
            let client = HostId(nodes + 1);
            let order: Vec<Target> = topology.node_ids().map(|id| target(topology.host_name(id))).collect();
            let active = started_in(&topology, MajoritiesRing { order }, None);

            let mut views = Vec::new();
            for node in topology.node_ids() {
                let view: Vec<HostId> = topology
                    .node_ids()
                    .filter(|from| !active.link_state(*from, node).partitioned)
                    .collect();
                assert_eq!(view.len(), usize::from(nodes / 2 + 1), "{nodes}: {view:?}");
                assert!(view.contains(&node));
                views.push(view);

                assert!(!active.link_state(client, node).partitioned);
                assert!(!active.link_state(node, client).partitioned);
            }

            views.sort();
            views.dedup();
            assert_eq!(views.len(), usize::from(nodes));
        }
    }

    #[test]
    fn five_node_ring_connects_only_neighbours() {
        let ring = started(
            MajoritiesRing {
                order: targets(&["n1", "n2", "n3", "n4", "n5"]),
            },
            None,
        );
        assert_eq!(
            partitioned_links(&ring),
            both_directions(&[(1, 3), (1, 4), (2, 4), (2, 5), (3, 5)])
        );
    }

    #[test]
    fn invalid_fields_are_reported() {
        let ring = |order: &[&str]| MajoritiesRing { order: targets(order) };
        assert!(validation_error(ring(&["n1", "n2", "n3", "n4"])).contains("`n5` is missing"));
        assert!(validation_error(ring(&["n1", "n1", "n3", "n4", "n5"])).contains("twice"));
        assert!(validation_error(ring(&["east"])).contains("not a single node"));
    }
}
