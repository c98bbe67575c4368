//! The `lost_sync` fault: a disk acknowledges syncs without persisting data.

use super::prelude::*;
use crate::combined_effects::DiskState;

/// A disk fault in which syncs report success without persisting data. The affected writes survive a crash but not a
/// power loss.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostSync {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for LostSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk of {} not syncing", self.target.0)
    }
}

impl FaultDefinition for LostSync {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "lost_sync",
        family: FaultFamily::Disk,
        title: "no sync",
        summary: "syncs report success without persisting data",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::Never("no system tolerates this fault on a majority of disks"),
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Disk(
            resolver.resolve(&self.target),
            DiskState {
                loses_syncs: true,
                ..DiskState::default()
            },
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        LostSync {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}
