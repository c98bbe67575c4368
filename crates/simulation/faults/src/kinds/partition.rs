//! The `partition` fault: groups of hosts cannot communicate.

use super::prelude::*;
use crate::format::format_groups;

/// A network partition that drops all messages between different groups. Hosts that are in no group are unaffected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// Disjoint groups of hosts.
    pub groups: Vec<Vec<Target>>,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {}", format_groups(&self.groups))
    }
}

impl FaultDefinition for Partition {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "partition",
        family: FaultFamily::Partition,
        title: "partition",
        summary: "all messages between different groups are dropped",
        fields: &[FieldDescriptor::with_roles("groups", "disjoint groups of hosts")],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Link("partition link", |a, b| Partition {
        groups: vec![vec![a], vec![b]],
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.validate_groups(&self.groups)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Partition(resolver.links_between_groups(&self.groups))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Partition {
            groups: sampler.random_groups(),
        }
    }

    fn role_targets(&self) -> Vec<&Target> {
        self.groups.iter().flatten().collect()
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Partition {
            groups: remaining.map_groups(&self.groups)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{both_directions, partitioned_links, started, targets, validation_error};

    fn partition(groups: &[&[&str]]) -> Partition {
        Partition {
            groups: groups.iter().map(|group| targets(group)).collect(),
        }
    }

    #[test]
    fn site_is_partitioned_with_its_clients() {
        let across: Vec<(u16, u16)> = [1, 2, 3, 6]
            .into_iter()
            .flat_map(|east| [4, 5, 7].map(|west| (east, west)))
            .collect();
        assert_eq!(
            partitioned_links(&started(partition(&[&["east"], &["west"]]), None)),
            both_directions(&across)
        );
    }

    #[test]
    fn host_in_no_group_is_unaffected() {
        assert_eq!(
            partitioned_links(&started(partition(&[&["n1"], &["n2"]]), None)),
            both_directions(&[(1, 2)])
        );
    }

    #[test]
    fn role_takes_its_holder_out_of_the_other_groups() {
        let active = started(partition(&[&["@leader", "n4"], &["east.nodes"]]), Some(2));
        assert_eq!(
            partitioned_links(&active),
            both_directions(&[(1, 2), (1, 4), (2, 3), (3, 4)])
        );
    }

    #[test]
    fn errors_list_allowed_values() {
        assert_eq!(
            validation_error(partition(&[&["east"], &["wset"]])),
            "fault 0 (`partition` at 5000 ms), `groups`: unknown node or site `wset`; allowed: n1, n2, n3, n4, \
             n5, east, east.nodes, east.clients, west, west.nodes, west.clients, @leader, @follower, @there"
        );
        assert_eq!(
            validation_error(partition(&[&["east"], &["west", "n2"]])),
            "fault 0 (`partition` at 5000 ms), `groups`: `n2` is in two groups; allowed: disjoint groups"
        );
        assert!(validation_error(partition(&[&["east"]])).contains("list two or more groups"));
        assert!(validation_error(partition(&[&["@leader"], &["@leader", "n2"]])).contains("listed twice"));
    }
}
