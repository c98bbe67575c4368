//! Determines whether a run is inconclusive. A run is inconclusive if it exercised the system too little for passing
//! checks to be meaningful.
//!
//! * `reason`: the kinds of reason.
//! * `too_few_acks`: too few operations were acknowledged.
//! * [`inapplicable_faults`]: faults that cannot affect this system.
//! * `no_effect_faults`: faults that started but had no effect.
//! * `unexercised_faults`: faults that no client operation could expose.
//! * `required_leader`: faults that assume another leader.

pub mod inapplicable_faults;
mod no_effect_faults;
mod reason;
pub(super) mod required_leader;
mod too_few_acks;
mod unexercised_faults;

pub use reason::{InconclusiveReason, UnmetRequirement};

use crate::check::CheckName;
use crate::clients::ClientReport;
use crate::history::{History, Operation};
use crate::plan::RunPlan;
use crate::scenario::{CoveragePoint, Scenario, ScriptedOp};
use crate::sim::SimOutput;
use crate::systems::target_and_checker::RunTarget;
use crate::systems::{Observability, PromisedAvailability, PromisedConsistency, SystemProperties};
use crate::trace::EventKind;
use std::collections::BTreeMap;

const BUDGET_EXHAUSTED_MESSAGE: &str = "not checked: the linearizability search exhausted its budget of steps or memory; raise check_steps or \
 check_memory_mb, or reduce the number of operations per key";

