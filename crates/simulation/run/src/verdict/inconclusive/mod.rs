//! Determines whether a run is inconclusive. A run is inconclusive if it exercised the system too little for passing
//! checks to be meaningful. The rule is that what the user asked for and was not tested never passes. `SeedTally` applies
//! it to what only many runs can test.
//!
//! * `reason`: the kinds of reason.
//! * `too_few_acks`: too few operations were acknowledged.
//! * `fault_status`: what can become of a fault.
//! * `fault_classification`: gives each fault its status, using `inapplicable_faults`, `no_effect_faults` and
//!   `unexercised_faults`.
//! * `fault_policy`: the statuses that prevent a pass.
//! * `replaced_operations`: operations that the system lacks.
//! * `required_leader`: faults that assume another leader.
//! * `search_goals`: what only a whole search must achieve.

pub(super) mod fault_classification;
mod fault_policy;
pub(super) mod fault_status;
mod inapplicable_faults;
mod no_effect_faults;
mod reason;
mod replaced_operations;
pub(super) mod required_leader;
mod search_goals;
mod too_few_acks;
mod unexercised_faults;

pub use reason::{InconclusiveReason, UnmetRequirement};

use crate::clients::ClientReport;
use crate::plan::RunPlan;
use crate::systems::run_target::RunTarget;
use crate::systems::{Observability, PromisedAvailability, PromisedConsistency, SystemProperties};
use fault_status::{FaultEvidence, FaultResult};
use schism_checks::history::{History, Operation};
use schism_checks::{CheckName, format_seconds};
use schism_scenario::{AckScope, CoveragePoint, FailoverRule, RunSpec};
use schism_sim::sim::SimOutput;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostSet};
use std::collections::BTreeMap;

const BUDGET_EXHAUSTED_MESSAGE: &str = "not checked: the linearizability search exhausted its budget of steps or \
    memory; raise check_steps or check_memory_mb, or use fewer clients, or fewer operations per key";

/// The inputs and outputs of a completed simulation, as needed by the checks.
pub(super) struct CheckInput<'a> {
    pub spec: &'a RunSpec,
    pub target: &'a RunTarget,
    pub properties: SystemProperties,
    pub plan: &'a RunPlan,
    pub output: &'a SimOutput,
    pub history: &'a History,
    pub clients: &'a ClientReport,
}

