//! The `leadership_transfer` fault: an administrator moves the leadership to another node.

use super::prelude::*;

/// A request to the leader to transfer its leadership (Raft dissertation, section 3.10). The fault acts only at the
/// instant at which it starts, and the transfer may fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeadershipTransfer {
    /// The node or role that is to become the leader.
    pub target: Target,
}

impl fmt::Display for LeadershipTransfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "leadership transfer to {}", self.target.0)
    }
}

impl FaultDefinition for LeadershipTransfer {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "leadership_transfer",
        family: FaultFamily::Process,
        title: "transfer",
        summary: "the leader is asked to transfer its leadership to the target",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const TIMING: FaultTiming = FaultTiming::Once;

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Request(resolver.resolve(&self.target))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        LeadershipTransfer {
            target: sampler.random_node(),
        }
    }

    single_target!();
}
