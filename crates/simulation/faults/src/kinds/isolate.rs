//! The `isolate` fault: one host is partitioned from all others.

use super::prelude::*;
use schism_trace::HostSet;

/// A partition that separates one host, or the holder of a role, from all other nodes and optionally from clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Isolate {
    /// The host or role to isolate.
    pub target: Target,
    /// Whether the target is also partitioned from client hosts.
    #[serde(default)]
    pub from_clients: bool,
}

impl Isolate {
    /// Creates a partition between `target` and the other nodes.
    pub fn new(target: impl Into<Target>) -> Isolate {
        Isolate {
            target: target.into(),
            from_clients: false,
        }
    }

    /// Sets whether the target is also partitioned from the clients.
    #[must_use]
    pub fn with_client_partition(mut self, from_clients: bool) -> Isolate {
        self.from_clients = from_clients;
        self
    }

    /// Samples an isolation of the leader.
    #[doc(hidden)]
    pub fn sample_for_leader(sampler: &mut FaultParameterSampler) -> Isolate {
        Isolate {
            target: FaultParameterSampler::leader_target(),
            from_clients: sampler.one_in(4),
        }
    }
}

impl fmt::Display for Isolate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "isolation of {}{}",
            self.target.0,
            if self.from_clients { ", from clients too" } else { "" }
        )
    }
}

impl FaultDefinition for Isolate {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "isolate",
        family: FaultFamily::Partition,
        title: "isolation",
        summary: "one host is partitioned from all nodes, and optionally from clients",
        fields: &[
            FieldDescriptor::with_roles("target", "the host or role"),
            FieldDescriptor::new("from_clients", "whether the target is also partitioned from clients"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[
        MenuAction::Node("isolate from other nodes", |target| Isolate {
            target,
            from_clients: false,
        }),
        MenuAction::Node("isolate from all hosts", |target| Isolate {
            target,
            from_clients: true,
        }),
    ];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator
            .resolve_hosts_or_role("target", std::slice::from_ref(&self.target))
            .map(|_| ())
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let inside = resolver.resolve(&self.target);
        let clients = if self.from_clients {
            resolver.topology.all_clients()
        } else {
            HostSet::EMPTY
        };
        let outside = resolver.topology.all_nodes().union(clients).difference(inside);
        FaultEffect::Partition(resolver.two_way_links(inside, outside))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Isolate {
            target: sampler.random_node_or_role(),
            from_clients: sampler.one_in(4),
        }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{both_directions, partitioned_links, started, target};

    #[test]
    fn clients_stay_connected_by_default() {
        // East has nodes 1 to 3 and client host 6. West has nodes 4 and 5 and client host 7.
        let leader = Some(5);

        let from_nodes = Isolate::new(target("@leader"));
        let node_links = both_directions(&[(1, 5), (2, 5), (3, 5), (4, 5)]);
        assert_eq!(partitioned_links(&started(from_nodes, leader)), node_links);

        let from_all = Isolate {
            target: target("@leader"),
            from_clients: true,
        };
        let all_links = both_directions(&[(1, 5), (2, 5), (3, 5), (4, 5), (5, 6), (5, 7)]);
        assert_eq!(partitioned_links(&started(from_all, leader)), all_links);
    }

    #[test]
    fn isolated_site_loses_only_its_links_to_other_nodes() {
        // East has nodes 1 to 3 and client host 6. West has nodes 4 and 5 and client host 7.
        let isolate_west = Isolate::new(target("west"));
        let links = partitioned_links(&started(isolate_west, None));
        assert!(links.contains(&(4, 1)), "a node of the site cannot reach other nodes");
        assert!(links.contains(&(7, 1)), "the site's clients cannot reach other nodes");
        assert!(!links.contains(&(4, 5)), "the site's nodes reach each other");
        assert!(!links.contains(&(6, 4)), "other clients reach the site");
    }
}
