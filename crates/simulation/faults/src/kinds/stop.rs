//! The `stop` fault: a process is asked to shut down, and later restarts.

use super::prelude::*;
use crate::combined_effects::ProcessState;

/// A graceful stop. A program gets its stop signal, and code that does not handle the request ends at once, as on
/// `SIGTERM`. When the fault ends, the process is killed if it still runs, and restarts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stop {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "graceful stop of {}", self.target.0)
    }
}

impl FaultDefinition for Stop {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "stop",
        family: FaultFamily::Process,
        title: "stop",
        summary: "the process is asked to shut down; when the fault ends, it is killed if necessary and restarts",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Process(resolver.resolve(&self.target), ProcessState::Stopping)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Stop {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}
