//! Requires that the first fault started under the leader that the scenario assumes. Under another leader, faults that
//! name nodes affect other roles, so the run does not test the situation that the scenario describes.

use super::{CheckInput, InconclusiveReason, UnmetRequirement};
use crate::metrics::fault_spans::fault_spans;
use schism_checks::{format_seconds, leader_tenures};
use schism_faults::effect::TargetResolver;
use schism_faults::schedule::Fault;
use schism_trace::time::ScenarioTime;
use schism_trace::{HostSet, Trace};

/// Returns a reason if the scenario requires a leader and the run had another one, or none.
pub(super) fn check(input: &CheckInput<'_>) -> Option<InconclusiveReason> {
    let required = input.spec.requirements.required_leader.as_ref()?;
    if !input.properties.capabilities.leader {
        return None;
    }

    let first_fault_start = fault_spans(&input.output.trace).values().map(|span| span.from).min()?;
    let resolver = TargetResolver {
        topology: &input.plan.spec.topology,
        role_holders: Default::default(),
    };
    let leaders = leaders_at(input, first_fault_start);
    let is_met = !leaders.intersection(resolver.resolve(required)).is_empty();
    if is_met {
        return None;
    }

    let actual = match leaders.iter().next() {
        Some(leader) => leader.to_string(),
        None => "no node".to_owned(),
    };
    let message = format!(
        "the scenario requires the leader to be {}, but {actual} was the leader when the first fault started at {}",
        required.0,
        format_seconds(first_fault_start)
    );
    Some(InconclusiveReason::new(UnmetRequirement::RequiredLeader, message))
}

/// Returns a reason if a run replays a violation, and a fault started under another leader than in the recording.
pub(super) fn check_replay(input: &CheckInput<'_>) -> Option<InconclusiveReason> {
    let recorded = input.spec.requirements.recorded_leaders.as_ref()?;
    let faults = input.plan.faults();

    // The leaders say nothing about another system, or about a schedule that has been edited or shrunk.
    if recorded.system != input.target.name || recorded.nodes.len() != faults.len() {
        return None;
    }

    // Both lists have a name for each fault, which is empty if no leader is known for it.
    let actual_leaders = reported_leaders(faults, &input.output.trace, ScenarioTime::NEVER);
    let mut pairs = recorded.nodes.iter().zip(&actual_leaders);
    let first_mismatch = pairs.position(|(expected, actual)| !expected.is_empty() && expected != actual)?;

    let fault = &faults[first_mismatch];
    let expected = &recorded.nodes[first_mismatch];
    let actual = match actual_leaders[first_mismatch].as_str() {
        "" => "no node",
        name => name,
    };
    let message = format!(
        "the replay did not reach the recorded situation: {actual} instead of {expected} was the leader at the start \
         of {fault}; run more seeds to test a fix"
    );
    Some(InconclusiveReason::new(UnmetRequirement::RequiredLeader, message))
}

/// Returns, for each fault, the name of the newest leader at its start. The name is empty if no node reported that it
/// was leader, if the fault targets a role, or if it starts after `until`.
pub(crate) fn reported_leaders(faults: &[Fault], trace: &Trace, until: ScenarioTime) -> Vec<String> {
    let tenures = leader_tenures::tenures(trace);
    let leader = |fault: &Fault| {
        let at = fault.start();
        if at > until || fault.kind.role().is_some() {
            return None;
        }

        let current = tenures
            .iter()
            .filter(|tenure| (tenure.from..=tenure.until).contains(&at));
        Some(current.max_by_key(|tenure| tenure.from)?.node.to_string())
    };
    faults.iter().map(|fault| leader(fault).unwrap_or_default()).collect()
}

/// Returns the leaders at `at`. If the system reports no roles, that is the last node to acknowledge a write.
fn leaders_at(input: &CheckInput<'_>, at: ScenarioTime) -> HostSet {
    let tenures = leader_tenures::tenures(&input.output.trace);
    if tenures.is_empty() {
        let writes = input
            .history
            .operations
            .iter()
            .filter(|operation| operation.is_acknowledged_write());
        let last = writes.filter(|write| write.end <= at).max_by_key(|write| write.end);
        return match last.and_then(|write| write.acknowledger()) {
            Some(by) => HostSet::singleton(by.node),
            None => HostSet::EMPTY,
        };
    }

    let current = tenures
        .iter()
        .filter(|tenure| (tenure.from..=tenure.until).contains(&at));
    current.map(|tenure| tenure.node).collect()
}
