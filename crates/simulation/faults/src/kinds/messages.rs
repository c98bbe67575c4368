//! The `messages` fault: loss, reordering and duplication of individual messages.

use super::prelude::*;
use crate::field_validation::validate_message_chaos;
use crate::format::{format_chaos_rates, format_targets};
use crate::message_chaos::MessageChaos;
use schism_trace::MessageKind;

/// A fault that randomly drops, reorders or duplicates messages from `from` to `to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Messages {
    /// The senders. An empty list denotes all hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<Target>,
    /// The receivers. An empty list denotes all hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<Target>,
    /// The affected message kinds. An empty list denotes all kinds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub kinds: Vec<MessageKind>,
    /// The fault rates.
    #[serde(flatten)]
    pub chaos: MessageChaos,
}

impl Messages {
    /// Applies `chaos` to the messages of all kinds between all hosts.
    pub fn all(chaos: MessageChaos) -> Messages {
        Messages {
            from: Vec::new(),
            to: Vec::new(),
            kinds: Vec::new(),
            chaos,
        }
    }

    /// Applies `chaos` to the messages in one direction. An empty list denotes all hosts.
    pub fn between(from: Vec<Target>, to: Vec<Target>, chaos: MessageChaos) -> Messages {
        Messages {
            from,
            to,
            ..Messages::all(chaos)
        }
    }

    /// Restricts the fault to these kinds of message.
    #[doc(hidden)]
    #[must_use]
    pub fn with_kinds(mut self, kinds: Vec<MessageKind>) -> Messages {
        self.kinds = kinds;
        self
    }
}

impl fmt::Display for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds: Vec<&str> = self.kinds.iter().map(|kind| kind.name()).collect();
        let kinds = if kinds.is_empty() {
            "messages".into()
        } else {
            kinds.join(", ")
        };

        write!(
            f,
            "{kinds} from {} to {} {}",
            format_targets(&self.from),
            format_targets(&self.to),
            format_chaos_rates(&self.chaos)
        )
    }
}

