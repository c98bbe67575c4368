//! The `command` fault: an operator runs a command that the system declares.

use super::prelude::*;

/// A command of an operator, such as a compaction or the move of a shard. The fault only starts it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Command {
    /// The name under which the system declares the command.
    pub name: String,
    /// The node or role on which the command runs.
    pub target: Target,
    /// A second node that the command concerns. The default is the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<Target>,
}

impl Command {
    /// Creates a fault that runs the command `name` on `target`.
    pub fn new(name: &str, target: impl Into<Target>) -> Command {
        Command {
            target: target.into(),
            name: name.to_owned(),
            peer: None,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command `{}` on {}", self.name, self.target.0)?;
        if let Some(peer) = &self.peer {
            write!(f, " for {}", peer.0)?;
        }
        Ok(())
    }
}

impl FaultDefinition for Command {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "command",
        family: FaultFamily::Process,
        title: "command",
        summary: "an operator starts a command that the system declares",
        fields: &[
            FieldDescriptor::new("name", "the name of the command"),
            FieldDescriptor::TARGET,
            FieldDescriptor::with_roles("peer", "a second node that the command concerns"),
        ],
        nemesis_policy: NemesisPolicy::Never("only the pattern `fault_during_command` knows a system's commands"),
        min_nodes: 1,
        impact: NodeImpact::Available,
    };

    const TIMING: FaultTiming = FaultTiming::Once;

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.validate_node_or_role(&self.target)?;

        let Some(peer) = &self.peer else { return Ok(()) };
        validator
            .validate_node_or_role(peer)
            .map_err(|error| FieldValidationError { field: "peer", ..error })
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Request(resolver.resolve(&self.target))
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        Command {
            name: "compact".to_owned(),
            target: sampler.random_node_or_role(),
            peer: Some(sampler.random_node()),
        }
    }

    fn target(&self) -> Option<&Target> {
        Some(&self.target)
    }

    fn role_targets(&self) -> Vec<&Target> {
        [&self.target].into_iter().chain(&self.peer).collect()
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        let peer = self.peer.as_ref().and_then(|peer| remaining.map_target(peer));
        Some(Command {
            name: self.name.clone(),
            target: remaining.map_target(&self.target)?,
            peer,
        })
    }
}
