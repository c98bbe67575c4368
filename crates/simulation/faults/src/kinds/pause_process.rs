//! The `pause_process` fault: a `pause` of only one process of a node.

use super::prelude::*;
use crate::combined_effects::ProcessState;

/// The pause of one named process, as if by SIGSTOP. The node's other processes keep running, and so do those that it has
/// started. It resumes when the fault ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PauseProcess {
    /// The targeted node or role.
    pub target: Target,
    /// The name of the process.
    pub process: String,
}

impl fmt::Display for PauseProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "pause of `{}` on {}", self.process, self.target.0)
    }
}

impl FaultDefinition for PauseProcess {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "pause_process",
        family: FaultFamily::Process,
        title: "one process",
        summary: "one named process of the node is paused, as if by SIGSTOP",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("process", "the name of the process"),
        ],
        nemesis_policy: NemesisPolicy::Never("only the pattern `process_outage` knows a system's processes"),
        min_nodes: 1,
        impact: NodeImpact::Unavailable,
    };

    const TIMING: FaultTiming = FaultTiming::AfterTimeout;

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::NamedProcess(
            resolver.resolve(&self.target),
            self.process.clone(),
            ProcessState::Paused,
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        PauseProcess {
            target: sampler.random_node_or_role(),
            process: "agent".to_owned(),
        }
    }

    single_target!();
}
