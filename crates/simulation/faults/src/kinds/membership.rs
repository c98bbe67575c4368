//! The `membership` fault: an administrator reconfigures the cluster.

use super::prelude::*;
use crate::effect::Members;
use crate::format::format_targets;
use crate::sampler::sorted_targets;
use schism_trace::HostSet;

/// A membership change that makes the given nodes the only voters.
///
/// The other nodes are removed, unless they are listed as learners. When the fault ends, all become voters again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Membership {
    /// The voters while the fault is active.
    pub voters: Vec<Target>,
    /// The nodes that receive the log and do not vote while the fault is active.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<Target>,
}

impl Membership {
    /// Creates a change that removes every node but `voters`.
    pub fn from_voters(voters: Vec<Target>) -> Membership {
        Membership {
            voters,
            learners: Vec::new(),
        }
    }

    /// Also keeps `learners`, which receive the log and do not vote.
    #[must_use]
    pub fn with_learners(mut self, learners: Vec<Target>) -> Membership {
        self.learners = learners;
        self
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "membership {}", format_targets(&self.voters))?;
        if !self.learners.is_empty() {
            write!(f, " with learners {}", format_targets(&self.learners))?;
        }
        Ok(())
    }
}

impl FaultDefinition for Membership {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "membership",
        family: FaultFamily::Members,
        title: "members",
        summary: "only the given nodes are voters until the fault ends",
        fields: &[
            FieldDescriptor::new("voters", "the voters while the fault is active"),
            FieldDescriptor::new("learners", "the members that do not vote (default: none)"),
        ],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 3,
        impact: NodeImpact::Available,
    };

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        let voters = resolve_nodes(validator, "voters", &self.voters)?;
        if self.learners.is_empty() {
            return Ok(());
        }

        let learners = resolve_nodes(validator, "learners", &self.learners)?;
        match learners.intersection(voters).iter().next() {
            Some(node) => field_error("learners", format!("`{node}` is also a voter"), "list each node once"),
            None => Ok(()),
        }
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Members(Members {
            voters: resolver.resolve_all(&self.voters),
            learners: resolver.resolve_all(&self.learners),
        })
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let mut voters = sampler.shuffled_targets(sampler.topology.member_nodes());

        // The voters must include at least two nodes and a majority of all nodes. Some voter is then running whenever
        // only a minority of nodes is down.
        let max = voters.len() - 1;
        let min = (max / 2 + 1).max(2);
        let count = sampler.uniform_between(min as u64, max as u64);

        voters.truncate(count as usize);
        Membership::from_voters(sorted_targets(voters))
    }

    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self> {
        Some(Membership {
            voters: remaining.map_targets(&self.voters)?,
            learners: remaining.map_targets(&self.learners).unwrap_or_default(),
        })
    }
}

/// Resolves the `targets` of `field`, which must all be nodes.
fn resolve_nodes(
    validator: &TargetValidator,
    field: &'static str,
    targets: &[Target],
) -> Result<HostSet, FieldValidationError> {
    let hosts = validator.resolve_hosts(field, targets)?;
    if let Some(node) = hosts.intersection(validator.topology.stateless_nodes).iter().next() {
        return field_error(field, format!("`{node}` is stateless"), "list only members");
    }

    match hosts.difference(validator.topology.all_nodes()).iter().next() {
        Some(client) => field_error(
            field,
            format!("`{}` is not a node", validator.topology.host_name(client)),
            "allowed: nodes, or the nodes of a site (`SITE.nodes`)",
        ),
        None => Ok(hosts),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{started, targets, validation_error};
    use schism_trace::HostId;

    #[test]
    fn voters_are_restored_when_fault_ends() {
        let mut active = started(Membership::from_voters(targets(&["n2", "west.nodes"])), None);
        assert_eq!(active.members().voters, [2, 4, 5].map(HostId).into_iter().collect());

        active.end(0);
        assert_eq!(active.members().voters, active.topology().all_nodes());
    }

    #[test]
    fn voter_cannot_be_a_learner() {
        let fault = Membership {
            voters: targets(&["n1", "n2"]),
            learners: targets(&["n2"]),
        };
        assert!(validation_error(fault).contains("`n2` is also a voter"));
    }

    #[test]
    fn client_hosts_cannot_be_voters() {
        assert!(validation_error(Membership::from_voters(targets(&["west"]))).contains("`west.clients` is not a node"));
    }
}
