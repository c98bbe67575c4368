//! The `pause` fault: a process is suspended.

use super::prelude::*;
use crate::combined_effects::ProcessState;
use crate::nemesis_ranges::NemesisRanges;

/// A process pause, as if by SIGSTOP. The process resumes when the fault ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for Pause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "pause of {}", self.target.0)
    }
}

impl FaultDefinition for Pause {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "pause",
        family: FaultFamily::Process,
        title: "pause",
        summary: "the process is paused, as if by SIGSTOP",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    const TIMING: FaultTiming = FaultTiming::AfterTimeout;

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("pause node", |target| Pause { target })];

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Process(resolver.resolve(&self.target), ProcessState::Paused)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Pause {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();

    fn duration_range_ms(ranges: &NemesisRanges) -> Option<[u64; 2]> {
        ranges.pause_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{started, target};
    use schism_trace::HostId;

    #[test]
    fn all_nodes_of_a_site_are_paused() {
        let active = started(
            Pause {
                target: target("west.nodes"),
            },
            None,
        );
        let states = [1, 4, 5].map(|host| active.process_state(HostId(host)));
        assert_eq!(
            states,
            [ProcessState::Running, ProcessState::Paused, ProcessState::Paused]
        );
    }
}
