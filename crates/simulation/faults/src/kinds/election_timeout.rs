//! The `election_timeout` fault: a node's election timer expires early.

use super::prelude::*;

/// The expiry of a follower's or candidate's election timer, which makes the node start an election. The fault acts
/// only at the instant at which it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ElectionTimeout {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for ElectionTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "election timeout of {}", self.target.0)
    }
}

impl FaultDefinition for ElectionTimeout {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "election_timeout",
        family: FaultFamily::Process,
        title: "timeout",
        summary: "the election timer of a follower or candidate expires at once",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::Never("it is for scripted elections, and only some systems support it"),
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const TIMING: FaultTiming = FaultTiming::Once;

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("expire election timer", |target| {
        ElectionTimeout { target }
    })];

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Request(resolver.resolve(&self.target))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        ElectionTimeout {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}
