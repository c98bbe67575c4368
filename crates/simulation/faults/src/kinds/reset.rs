//! The `reset` fault: the TCP connections of a node are reset.

use super::prelude::*;

/// A reset of the established TCP connections between a node and other hosts, at both ends. The fault acts only at the
/// instant at which it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for Reset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "connections of {} reset", self.target.0)
    }
}

impl FaultDefinition for Reset {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "reset",
        family: FaultFamily::Process,
        title: "reset",
        summary: "the established TCP connections of the node are reset at both ends",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 3,
        impact: NodeImpact::Available,
    };

    const TIMING: FaultTiming = FaultTiming::Once;

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Reset(resolver.resolve(&self.target))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Reset {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}