impl CheckInput<'_> {
    /// Returns the property against which the history is checked.
    pub(super) fn model_property(&self) -> CheckName {
        self.target.cluster.workload().property()
    }

    /// Returns the operations and other features that the system lacks, each with the reason.
    pub(super) fn untested_features(&self) -> BTreeMap<String, String> {
        let mut untested = replaced_operations::find(&self.spec.script, self.history);
        untested.extend(self.clients.untested_features.clone());
        untested
    }

    pub(super) fn fault_evidence(&self) -> FaultEvidence<'_> {
        FaultEvidence {
            spec: self.spec,
            simulation: &self.plan.spec,
            output: self.output,
            history: self.history,
            capabilities: self.properties.capabilities,
            uses_node_protocol: self.uses_node_protocol(),
        }
    }

    /// Returns `true` if the run is conclusive only with a change of leader.
    fn must_fail_over(&self) -> bool {
        let members = self.plan.spec.topology.member_nodes().len();
        let applies = match self.spec.requirements.failover {
            FailoverRule::None => false,
            FailoverRule::IfElected => members > 1,
            FailoverRule::UnlessPromised => {
                members > 2 && self.properties.availability != PromisedAvailability::WithMajority
            }
        };
        applies && self.properties.must_fail_over
    }

    /// Returns the number of operations, from the start of the script, that the clients are expected to send.
    fn planned_operation_count(&self) -> usize {
        let RunSpec { script, faults, .. } = self.spec;
        match self.spec.requirements.acknowledgements {
            AckScope::None | AckScope::SentOnly => 0,
            AckScope::WholeScript => script.len(),
            AckScope::BeforeFirstFault => {
                script.partition_point(|op| faults.first().is_none_or(|fault| op.at() < fault.start()))
            }
        }
    }

    fn ack_requirements(&self) -> too_few_acks::AckRequirements {
        let planned = &self.spec.script[..self.planned_operation_count()];
        too_few_acks::AckRequirements {
            planned: planned.len(),
            // Without planned operations, every operation that was sent counts.
            last_planned: planned.last().map_or(u32::MAX, |op| op.id),
            last_fault_end: self.plan.spec.timeline().last_end().unwrap_or(ScenarioTime::ZERO),
            needs_two_leaders: self.must_fail_over(),
        }
    }

    /// Returns a reason for each way in which the responses to the clients are too few, or cannot show convergence.
    fn find_missing_responses(&self) -> Vec<InconclusiveReason> {
        let requirements = &self.spec.requirements;
        if requirements.acknowledgements == AckScope::None {
            return Vec::new();
        }

        let mut reasons = too_few_acks::check(self.history, &self.ack_requirements());

        if let Some(problem) = self.describe_unchecked_convergence() {
            let requirement = UnmetRequirement::Evidence(CheckName::Convergence);
            let message = format!("convergence was not checked, because {problem}");
            reasons.push(InconclusiveReason::new(requirement, message));
        }

        if requirements.acknowledgements != AckScope::SentOnly {
            let mut untested = self.target.cluster.find_untested();
            untested.extend(too_few_acks::find_unsuccessful_kinds(
                self.history,
                self.operation_names(),
            ));
            for message in untested {
                reasons.push(InconclusiveReason::new(UnmetRequirement::Acknowledgements, message));
            }
        }
        reasons
    }

    /// Explains why the replicas of an eventually consistent system were not all compared, if that is so.
    fn describe_unchecked_convergence(&self) -> Option<String> {
        if self.properties.consistency == PromisedConsistency::Linearizable {
            return None;
        }
        if !self.plan.spec.schedule.all_faults_end() {
            return Some("a fault never ends; give each fault a `for_ms`".to_owned());
        }

        let read_replicas: HostSet = self.clients.final_reads.values().copied().collect();
        let unread_replicas = self.plan.spec.topology.serving_nodes().difference(read_replicas);
        let node = unread_replicas.iter().next()?;
        Some(format!("no final read was sent to {node}"))
    }

    /// Returns a reason if a node does not serve because it is still outside the cluster. The command that should add it
    /// may be wrong, so that is not a violation.
    fn find_absent_node(&self) -> Option<InconclusiveReason> {
        let (node, _) = self
            .clients
            .unserving_nodes
            .iter()
            .find(|(node, _)| self.clients.absent_nodes.contains(*node))?;
        let message =
            format!("{node} was not added to the cluster again, so its recovery was not tested; --log shows why");
        Some(InconclusiveReason::new(UnmetRequirement::FaultEffective, message))
    }

    /// Returns a reason if a witness has served a client. The system then does not implement the scenario.
    fn find_serving_witness(&self) -> Option<InconclusiveReason> {
        let witnesses = self.plan.spec.topology.witness_nodes();
        let mut acknowledgers = self.history.operations.iter().filter_map(Operation::acknowledger);
        let node = acknowledgers.find(|by| witnesses.contains(by.node))?.node;

        let message =
            format!("the witness {node} served clients, because this system has no witnesses; remove `witness`");
        Some(InconclusiveReason::new(UnmetRequirement::WitnessSupported, message))
    }

    /// Returns a reason if the scenario requires the state of Raft, and the trace has none.
    fn find_missing_raft_state(&self) -> Option<InconclusiveReason> {
        let is_raft_state = |event: &Event| {
            matches!(
                event.kind,
                EventKind::FoundLog { .. } | EventKind::Vote { .. } | EventKind::Append { .. }
            )
        };
        if !self.spec.settings.requires_raft_state || self.output.trace.events.iter().any(is_raft_state) {
            return None;
        }

        let message = "the scenario sets `requires_raft_state`, but no node reported a vote or a log".to_owned();
        Some(InconclusiveReason::new(UnmetRequirement::Feature, message))
    }

    /// Returns a reason if the scenario sets a storage quota, and the system's disks have none.
    fn find_missing_quota(&self) -> Option<InconclusiveReason> {
        let has_quota = self.uses_node_protocol() && self.properties.capabilities.disks;
        if self.spec.settings.disk_bytes.is_none() || has_quota {
            return None;
        }

        let message = "`disk_bytes` limits only programs that use the node protocol; use the fault `full_disk` instead";
        Some(InconclusiveReason::new(UnmetRequirement::Feature, message.to_owned()))
    }

    /// Returns `true` if the nodes are external programs that use the node protocol.
    pub(super) fn uses_node_protocol(&self) -> bool {
        self.properties.observability == Observability::NodeProtocol
    }
}

