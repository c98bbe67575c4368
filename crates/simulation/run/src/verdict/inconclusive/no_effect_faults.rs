//! Detects faults that had no effect.
//!
//! This happens if a fault waits for a disk operation that never occurs, if a probabilistic fault never fires, if no
//! node holds the targeted role, or if the fault is redundant, such as a clock offset on a crashed node.

use super::fault_status::{Cause, FaultEvidence, FaultStatus};
use crate::metrics::fault_spans::{FaultSpan, fault_spans, role_holders};
use litemap::LiteMap;
use schism_faults::definition::FaultTiming;
use schism_faults::effect::{FaultEffect, TargetResolver};
use schism_faults::executed_schedule::waits_for_roles;
use schism_faults::schedule::Fault;
use schism_faults::topology::RoleHolders;
use schism_sim::sim::{SimulationSpec, SimulatorKind};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId};

/// Returns the status of each fault that had no effect, by its index in the schedule.
pub(super) fn find(evidence: &FaultEvidence<'_>) -> LiteMap<usize, FaultStatus> {
    let spec = evidence.simulation;
    let output = evidence.output;
    let started = fault_spans(&output.trace);
    let redundant = redundant_faults(spec, &started);

    let mut statuses = LiteMap::new();
    for (index, span) in &started {
        let fault = &spec.schedule.faults[*index];

        // turmoil changes its links only between ticks.
        let is_within_tick = output.simulator == Some(SimulatorKind::Turmoil)
            && fault.kind.flap_intervals().is_some_and(|flaps| flaps.down < spec.tick);

        let untested = |cause: Cause, reason: &str| FaultStatus::Untested(cause, format!("{reason}: {fault}"));
        if is_within_tick {
            let reason = "`down_ms` is shorter than a tick of turmoil; lower `tick_ms`, or use `--sim fast`";
            statuses.insert(*index, untested(Cause::TooShort, reason));
        } else if redundant.contains(index) {
            let (cause, reason) = explain_redundancy(fault, span);
            statuses.insert(*index, untested(cause, reason));
        } else if !has_fired(evidence, fault, span) {
            statuses.insert(*index, untested(Cause::NoEffect, "never took effect"));
        }
    }

    for (index, fault) in spec.schedule.faults.iter().enumerate() {
        if waits_for_roles(fault) && !started.contains_key(&index) {
            let reason = format!("never started, because no node held the role in time: {fault}");
            statuses.insert(index, FaultStatus::Untested(Cause::VacantRole, reason));
        }
    }
    statuses
}

/// Returns whether a fault that waits for a disk operation, or that acts on random messages, has ever done so. Any
/// other fault counts as having fired.
fn has_fired(evidence: &FaultEvidence<'_>, fault: &Fault, span: &FaultSpan) -> bool {
    let output = evidence.output;
    let resolver = TargetResolver {
        topology: &evidence.simulation.topology,
        role_holders: span.role_holders,
    };
    let effect = fault.kind.effect(&resolver);
    let nodes = effect.nodes();

    // No node holds the targeted role. `redundant_faults` reports this case.
    if nodes.is_empty() && effect.links().is_empty() {
        return true;
    }

    let is_within_fault =
        |time: ScenarioTime, host: HostId| (span.from..=span.until).contains(&time) && nodes.contains(host);
    let mut disk_failures = output.disk_failures.iter();
    let has_disk_failed = disk_failures.any(|(time, host)| is_within_fault(*time, *host));

    match effect {
        FaultEffect::PowerLoss {
            at_operation: Some(_), ..
        } => {
            let mut events = output.trace.events.iter();
            events.any(|event| {
                matches!(event.kind, EventKind::PowerOff { .. }) && is_within_fault(event.time, event.host)
            })
        }
        FaultEffect::DiskError(..) => has_disk_failed,
        FaultEffect::Disk(_, disk) if disk.fails || disk.full || disk.corrupt_ppm > 0 => has_disk_failed,
        // Jitter leaves no record, so a fault with jitter is assumed to have fired.
        FaultEffect::Messages { chaos, .. } if chaos.jitter_ms == 0 => has_message_fault_fired(evidence, &effect),
        _ => true,
    }
}

fn has_message_fault_fired(evidence: &FaultEvidence<'_>, effect: &FaultEffect) -> bool {
    let links = effect.links();
    let mut faults = evidence.output.message_faults.iter();
    if faults.any(|fault| links.contains(&(fault.key.from, fault.key.to))) {
        return true;
    }

    // With the node protocol, an idle link is one that the nodes do not need, so nothing is left untested.
    let uses_link = |event: &Event| match event.kind {
        EventKind::Send { to, .. } => links.contains(&(event.host, to)),
        _ => false,
    };
    evidence.uses_node_protocol && !evidence.output.trace.events.iter().any(uses_link)
}

fn explain_redundancy(fault: &Fault, span: &FaultSpan) -> (Cause, &'static str) {
    if fault.kind.role().is_some() && span.role_holders == RoleHolders::default() {
        (Cause::VacantRole, "had no effect because no node held the role")
    } else {
        (Cause::NoEffect, "had no effect")
    }
}

/// Returns the faults that add nothing to the effects of faults that started earlier, in ascending order.
fn redundant_faults(spec: &SimulationSpec, started: &LiteMap<usize, FaultSpan>) -> Vec<usize> {
    let Ok(mut active) = spec.initial_fault_state() else {
        return Vec::new();
    };

    // Presume that each fault is redundant, until a replay of the schedule shows that it changes the state.
    let mut redundant = Vec::new();
    for (&index, span) in started {
        if !has_acted_once(&spec.schedule.faults[index], span) {
            redundant.push(index);
        }
    }

    // No host observes the states between the transitions of one instant.
    for transitions in spec.timeline().transitions.chunk_by(|a, b| a.time == b.time) {
        for transition in transitions {
            active.apply(transition, role_holders(started, transition.fault as usize));
        }

        let effective = active.effective_faults(|fault| redundant.binary_search(&(fault as usize)).is_ok());
        redundant.retain(|fault| !effective.contains(&(*fault as u32)));
    }
    redundant
}

/// Returns `true` if `fault` acts at a single instant and has found its target. Such a fault changes no state, so the
/// simulator itself reports if it has no effect.
fn has_acted_once(fault: &Fault, span: &FaultSpan) -> bool {
    let has_target = fault.kind.role().is_none() || span.role_holders != RoleHolders::default();
    fault.kind.id().timing() == FaultTiming::Once && has_target
}