/// The inputs and outputs of a completed simulation, as needed by the checks.
pub(super) struct CheckInput<'a> {
    pub scenario: &'a Scenario,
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
        self.target.checker.as_ref().map_or(CheckName::Linearizability, |checker| checker.property())
    }

    /// Returns the operations of which enough must be acknowledged. Many enumerated schedules leave no quorum at all, so
    /// only the operations before their first fault count.
    fn required_operations(&self) -> &[ScriptedOp] {
        let (script, first) =
            (&self.plan.load.script, self.scenario.enumerate.as_ref().and(self.plan.faults().first()));
        &script[..script.partition_point(|op| first.is_none_or(|fault| op.at_us < fault.at_ms * 1000))]
    }

    /// Returns `true` if the run is conclusive only with a change of leader. A seed of a search needs none if other seeds
    /// have a long outage, or if the search gave it two nodes, of which one is no majority.
    fn must_fail_over(&self) -> bool {
        let (scenario, SystemProperties { must_fail_over, availability, .. }) = (self.scenario, self.properties);
        let nodes = self.output.trace.nodes;
        let is_exempt = scenario.is_sampled && (availability == PromisedAvailability::WithMajority || nodes == 2);
        must_fail_over && scenario.nemesis.is_some() && nodes > 1 && !is_exempt
    }

    /// Returns a reason if a node does not serve because it is still outside the cluster. The command that should add it
    /// may be wrong, so that is not a violation.
    fn find_absent_node(&self) -> Option<InconclusiveReason> {
        let (node, _) =
            self.clients.unserving_nodes.iter().find(|(node, _)| self.clients.absent_nodes.contains(*node))?;
        let message =
            format!("{node} was not added to the cluster again, so its recovery was not tested; --log shows why");
        Some(InconclusiveReason::new(UnmetRequirement::FaultEffective, message))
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
    coverage: &BTreeMap<CoveragePoint, u64>,
) -> Vec<InconclusiveReason> {
    let CheckInput { scenario, target, properties, plan, output, history, clients } = *input;
    let mut reasons = Vec::from_iter(
        (!is_checked)
            .then(|| InconclusiveReason::new(UnmetRequirement::CheckerBudget, BUDGET_EXHAUSTED_MESSAGE.into())),
    );
    // A recorded violation is replayed only to see whether it recurs. A minimized recording may contain just one or two
    // operations.
    let is_replay = scenario.explicit.as_ref().is_some_and(|explicit| explicit.verdict.is_violation());
    let script = if is_replay { &[][..] } else { input.required_operations() };
    let params = too_few_acks::AckRequirements {
        planned: script.len(),
        last_planned: script.last().map_or(u32::MAX, |op| op.id),
        last_fault_end_ns: plan.spec.timeline().last_end_ns().unwrap_or(0),
        needs_two_leaders: input.must_fail_over(),
    };
    reasons.extend(too_few_acks::check(history, &params));
    if properties.consistency != PromisedConsistency::Linearizable && !plan.spec.schedule.all_faults_end() {
        let message = "convergence was not checked, because a fault never ends; give each fault a `for_ms`";
        reasons.push(InconclusiveReason::new(UnmetRequirement::Evidence(CheckName::Convergence), message.into()));
    }
    let mut untested = target.cluster.find_untested();
    // An external program reports these itself, under the names of its requests.
    if !input.uses_node_protocol() {
        untested.extend(too_few_acks::find_unacknowledged_kinds(history, &|operation| {
            target.cluster.operation_name(operation)
        }));
    }
    let untested = untested.into_iter().filter(|_| !is_replay);
    reasons.extend(untested.map(|message| InconclusiveReason::new(UnmetRequirement::Acknowledgements, message)));

    let reported = output
        .ineffective
        .iter()
        .map(|fault| InconclusiveReason::from_fault(UnmetRequirement::FaultEffective, fault.clone()));
    let is_external = input.uses_node_protocol();
    // Without roles, the last writer is the leader. A generated fault may just have started while there was none.
    let infers_leader = scenario.nemesis.as_ref().is_some_and(|nemesis| !nemesis.patterns.is_empty())
        && history.operations.iter().any(Operation::is_acknowledged_write)
        && !output.trace.events.iter().any(|event| matches!(event.kind, EventKind::Role { .. }));
    let mut inapplicable = inapplicable_faults::check(&plan.spec, &output.trace, is_external);
    // A program may keep its data in a mapped file, whose writes reach the simulated disk only when it syncs them.
    let is_power_loss = |reason: &InconclusiveReason| {
        reason.requirement == UnmetRequirement::FaultEffective && reason.fault_kind.as_deref() == Some("power_loss")
    };
    inapplicable.retain(|reason| !output.inputs.has_processes() || !is_power_loss(reason));
    inapplicable.retain(|reason| !(infers_leader && reason.requirement == UnmetRequirement::RoleReported));
    let faults = reported.chain(inapplicable);
    let capabilities = properties.capabilities;
    reasons.extend(
        faults.filter(|reason| !inapplicable_faults::is_excused(reason, scenario, plan.faults(), capabilities)),
    );
    if !is_replay {
        let not_fired = no_effect_faults::find(&plan.spec, output, is_external);
        reasons.extend(unexercised_faults::check(scenario, plan, history, target.checker.is_none(), &not_fired));
    }
    let wrong_leader = required_leader::check(input).or_else(|| required_leader::check_replay(input));
    reasons.extend(wrong_leader.into_iter().chain(input.find_absent_node()));

    for point in scenario.coverage.iter().filter(|point| coverage.get(*point).is_none_or(|hits| *hits == 0)) {
        let message = format!("required coverage point {} was not hit", point.name());
        reasons.push(InconclusiveReason::new(UnmetRequirement::Coverage(*point), message));
    }
    let nondeterminism = target.cluster.find_nondeterminism();
    reasons.extend(nondeterminism.map(|message| InconclusiveReason::new(UnmetRequirement::Determinism, message)));
    if clients.is_scripted {
        let is_started = |kind: &String| plan.faults().iter().any(|fault| fault.kind.name() == kind);
        reasons.retain(|reason| match reason.requirement {
            UnmetRequirement::RoleReported | UnmetRequirement::FaultEffective => {
                reason.fault_kind.as_ref().is_none_or(is_started)
            }
            requirement => requirement == UnmetRequirement::CheckerBudget,
        });
    }
    reasons
}