/// Returns the requirements that a run did not meet. `is_checked` is false if the checker ran out of budget.
pub(super) fn find_reasons(
    input: &CheckInput<'_>,
    is_checked: bool,
    faults: &[FaultResult],
    coverage: &BTreeMap<CoveragePoint, u64>,
) -> Vec<InconclusiveReason> {
    let requirements = &input.spec.requirements;

    let mut reasons = Vec::new();
    if !is_checked {
        reasons.push(InconclusiveReason::new(
            UnmetRequirement::CheckerBudget,
            BUDGET_EXHAUSTED_MESSAGE.into(),
        ));
    }
    reasons.extend(input.find_missing_responses());
    reasons.extend(fault_policy::unmet_requirements(faults, requirements));

    // A generated workload may do without an operation that the system has declared to lack, unless the workload then
    // consists of others than it has chosen. A listed one may not.
    let is_other_workload = requirements.acknowledgements == AckScope::WholeScript
        && replaced_operations::has_unplanned_kind(&input.spec.script, input.history);
    let required_features = if input.spec.workload.scripted || is_other_workload {
        input.untested_features()
    } else {
        input.clients.untested_features.clone()
    };
    for (feature, reason) in required_features {
        let message = format!("{feature} was not tested: {reason}");
        reasons.push(InconclusiveReason::new(UnmetRequirement::Feature, message));
    }

    if let Some(reason) = required_leader::check(input).or_else(|| required_leader::check_replay(input)) {
        reasons.push(reason);
    }
    reasons.extend(input.find_absent_node());
    reasons.extend(input.find_serving_witness());
    reasons.extend(input.find_missing_raft_state());
    reasons.extend(input.find_missing_quota());

    for point in &requirements.coverage {
        let hits = coverage.get(point).copied().unwrap_or(0);
        if hits == 0 {
            let message = format!("required coverage point {} was not hit", point.name());
            reasons.push(InconclusiveReason::new(UnmetRequirement::Coverage(*point), message));
        }
    }

    if let Some(message) = input.target.cluster.find_nondeterminism() {
        reasons.push(InconclusiveReason::new(UnmetRequirement::Determinism, message));
    }
    reasons
}

/// Like [`find_reasons`], for a run that has ended early.
pub(super) fn reasons_for_early_end(input: &CheckInput<'_>, is_checked: bool) -> Vec<InconclusiveReason> {
    let ended = format_seconds(input.output.ended);
    let reason = |subject: &str, check| {
        let message = format!("{subject} was not checked, because the run ended early, at {ended}");
        InconclusiveReason::new(UnmetRequirement::Evidence(check), message)
    };

    let mut reasons = Vec::new();
    if !is_checked {
        reasons.push(reason("the history", input.model_property()));
    }
    reasons.push(reason("recovery", CheckName::Liveness));
    reasons
}
