//! Detects faults that started but had no effect.
//!
//! This happens if a fault waits for a disk operation that never occurs, if a probabilistic fault never fires, or if
//! the fault is redundant, such as a clock offset on a crashed node.

use super::fault_status::{Cause, FaultEvidence, FaultStatus};
use crate::fault::combined_effects::DiskState;
use crate::fault::definition::FaultTiming;
use crate::fault::effect::{FaultEffect, TargetResolver};
use crate::fault::schedule::Fault;
use crate::fault::topology::RoleHolders;
use crate::metrics::fault_spans::{FaultSpan, fault_spans};
use crate::sim::{SimulationSpec, SimulatorKind};
use crate::trace::{Event, EventKind, HostId};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the status of each fault that started but had no effect, by its index in the schedule.
pub(super) fn find(evidence: &FaultEvidence<'_>) -> BTreeMap<usize, FaultStatus> {
    let FaultEvidence {
        simulation: spec,
        output,
        uses_node_protocol,
        ..
    } = *evidence;
    let started = fault_spans(&output.trace);
    let powered_off = output
        .trace
        .events
        .iter()
        .filter(|event| matches!(event.kind, EventKind::PowerOff { .. }));
    let powered_off: Vec<(u64, HostId)> = powered_off.map(|event| (event.t_ns, event.host)).collect();
    let has_fired = |(fault, span): (&usize, &FaultSpan)| {
        let during = |all: &[(u64, HostId)], is_target: &dyn Fn(HostId) -> bool| {
            all.iter()
                .any(|(at_ns, host)| (span.from_ns..=span.until_ns).contains(at_ns) && is_target(*host))
        };
        let resolver = TargetResolver {
            topology: &spec.topology,
            role_holders: span.role_holders,
        };
        let effect = spec.schedule.faults[*fault].kind.effect(&resolver);
        let nodes = effect.nodes();
        match effect {
            // No node holds the targeted role. `redundant_faults` reports this case.
            _ if nodes.is_empty() && effect.links().is_empty() => true,
            FaultEffect::PowerLoss {
                at_operation: Some(_), ..
            } => during(&powered_off, &|host| nodes.contains(host)),
            FaultEffect::DiskError(..) => during(&output.disk_failures, &|host| nodes.contains(host)),
            FaultEffect::Disk(
                _,
                DiskState {
                    fails,
                    full,
                    corrupt_ppm,
                    ..
                },
            ) if fails || full || corrupt_ppm > 0 => during(&output.disk_failures, &|host| nodes.contains(host)),
            // Jitter is not recorded in the message faults.
            FaultEffect::Messages { chaos, .. } if chaos.jitter_ms == 0 => {
                let links = effect.links();
                let uses_link = |event: &Event| match event.kind {
                    EventKind::Send { to, .. } => links.contains(&(event.host, to)),
                    _ => false,
                };
                output
                    .message_faults
                    .iter()
                    .any(|fault| links.contains(&(fault.key.from, fault.key.to)))
                    || uses_node_protocol && !output.trace.events.iter().any(uses_link)
            }
            _ => true,
        }
    };

    let redundant = redundant_faults(spec, &started);
    let mut statuses = BTreeMap::new();
    for (index, span) in &started {
        let fault = &spec.schedule.faults[*index];

        // turmoil changes its links only between ticks.
        let is_within_tick = output.simulator == Some(SimulatorKind::Turmoil)
            && fault
                .kind
                .flap_intervals()
                .is_some_and(|flaps| flaps.down_ms < spec.tick_ms);

        let (cause, reason) = if is_within_tick {
            (
                Cause::TooShort,
                "`down_ms` is shorter than a tick of turmoil; lower `tick_ms`, or use `--sim fast`",
            )
        } else if redundant.contains(index) {
            explain_redundancy(fault, span)
        } else if !has_fired((index, span)) {
            (Cause::NoEffect, "never took effect")
        } else {
            continue;
        };
        statuses.insert(*index, FaultStatus::Untested(cause, format!("{reason}: {fault}")));
    }
    statuses
}

fn explain_redundancy(fault: &Fault, span: &FaultSpan) -> (Cause, &'static str) {
    if fault.kind.role().is_none() {
        (Cause::NoEffect, "had no effect")
    } else if span.role_holders == RoleHolders::default() {
        (Cause::VacantRole, "had no effect because no node held the role")
    } else {
        (Cause::VacantRole, "had no effect")
    }
}

/// Returns the faults that add nothing to the effects of faults that started earlier.
fn redundant_faults(spec: &SimulationSpec, started: &BTreeMap<usize, FaultSpan>) -> BTreeSet<usize> {
    let Ok(mut active) = spec.initial_fault_state() else {
        return BTreeSet::new();
    };
    // A fault that acts once changes no state. The simulator reports if it has no effect on its node.
    let has_acted_once = |fault: usize| {
        let kind = &spec.schedule.faults[fault].kind;
        kind.id().timing() == FaultTiming::Once
            && (kind.role().is_none() || started[&fault].role_holders != RoleHolders::default())
    };
    let mut redundant: BTreeSet<usize> = started
        .keys()
        .copied()
        .filter(|fault| !has_acted_once(*fault))
        .collect();

    // No host observes the states between the transitions of one instant.
    for edges in spec.timeline().transitions.chunk_by(|a, b| a.t_ns == b.t_ns) {
        for edge in edges {
            active.apply(
                edge,
                started
                    .get(&(edge.fault as usize))
                    .map(|span| span.role_holders)
                    .unwrap_or_default(),
            );
        }

        // Skip the comparison if every active fault is already known to have an effect.
        if !active
            .active_indices()
            .any(|fault| redundant.contains(&(fault as usize)))
        {
            continue;
        }
        let mut with = active.clone();
        for fault in active.active_indices().collect::<Vec<_>>().into_iter().rev() {
            let mut without = with.clone();
            without.end(fault);
            if redundant.contains(&(fault as usize)) && !with.is_equivalent(&without) {
                redundant.remove(&(fault as usize));
            }
            with = without;
        }
    }
    redundant
}
