//! The `corrupt_file` fault: stored data is damaged while a node is down.

use super::prelude::*;
use crate::combined_effects::ProcessState;
use schism_disk::faults::Damage;

/// Damage to stored data. The process crashes, and one file is damaged before it restarts at the end of the fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CorruptFile {
    /// The targeted node or role.
    pub target: Target,
    /// A part of the file's path. The largest file that matches is damaged.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub file: String,
    /// Whether the file is cut short, instead of having a flipped bit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncate: bool,
    /// Whether a sector of 512 bytes is zeroed, instead of having a flipped bit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub zero_sector: bool,
}

impl CorruptFile {
    /// Creates a fault that flips one bit in the largest file of `target`.
    pub fn new(target: impl Into<Target>) -> CorruptFile {
        CorruptFile {
            target: target.into(),
            file: String::new(),
            truncate: false,
            zero_sector: false,
        }
    }

    /// Sets whether the file is truncated instead.
    #[must_use]
    pub fn with_truncation(mut self, truncate: bool) -> CorruptFile {
        self.truncate = truncate;
        self
    }

    /// Sets the kind of damage.
    #[doc(hidden)]
    #[must_use]
    pub fn with_damage(mut self, damage: Damage) -> CorruptFile {
        self.truncate = damage == Damage::Truncation;
        self.zero_sector = damage == Damage::ZeroedSector;
        self
    }

    /// Returns the kind of damage.
    #[doc(hidden)]
    pub fn damage(&self) -> Damage {
        if self.truncate {
            Damage::Truncation
        } else if self.zero_sector {
            Damage::ZeroedSector
        } else {
            Damage::FlippedBit
        }
    }
}

impl fmt::Display for CorruptFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = if self.file.is_empty() {
            "largest file".to_owned()
        } else {
            format!("file `{}`", self.file)
        };
        let damage = match self.damage() {
            Damage::FlippedBit => "corrupted",
            Damage::Truncation => "truncated",
            Damage::ZeroedSector => "zeroed in one sector",
        };
        write!(f, "{file} of {} {damage}", self.target.0)
    }
}

impl FaultDefinition for CorruptFile {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "corrupt_file",
        family: FaultFamily::Disk,
        title: "bad file",
        summary: "the process crashes, and a file has a flipped bit or a zeroed sector, or is truncated, when it restarts",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("file", "a part of the path (default: the largest file)"),
            FieldDescriptor::new("truncate", "whether the file is truncated"),
            FieldDescriptor::new("zero_sector", "whether a sector of 512 bytes is zeroed"),
        ],
        nemesis_policy: NemesisPolicy::Never("most systems assume that synced data stays intact"),
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        if self.truncate && self.zero_sector {
            return field_error(
                "zero_sector",
                "`truncate` is set too",
                "use one fault for each kind of damage",
            );
        }
        validator.validate_node_or_role(&self.target)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Process(resolver.resolve(&self.target), ProcessState::Crashed)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        CorruptFile {
            target: sampler.random_node_or_role(),
            file: String::new(),
            truncate: sampler.one_in(2),
            zero_sector: false,
        }
    }

    single_target!();
}
