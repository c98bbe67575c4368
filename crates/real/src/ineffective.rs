//! Faults that a run on real processes cannot carry out: it is then inconclusive about them.

use schism::fault::kind::Family;
use schism::fault::model::{FaultKind, Ineffective};
use schism::scenario::Scenario;
use schism::sim::World;
use schism::trace::MessageKind;

/// Why each fault of a world that cannot act on real processes cannot. `is_ours`: the nodes are those of our own systems.
pub(crate) fn reasons(world: &World, is_ours: bool) -> Vec<Ineffective> {
    let mut reasons = Vec::new();
    for fault in &world.schedule.faults {
        let name = fault.kind.name();
        let why = match fault.kind.description().family {
            _ if fault.when.is_some() => "what an aimed fault waits for is seen in a simulated run only",
            Family::Clock => "real processes share the machine's clock",
            Family::Members if is_ours => continue,
            Family::Members => "the members of a real cluster are changed by its own tools",
            Family::Messages if !concerns_packets(&fault.kind) => {
                "all that a router sees of messages is packets, and it names none of the kinds `segment` and `other`"
            }
            Family::Cut | Family::Delay | Family::Messages | Family::Process | Family::Disk => continue,
        };
        reasons.push(Ineffective { why: format!("{name} cannot act: {why}"), kind: name.to_owned() });
    }
    reasons
}

/// The [`reasons`] that make a run inconclusive, and those that do not. A nemesis knows nothing of real processes: what it has
/// drawn and cannot act is no reason to doubt the run if something else could; a fault that the scenario names itself is.
pub(crate) fn doubts(scenario: &Scenario, world: &World, is_ours: bool) -> (Vec<Ineffective>, Vec<Ineffective>) {
    let reasons = reasons(world, is_ours);
    let can_any = reasons.len() < world.schedule.faults.len();
    let is_named = |reason: &Ineffective| scenario.faults.iter().any(|fault| fault.kind.name() == reason.kind);
    reasons.into_iter().partition(|reason| !can_any || is_named(reason))
}

fn concerns_packets(kind: &FaultKind) -> bool {
    let FaultKind::Messages(messages) = kind else { return true };
    let is_packet = |kind: &MessageKind| matches!(kind, MessageKind::Segment | MessageKind::Other);
    messages.kinds.is_empty() || messages.kinds.iter().any(is_packet)
}
