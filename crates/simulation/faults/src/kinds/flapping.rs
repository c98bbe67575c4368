//! The `flapping` fault: an intermittent partition.

use super::prelude::*;
use crate::definition::FlapIntervals;
use crate::field_validation::validate_positive;
use crate::format::format_groups;
use std::time::Duration;

/// An intermittent partition whose links are alternately down for `down_ms` and up for `up_ms`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flapping {
    /// Disjoint groups of hosts.
    pub groups: Vec<Vec<Target>>,
    /// The duration of each down interval, in milliseconds.
    pub down_ms: u64,
    /// The duration of each up interval, in milliseconds.
    pub up_ms: u64,
}

impl fmt::Display for Flapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Flapping { groups, down_ms, up_ms } = self;
        write!(
            f,
            "flapping partition {}, {down_ms} ms down and {up_ms} ms up",
            format_groups(groups)
        )
    }
}

impl FaultDefinition for Flapping {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "flapping",
        family: FaultFamily::Partition,
        title: "flapping",
        summary: "an intermittent partition",
        fields: &[
            FieldDescriptor::with_roles("groups", "disjoint groups of hosts"),
            FieldDescriptor::new("down_ms", "duration of each down interval, in milliseconds"),
            FieldDescriptor::new("up_ms", "duration of each up interval, in milliseconds"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.validate_groups(&self.groups)?;
        validate_positive("down_ms", self.down_ms)?;
        validate_positive("up_ms", self.up_ms)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Partition(resolver.links_between_groups(&self.groups))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let range = sampler.ranges.flap_ms;
        Flapping {
            groups: sampler.random_groups(),
            down_ms: sampler.uniform_in(range),
            up_ms: sampler.uniform_in(range),
        }
    }

    fn role_targets(&self) -> Vec<&Target> {
        self.groups.iter().flatten().collect()
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Flapping {
            groups: remaining.map_groups(&self.groups)?,
            ..*self
        })
    }

    fn simplified_partition(&self) -> Option<Vec<Vec<Target>>> {
        Some(self.groups.clone())
    }

    fn flap_intervals(&self) -> Option<FlapIntervals> {
        Some(FlapIntervals {
            down: Duration::from_millis(self.down_ms),
            up: Duration::from_millis(self.up_ms),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{both_directions, partitioned_links, started, targets, validation_error};

    fn flapping(down_ms: u64, up_ms: u64) -> Flapping {
        Flapping {
            groups: vec![targets(&["n1"]), targets(&["n2"])],
            down_ms,
            up_ms,
        }
    }

    #[test]
    fn links_start_down_and_alternate() {
        let mut active = started(flapping(5, 5), None);
        assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));

        active.flap(0, false);
        assert_eq!(partitioned_links(&active), []);

        active.flap(0, true);
        assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));
    }

    #[test]
    fn invalid_fields_are_reported() {
        assert!(validation_error(flapping(0, 1)).contains("`down_ms`"));
        assert!(validation_error(flapping(1, 86_400_001)).contains("`up_ms`"));
    }
}