impl FaultDefinition for Messages {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "messages",
        family: FaultFamily::Messages,
        title: "message chaos",
        summary: "individual messages are lost, reordered or duplicated",
        fields: &[
            FieldDescriptor::with_roles("from", "the senders (default: all hosts)"),
            FieldDescriptor::with_roles("to", "the receivers (default: all hosts)"),
            FieldDescriptor::new("kinds", "the message kinds (default: all)"),
            FieldDescriptor::new("loss_ppm", "probability that a message is lost"),
            FieldDescriptor::new("reorder_ppm", "probability that a message is reordered"),
            FieldDescriptor::new("reorder_ms", "maximum delay of a reordered message, in milliseconds"),
            FieldDescriptor::new("duplicate_ppm", "probability that a message is delivered twice"),
            FieldDescriptor::new("jitter_ms", "maximum jitter of every message, in milliseconds"),
        ],
        nemesis_policy: NemesisPolicy::ByDefault,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] =
        &[MenuAction::Link("lose every third message", |a, b| Messages {
            from: vec![a],
            to: vec![b],
            kinds: Vec::new(),
            chaos: MessageChaos {
                loss_ppm: 333_333,
                ..MessageChaos::NONE
            },
        })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        let max = MessageKind::ALL.len();
        if self.kinds.len() > max {
            return field_error(
                "kinds",
                format!("{} message kinds are listed, but only {max} exist", self.kinds.len()),
                "list each kind once",
            );
        }

        validator.resolve_optional_hosts("from", &self.from)?;
        validator.resolve_optional_hosts("to", &self.to)?;

        if self.chaos == MessageChaos::NONE {
            return field_error(
                "fault",
                "the fault has no effect on any message",
                "set at least one of: loss_ppm, reorder_ppm, duplicate_ppm, jitter_ms",
            );
        }
        validate_message_chaos(&self.chaos)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let mut kinds = if self.kinds.is_empty() {
            MessageKind::ALL.to_vec()
        } else {
            self.kinds.clone()
        };
        kinds.sort_unstable();
        kinds.dedup();

        let links = resolver.one_way_links(
            resolver.resolve_or_all_hosts(&self.from),
            resolver.resolve_or_all_hosts(&self.to),
        );
        FaultEffect::Messages {
            links,
            kinds,
            chaos: self.chaos,
        }
    }

    /// Samples a fault that affects either all messages or one kind of request and its reply.
    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let exchanges = [
            MessageKind::AppendEntries,
            MessageKind::Vote,
            MessageKind::Request,
            MessageKind::Replicate,
        ];
        let kinds = if sampler.one_in(3) {
            let kind = sampler.choose(&exchanges);
            vec![kind, kind.reply()]
        } else {
            Vec::new()
        };

        let ranges = sampler.ranges;
        let chaos = MessageChaos {
            loss_ppm: sampler.uniform_in(ranges.loss_ppm) as u32,
            reorder_ppm: sampler.uniform_in(ranges.reorder_ppm) as u32,
            reorder_ms: sampler.uniform_in(ranges.reorder_ms),
            duplicate_ppm: sampler.uniform_in(ranges.duplicate_ppm) as u32,
            jitter_ms: sampler.uniform_in(ranges.jitter_ms),
        };

        Messages {
            // An empty list matches everything.
            from: Vec::new(),
            to: Vec::new(),
            kinds,
            chaos,
        }
    }

    fn role_targets(&self) -> Vec<&Target> {
        self.from.iter().chain(&self.to).collect()
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Messages {
            from: remaining.map_targets_or_all(&self.from)?,
            to: remaining.map_targets_or_all(&self.to)?,
            ..self.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::active_faults::ActiveFaults;
    use crate::kinds::tests::{targets, validation_error};
    use crate::schedule::{Fault, FaultSchedule};
    use crate::topology::tests::two_sites;
    use schism_trace::HostId;

    #[test]
    fn rates_combine_with_baseline() {
        let baseline = MessageChaos {
            loss_ppm: 100_000,
            reorder_ppm: 0,
            reorder_ms: 5,
            duplicate_ppm: 0,
            jitter_ms: 1,
        };
        let chaos = MessageChaos {
            loss_ppm: 500_000,
            reorder_ppm: 1,
            reorder_ms: 3,
            duplicate_ppm: 1_000_000,
            jitter_ms: 2,
        };

        // The fault affects votes from n1 to any host. Listing the kind twice must not apply it twice.
        let kinds = vec![MessageKind::Vote, MessageKind::Vote];
        let kind = Messages {
            from: targets(&["n1"]),
            to: vec![],
            kinds,
            chaos,
        };
        let faults = vec![Fault::new(0, None, kind)];
        let mut active = ActiveFaults::new(&two_sites(), &FaultSchedule { faults }, baseline, 1000).unwrap();
        let fault_id = 0;
        let n1 = HostId(1);
        let other = HostId(7);

        assert_eq!(active.message_chaos(n1, other, MessageKind::Vote), baseline);

        // Probabilities combine as independent events, so 10% and 50% give 55%. Of two delays, the longer applies.
        active.start(fault_id, None);
        let both = MessageChaos {
            loss_ppm: 550_000,
            reorder_ppm: 1,
            reorder_ms: 5,
            duplicate_ppm: 1_000_000,
            jitter_ms: 2,
        };
        assert_eq!(active.message_chaos(n1, other, MessageKind::Vote), both);
        assert_eq!(active.message_chaos(n1, other, MessageKind::VoteReply), baseline);
        assert_eq!(active.message_chaos(other, n1, MessageKind::Vote), baseline);

        active.end(fault_id);
        assert_eq!(active.message_chaos(n1, other, MessageKind::Vote), baseline);
    }

    #[test]
    fn invalid_fields_are_reported() {
        let messages = |chaos| Messages::all(chaos);

        assert!(validation_error(messages(MessageChaos::NONE)).contains("no effect on any message"));

        let excessive_loss = MessageChaos {
            loss_ppm: 1_000_001,
            ..MessageChaos::NONE
        };
        assert!(validation_error(messages(excessive_loss)).contains("parts per million"));

        let reorder_without_delay = MessageChaos {
            reorder_ppm: 1,
            ..MessageChaos::NONE
        };
        assert!(validation_error(messages(reorder_without_delay)).contains("requires a nonzero delay"));
    }

    #[test]
    fn description_is_readable() {
        let chaos = MessageChaos {
            loss_ppm: 15_000,
            jitter_ms: 2,
            ..MessageChaos::NONE
        };
        let kind = Messages {
            from: vec![],
            to: targets(&["n1"]),
            kinds: vec![MessageKind::Vote],
            chaos,
        };

        assert_eq!(
            kind.to_string(),
            "vote from all hosts to n1 1.5 % lost, up to 2 ms late"
        );
    }
}
