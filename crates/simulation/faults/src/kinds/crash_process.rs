//! The `crash_process` fault: a `crash` of only one process of a node.

use super::prelude::*;
use crate::combined_effects::ProcessState;

/// The crash of one named process, as if by SIGKILL. The node's other processes keep running, and so do those that it has
/// started. It restarts when the fault ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CrashProcess {
    /// The targeted node or role.
    pub target: Target,
    /// The name of the process.
    pub process: String,
}

impl fmt::Display for CrashProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "crash of `{}` on {}", self.process, self.target.0)
    }
}

impl FaultDefinition for CrashProcess {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "crash_process",
        family: FaultFamily::Process,
        title: "one process",
        summary: "one named process of the node crashes, and restarts when the fault ends",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("process", "the name of the process"),
        ],
        nemesis_policy: NemesisPolicy::Never("only the pattern `process_outage` knows a system's processes"),
        min_nodes: 1,
        impact: NodeImpact::Unavailable,
    };

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::NamedProcess(
            resolver.resolve(&self.target),
            self.process.clone(),
            ProcessState::Crashed,
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        CrashProcess {
            target: sampler.random_node_or_role(),
            process: "agent".to_owned(),
        }
    }

    single_target!();
}
