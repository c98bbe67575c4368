//! The `full_disk` fault: a disk without free space.

use super::prelude::*;
use crate::combined_effects::DiskState;

/// A full disk. Writes that need more space fail, but existing data remains readable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FullDisk {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for FullDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk of {} full", self.target.0)
    }
}

impl FaultDefinition for FullDisk {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "full_disk",
        family: FaultFamily::Disk,
        title: "full disk",
        summary: "the disk is full: writes that need more space fail",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 3,
        impact: NodeImpact::Unavailable,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("fill disk", |target| FullDisk { target })];

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Disk(
            resolver.resolve(&self.target),
            DiskState {
                full: true,
                ..DiskState::default()
            },
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        FullDisk {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}
