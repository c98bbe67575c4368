//! Decides whether a run is inconclusive: if too little happened, it proves nothing, however many checks pass.
//!
//! * `reason`: the kinds of reason.
//! * `acknowledged`: too few operations were acknowledged.
//! * [`ineffective`]: faults that cannot affect this system.
//! * `not_fired`: faults that began but had no effect.
//! * `not_exercised`: faults that no client operation could expose.
//! * `tally`: what follows for a test of many seeds.

mod acknowledged;
pub mod ineffective;
mod not_exercised;
mod not_fired;
mod reason;
pub(crate) mod tally;

pub use reason::{Reason, ReasonKind};

use super::plan::Plan;
use super::subject::Subject;
use crate::history::History;
use crate::scenario::{Scenario, Situation};
use crate::sim::Evidence;
use std::collections::BTreeMap;

const NOT_CHECKED: &str = "not checked: the search for an order of the operations spent its budget of steps or memory before it had \
                           an answer; give it more (check_steps, check_memory_mb), or let clients ask for less on each key";

/// A finished simulation, as the checks see it.
pub(super) struct Case<'a> {
    pub scenario: &'a Scenario,
    pub subject: &'a Subject,
    pub plan: &'a Plan,
    pub evidence: &'a Evidence,
    pub history: &'a History,
}

/// Returns the requirements that a run did not meet. `is_checked` is false if the checker ran out of budget.
pub(super) fn reasons(case: &Case<'_>, is_checked: bool, situations: &BTreeMap<Situation, u64>) -> Vec<Reason> {
    let Case { scenario, subject, plan, evidence, history } = *case;
    let mut reasons = Vec::from_iter((!is_checked).then(|| Reason::new(ReasonKind::Answer, NOT_CHECKED.into())));
    // A recorded violation is run to see whether it recurs. Once shrunk, it may have only an operation or two.
    let is_replay = scenario.explicit.as_ref().is_some_and(|explicit| explicit.verdict.verdict == "violation");
    let script = if is_replay { &[][..] } else { &plan.load.script };
    let params = acknowledged::Params {
        planned: script.len(),
        last_planned: script.last().map_or(u32::MAX, |op| op.id),
        last_fault_end_ns: plan.world.timeline().last_end_ns().unwrap_or(0),
        // A user's service may have one node that does everything.
        two_leaders: scenario.nemesis.is_some() && !subject.cluster.is_apart(),
    };
    reasons.extend(acknowledged::check(history, &params));

    let reported = evidence.ineffective.iter().map(|fault| Reason::from_fault(ReasonKind::Power, fault.clone()));
    let faults = reported.chain(ineffective::check(&plan.world, &evidence.trace));
    let capabilities = subject.cluster.capabilities();
    reasons.extend(faults.filter(|reason| !ineffective::is_excused(reason, scenario, plan.faults(), capabilities)));
    if !is_replay {
        let not_fired = not_fired::find(&plan.world, evidence);
        reasons.extend(not_exercised::check(scenario, plan, history, subject.object.is_none(), &not_fired));
    }

    for situation in scenario.situations.iter().filter(|situation| situations[*situation] == 0) {
        let why = format!("{} never occurred, and is required", situation.name());
        reasons.push(Reason::new(ReasonKind::Situation(*situation), why));
    }
    reasons.extend(subject.cluster.differs().map(|why| Reason::new(ReasonKind::Repetition, why)));
    reasons
}
