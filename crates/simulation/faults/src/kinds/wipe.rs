//! The `wipe` fault: a node restarts with an empty disk.

use super::prelude::*;
use crate::combined_effects::ProcessState;

/// The loss of a disk, as when a machine is replaced. The process crashes, all data is erased, including synced data,
/// and the node restarts under its old name when the fault ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wipe {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for Wipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk of {} wiped", self.target.0)
    }
}

impl FaultDefinition for Wipe {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "wipe",
        family: FaultFamily::Disk,
        title: "wipe",
        summary: "the process crashes and restarts with an empty disk when the fault ends",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::Never("Raft and Paxos assume that a node keeps its votes and its log"),
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Process(resolver.resolve(&self.target), ProcessState::Wiped)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Wipe {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}
