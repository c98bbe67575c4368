//! The `hold` fault: messages are buffered until the fault ends.

use super::prelude::*;
use crate::format::format_targets;

/// A fault that holds all messages between `a` and `b`, in both directions, and releases them when it ends. That
/// includes the messages that are in flight when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hold {
    /// The hosts at one end of the affected links.
    pub a: Vec<Target>,
    /// The hosts at the other end of the affected links.
    pub b: Vec<Target>,
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "hold between {} and {}",
            format_targets(&self.a),
            format_targets(&self.b)
        )
    }
}

impl FaultDefinition for Hold {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "hold",
        family: FaultFamily::Delay,
        title: "hold",
        summary: "messages are held until the fault ends",
        fields: &[
            FieldDescriptor::with_roles("a", "the hosts at one end of the link"),
            FieldDescriptor::with_roles("b", "the hosts at the other end of the link"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Link("hold messages", |a, b| Hold {
        a: vec![a],
        b: vec![b],
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.resolve_hosts_or_role("a", &self.a)?;
        validator.resolve_hosts_or_role("b", &self.b).map(|_| ())
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Hold(resolver.two_way_links(resolver.resolve_all(&self.a), resolver.resolve_all(&self.b)))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let (a, b) = sampler.random_link_endpoints();
        Hold { a, b }
    }

    fn role_targets(&self) -> Vec<&Target> {
        self.a.iter().chain(&self.b).collect()
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Hold {
            a: remaining.map_targets(&self.a)?,
            b: remaining.map_targets(&self.b)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::active_faults::LinkStatus;
    use crate::kinds::tests::{started, targets};
    use schism_trace::HostId;
    use std::time::Duration;

    #[test]
    fn holds_both_directions_and_no_other_link() {
        let active = started(
            Hold {
                a: targets(&["n1"]),
                b: targets(&["n2"]),
            },
            None,
        );
        let status = |from, to| active.link_state(HostId(from), HostId(to)).status();

        assert_eq!(status(1, 2), LinkStatus::Held);
        assert_eq!(status(2, 1), LinkStatus::Held);
        assert_eq!(status(1, 3), LinkStatus::Open { extra: Duration::ZERO });
    }
}
