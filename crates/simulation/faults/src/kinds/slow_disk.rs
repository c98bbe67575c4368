//! The `slow_disk` fault: extra disk latency.

use super::prelude::*;
use crate::combined_effects::DiskState;
use crate::field_validation::validate_positive;
use std::time::Duration;

/// Extra latency on every operation of a node's disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowDisk {
    /// The targeted node or role.
    pub target: Target,
    /// Extra latency of each operation, in milliseconds.
    pub extra_ms: u64,
}

impl fmt::Display for SlowDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk of {} slower by {} ms", self.target.0, self.extra_ms)
    }
}

impl FaultDefinition for SlowDisk {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "slow_disk",
        family: FaultFamily::Disk,
        title: "slow disk",
        summary: "each sync takes longer",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("extra_ms", "extra latency of each operation, in milliseconds"),
        ],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const TIMING: FaultTiming = FaultTiming::AfterTimeout;

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validate_positive("extra_ms", self.extra_ms)?;
        validator.validate_node_or_role(&self.target)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Disk(
            resolver.resolve(&self.target),
            DiskState {
                extra: Duration::from_millis(self.extra_ms),
                ..DiskState::default()
            },
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        SlowDisk {
            target: sampler.random_node_or_role(),
            extra_ms: sampler.uniform_in(sampler.ranges.slow_disk_ms),
        }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{target, validation_error};

    #[test]
    fn invalid_fields_are_reported() {
        assert!(
            validation_error(SlowDisk {
                target: target("n2"),
                extra_ms: 0
            })
            .contains("0 ms is out of range")
        );
    }
}
