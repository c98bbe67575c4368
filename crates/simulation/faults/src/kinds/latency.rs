//! The `latency` fault: extra delay on links.

use super::prelude::*;
use crate::field_validation::validate_positive;
use crate::format::format_targets;
use std::time::Duration;

/// Extra latency between `a` and `b`, in both directions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Latency {
    /// The hosts at one end of the affected links.
    pub a: Vec<Target>,
    /// The hosts at the other end of the affected links.
    pub b: Vec<Target>,
    /// Extra one-way delay of each message, in milliseconds.
    pub extra_ms: u64,
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ms more latency between {} and {}",
            self.extra_ms,
            format_targets(&self.a),
            format_targets(&self.b)
        )
    }
}

impl FaultDefinition for Latency {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "latency",
        family: FaultFamily::Delay,
        title: "latency",
        summary: "messages are delayed in both directions",
        fields: &[
            FieldDescriptor::with_roles("a", "the hosts at one end of the link"),
            FieldDescriptor::with_roles("b", "the hosts at the other end of the link"),
            FieldDescriptor::new("extra_ms", "extra one-way delay of each message, in milliseconds"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Link("add 100 ms latency", |a, b| Latency {
        a: vec![a],
        b: vec![b],
        extra_ms: 100,
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.resolve_hosts_or_role("a", &self.a)?;
        validator.resolve_hosts_or_role("b", &self.b)?;
        validate_positive("extra_ms", self.extra_ms)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let links = resolver.two_way_links(resolver.resolve_all(&self.a), resolver.resolve_all(&self.b));
        FaultEffect::Delay(links, Duration::from_millis(self.extra_ms))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let (a, b) = sampler.random_link_endpoints();
        Latency {
            a,
            b,
            extra_ms: sampler.uniform_in(sampler.ranges.latency_ms),
        }
    }

    fn role_targets(&self) -> Vec<&Target> {
        self.a.iter().chain(&self.b).collect()
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Latency {
            a: remaining.map_targets(&self.a)?,
            b: remaining.map_targets(&self.b)?,
            ..*self
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::active_faults::LinkStatus;
    use crate::kinds::tests::{started, targets, validation_error};
    use schism_trace::HostId;

    fn latency(extra_ms: u64) -> Latency {
        Latency {
            a: targets(&["n1"]),
            b: targets(&["west.nodes"]),
            extra_ms,
        }
    }

    #[test]
    fn delays_both_directions_and_no_other_link() {
        let active = started(latency(7), None);
        let status = |from, to| active.link_state(HostId(from), HostId(to)).status();
        let slow = LinkStatus::Open {
            extra: Duration::from_millis(7),
        };

        assert_eq!(status(1, 4), slow);
        assert_eq!(status(5, 1), slow);
        assert_eq!(status(4, 5), LinkStatus::Open { extra: Duration::ZERO });
    }

    #[test]
    fn invalid_fields_are_reported() {
        assert!(validation_error(latency(0)).contains("`extra_ms`"));
    }
}
