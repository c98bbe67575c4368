//! The `corrupt_reads` fault: bit flips in disk reads.

use super::prelude::*;
use crate::combined_effects::DiskState;

/// A disk fault that flips one bit in some reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CorruptReads {
    /// The targeted node or role.
    pub target: Target,
    /// Probability that a read is corrupted, in parts per million.
    pub ppm: u32,
}

impl fmt::Display for CorruptReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "disk of {} corrupting {} % of reads",
            self.target.0,
            f64::from(self.ppm) / 1e4
        )
    }
}

impl FaultDefinition for CorruptReads {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "corrupt_reads",
        family: FaultFamily::Disk,
        title: "bad disk",
        summary: "reads return data with a flipped bit",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("ppm", "probability that a read is corrupted, in parts per million"),
        ],
        nemesis_policy: NemesisPolicy::Never("no system tolerates this fault on a majority of disks"),
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        if !(1..=1_000_000).contains(&self.ppm) {
            return field_error(
                "ppm",
                "the probability is out of range",
                "allowed: 1 to 1000000 parts per million",
            );
        }
        validator.validate_node_or_role(&self.target)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Disk(
            resolver.resolve(&self.target),
            DiskState {
                corrupt_ppm: self.ppm,
                ..DiskState::default()
            },
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        CorruptReads {
            target: sampler.random_node_or_role(),
            ppm: sampler.uniform_between(1000, 100_000) as u32,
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
        for ppm in [0, 1_000_001] {
            let fault = CorruptReads {
                target: target("n2"),
                ppm,
            };
            assert!(validation_error(fault).contains("probability is out of range"));
        }
    }
}
