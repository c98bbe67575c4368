//! The `one_way` fault: an asymmetric partition.

use super::prelude::*;
use crate::format::format_targets;
use crate::sampler::sorted_targets;

/// An asymmetric partition that drops all messages from `from` to `to`. The reverse direction is unaffected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneWay {
    /// The senders.
    pub from: Vec<Target>,
    /// The receivers.
    pub to: Vec<Target>,
}

impl fmt::Display for OneWay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "one-way partition {} -> {}",
            format_targets(&self.from),
            format_targets(&self.to)
        )
    }
}

impl FaultDefinition for OneWay {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "one_way",
        family: FaultFamily::Partition,
        title: "one-way loss",
        summary: "all messages in one direction are dropped",
        fields: &[
            FieldDescriptor::with_roles("from", "the senders whose messages are lost"),
            FieldDescriptor::with_roles("to", "the receivers of those messages"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Link("partition one way", |a, b| OneWay {
        from: vec![a],
        to: vec![b],
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.resolve_hosts_or_role("from", &self.from)?;
        validator.resolve_hosts_or_role("to", &self.to).map(|_| ())
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Partition(resolver.one_way_links(resolver.resolve_all(&self.from), resolver.resolve_all(&self.to)))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let (from, to) = match sampler.uniform_between(1, 3) {
            // The leader either cannot send or cannot receive.
            1 => (vec![FaultParameterSampler::leader_target()], sampler.shuffled_nodes()),
            2 => (sampler.shuffled_nodes(), vec![FaultParameterSampler::leader_target()]),
            _ => sampler.bipartition(),
        };
        OneWay {
            from: sorted_targets(from),
            to: sorted_targets(to),
        }
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(OneWay {
            from: remaining.map_targets(&self.from)?,
            to: remaining.map_targets(&self.to)?,
        })
    }

    fn role_targets(&self) -> Vec<&Target> {
        self.from.iter().chain(&self.to).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{partitioned_links, started, targets, validation_error};

    #[test]
    fn reverse_direction_is_unaffected() {
        let partition = || OneWay {
            from: targets(&["@leader"]),
            to: targets(&["west.nodes"]),
        };
        assert_eq!(partitioned_links(&started(partition(), Some(2))), [(2, 4), (2, 5)]);
        // If the leader is also listed as a receiver, it is not partitioned from itself. If no node is leader, the
        // fault has no effect.
        assert_eq!(partitioned_links(&started(partition(), Some(4))), [(4, 5)]);
        assert_eq!(partitioned_links(&started(partition(), None)), []);
    }

    #[test]
    fn invalid_fields_are_reported() {
        let partition = |from: &[&str], to: &[&str]| OneWay {
            from: targets(from),
            to: targets(to),
        };
        assert!(validation_error(partition(&[], &["west"])).contains("the list is empty"));
    }
}
