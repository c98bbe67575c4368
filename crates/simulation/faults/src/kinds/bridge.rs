//! The `bridge` fault: two groups that are connected only through one node.

use super::prelude::*;
use crate::format::format_targets;

/// A partition between two groups that can both still reach one bridge node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bridge {
    /// The first group.
    pub left: Vec<Target>,
    /// The bridge node.
    pub middle: Target,
    /// The second group.
    pub right: Vec<Target>,
}

impl fmt::Display for Bridge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "partition {} | {} with {} as a bridge",
            format_targets(&self.left),
            format_targets(&self.right),
            self.middle.0
        )
    }
}

impl FaultDefinition for Bridge {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "bridge",
        family: FaultFamily::Partition,
        title: "bridge",
        summary: "two groups are connected only through one node",
        fields: &[
            FieldDescriptor::new("left", "the first group"),
            FieldDescriptor::new("middle", "the bridge node"),
            FieldDescriptor::new("right", "the second group"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 3,
        impact: NodeImpact::Available,
    };

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        let left = validator.resolve_hosts("left", &self.left)?;
        let right = validator.resolve_hosts("right", &self.right)?;
        let middle = validator.resolve_hosts("middle", std::slice::from_ref(&self.middle))?;

        validator.validate_disjoint("right", left, right)?;
        validator.validate_disjoint("middle", left.union(right), middle)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let left = resolver.resolve_all(&self.left);
        let right = resolver.resolve_all(&self.right);
        FaultEffect::Partition(resolver.two_way_links(left, right))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let mut nodes = sampler.shuffled_nodes();
        let middle = nodes.swap_remove(0);
        let (left, right) = sampler.random_split(nodes);
        Bridge { left, middle, right }
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Bridge {
            left: remaining.map_targets(&self.left)?,
            middle: remaining.map_target(&self.middle)?,
            right: remaining.map_targets(&self.right)?,
        })
    }

    fn simplified_partition(&self) -> Option<Vec<Vec<Target>>> {
        Some(vec![self.left.clone(), self.right.clone()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{both_directions, partitioned_links, started, target, targets, validation_error};
    use crate::kinds::{FaultKind, Partition};

    fn bridge(left: &[&str], middle: &str, right: &[&str]) -> Bridge {
        Bridge {
            left: targets(left),
            middle: target(middle),
            right: targets(right),
        }
    }

    #[test]
    fn bridge_node_stays_connected() {
        let bridge = started(bridge(&["n1", "n2"], "n3", &["west.nodes"]), None);
        assert_eq!(
            partitioned_links(&bridge),
            both_directions(&[(1, 4), (1, 5), (2, 4), (2, 5)])
        );
    }

    #[test]
    fn invalid_fields_are_reported() {
        assert!(validation_error(bridge(&["east"], "n3", &["west"])).contains("in two groups"));
        assert!(validation_error(bridge(&["n1"], "n3", &["n1"])).contains("in two groups"));
    }

    #[test]
    fn removing_bridge_node_yields_plain_partition() {
        let bridge: FaultKind = bridge(&["n1"], "n3", &["n4", "n5"]).into();
        let without = |removed: &'static str| {
            bridge.restrict_to(&RemainingHosts(&move |target: &Target| {
                (target.0 != removed).then(|| target.clone())
            }))
        };
        let plain = Partition {
            groups: vec![targets(&["n1"]), targets(&["n4", "n5"])],
        };

        assert_eq!(without("n3"), Some(plain.into()));
        assert_eq!(without("n1"), None);
    }
}
