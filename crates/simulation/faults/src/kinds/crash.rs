//! The `crash` fault: a process crashes and later restarts.

use super::prelude::*;
use crate::combined_effects::ProcessState;

/// A process crash. All completed disk writes survive, and the process restarts when the fault ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Crash {
    /// The targeted node or role.
    pub target: Target,
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "crash of {}", self.target.0)
    }
}

impl FaultDefinition for Crash {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "crash",
        family: FaultFamily::Process,
        title: "crash",
        summary: "the process crashes and restarts when the fault ends; all disk writes are kept",
        fields: &[FieldDescriptor::TARGET],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("crash node", |target| Crash { target })];

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Process(resolver.resolve(&self.target), ProcessState::Crashed)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Crash {
            target: sampler.random_node_or_role(),
        }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{started, target, validation_error};
    use schism_trace::HostId;

    #[test]
    fn crash_stops_process_but_not_disk() {
        let active = started(
            Crash {
                target: target("@leader"),
            },
            Some(3),
        );
        assert_eq!(active.process_state(HostId(3)), ProcessState::Crashed);
        assert_eq!(active.process_state(HostId(1)), ProcessState::Running);
        assert_eq!(active.disk_state(HostId(3)), Default::default());
    }

    #[test]
    fn client_hosts_cannot_be_crashed() {
        assert_eq!(
            validation_error(Crash { target: target("east") }),
            "fault 0 (`crash` at 5000 ms), `target`: `east` includes `east.clients`, which is not a node; \
             allowed: a node, the nodes of a site (`SITE.nodes`), or a role"
        );
    }
}
