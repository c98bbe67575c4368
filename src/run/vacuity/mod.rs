//! Determines whether a run is inconclusive. If a run exercised too little, passing checks are meaningless.
//!
//! * `reason`: the kinds of reason.
//! * `acknowledged`: too few operations were acknowledged.
//! * [`ineffective`]: faults that cannot affect this system.
//! * `not_fired`: faults that started but had no effect.
//! * `not_exercised`: faults that no client operation could expose.
//! * `tally`: aggregates reasons across the seeds of a test.

mod acknowledged;
pub mod ineffective;
mod not_exercised;
mod not_fired;
mod reason;
pub(crate) mod tally;

pub use reason::{InconclusiveReason, UnmetRequirement};

use super::plan::RunPlan;
use super::target::RunTarget;
use crate::history::History;
use crate::scenario::{CoveragePoint, Scenario};
use crate::sim::SimOutput;
use std::collections::BTreeMap;

const NOT_CHECKED: &str = "not checked: the linearizability search exhausted its budget of steps or memory; raise check_steps or \
 check_memory_mb, or reduce the number of operations per key";

/// The inputs and outputs of a completed simulation, as needed by the checks.
pub(super) struct CheckInput<'a> {
    pub scenario: &'a Scenario,
    pub target: &'a RunTarget,
    pub plan: &'a RunPlan,
    pub output: &'a SimOutput,
    pub history: &'a History,
}

/// Returns the requirements that a run did not meet. `is_checked` is false if the checker ran out of budget.
pub(super) fn reasons(
    input: &CheckInput<'_>,
    is_checked: bool,
    coverage: &BTreeMap<CoveragePoint, u64>,
) -> Vec<InconclusiveReason> {
    let CheckInput { scenario, target, plan, output, history } = *input;
    let mut reasons = Vec::from_iter(
        (!is_checked).then(|| InconclusiveReason::new(UnmetRequirement::CheckerBudget, NOT_CHECKED.into())),
    );
    // A recorded violation is replayed only to see whether it recurs. If minimized, it may have just one or two
    // operations.
    let is_replay = scenario.explicit.as_ref().is_some_and(|explicit| explicit.verdict.verdict == "violation");
    let script = if is_replay { &[][..] } else { &plan.load.script };
    let params = acknowledged::Requirements {
        planned: script.len(),
        last_planned: script.last().map_or(u32::MAX, |op| op.id),
        last_fault_end_ns: plan.world.timeline().last_end_ns().unwrap_or(0),
        // A user's service may have one node that does everything.
        two_leaders: scenario.nemesis.is_some() && !target.cluster.needs_runtime_per_host(),
    };
    reasons.extend(acknowledged::check(history, &params));

    let reported = output
        .ineffective
        .iter()
        .map(|fault| InconclusiveReason::from_fault(UnmetRequirement::FaultEffective, fault.clone()));
    let faults = reported.chain(ineffective::check(&plan.world, &output.trace));
    let capabilities = target.cluster.capabilities();
    reasons.extend(faults.filter(|reason| !ineffective::is_excused(reason, scenario, plan.faults(), capabilities)));
    if !is_replay {
        let not_fired = not_fired::find(&plan.world, output);
        reasons.extend(not_exercised::check(scenario, plan, history, target.checker.is_none(), &not_fired));
    }

    for point in scenario.coverage.iter().filter(|point| coverage[*point] == 0) {
        let message = format!("required coverage point {} was not hit", point.name());
        reasons.push(InconclusiveReason::new(UnmetRequirement::Coverage(*point), message));
    }
    reasons.extend(
        target
            .cluster
            .find_nondeterminism()
            .map(|message| InconclusiveReason::new(UnmetRequirement::Determinism, message)),
    );
    reasons
}
