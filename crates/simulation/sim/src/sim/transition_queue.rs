//! The queue of pending fault transitions, for the simulators and for the wall clock.
//!
//! A listed fault on a role waits for a holder. Its start is moved by one millisecond at a time, so the roles are looked
//! up at the same place in the queue as in a replay, which starts the fault at its recorded time.

use super::simulation_spec::SimulationSpec;
use crate::host::sim_state::SimState;
use schism_faults::active_faults::{ActiveFaults, FaultTimeline, FaultTransition};
use schism_faults::executed_schedule::{starting_at, waits_for_roles};
use schism_faults::schedule::Fault;
use schism_faults::timeline::TransitionKind;
use schism_trace::time::ScenarioTime;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tiny_sort::stable::sort_by_key;

/// The transitions that have not been applied yet.
pub struct TransitionQueue {
    /// In reverse chronological order.
    transitions: Vec<FaultTransition>,
    workload_end: ScenarioTime,
    /// The faults that wait for a holder, as they were scheduled. Only their starts are in the queue.
    waiting: BTreeMap<u32, Fault>,
}

impl TransitionQueue {
    /// Creates the queue of all faults that have no trigger.
    pub fn new(spec: &SimulationSpec) -> TransitionQueue {
        let FaultTimeline { mut transitions } = spec.timeline();
        transitions.reverse();
        TransitionQueue {
            transitions,
            workload_end: spec.end(),
            waiting: BTreeMap::new(),
        }
    }

    /// Returns the time of the next transition.
    pub fn next_time(&self) -> Option<ScenarioTime> {
        self.transitions.last().map(|transition| transition.time)
    }

    /// Removes the next transition that is due at `now`. It must be applied before the next call, because it may
    /// change who holds a role.
    pub fn pop_due(&mut self, now: ScenarioTime, sim_state: &SimState) -> Option<FaultTransition> {
        loop {
            let transition = self.transitions.pop_if(|transition| transition.time <= now)?;
            if transition.kind != TransitionKind::Start {
                return Some(transition);
            }

            let index = transition.fault;
            let fault = sim_state.with_active_faults(|active| active.schedule().faults[index as usize].clone());
            if waits_for_roles(&fault) && fault.kind.roles().any(|role| sim_state.role_holder(role).is_none()) {
                self.postpone(index, fault, now, sim_state);
                continue;
            }

            if self.waiting.remove(&index).is_some() {
                let mut later = FaultTimeline::fault_transitions(index, &fault, self.workload_end);
                later.retain(|later| later.kind != TransitionKind::Start);
                self.extend(later, sim_state);
            }
            return Some(transition);
        }
    }

    /// Moves the start of `fault` to the millisecond after `now`. If the workload has ended by then, it never starts.
    fn postpone(&mut self, index: u32, fault: Fault, now: ScenarioTime, sim_state: &SimState) {
        self.transitions.retain(|transition| transition.fault != index);
        let scheduled = self.waiting.remove(&index).unwrap_or(fault);

        let at_ms = now.as_millis() + 1;
        let duration_ms = self.workload_end.as_millis();
        if at_ms >= duration_ms {
            // The fault stays in the schedule, so that it can start in a replay, or on the next system of a comparison.
            sim_state.with_active_faults(|active| active.reschedule(index, scheduled));
            return;
        }

        let postponed = starting_at(&scheduled, at_ms, duration_ms);
        let start = FaultTransition {
            time: postponed.start(),
            kind: TransitionKind::Start,
            fault: index,
        };
        let position = self.transitions.partition_point(|transition| *transition > start);
        self.transitions.insert(position, start);

        sim_state.with_active_faults(|active| active.reschedule(index, postponed));
        self.waiting.insert(index, scheduled);
    }

    /// Adds the transitions of faults whose times have just become known. The schedule must already have those times.
    pub(super) fn extend(&mut self, transitions: Vec<FaultTransition>, sim_state: &SimState) {
        self.transitions.extend(transitions);

        // If transitions have the same time and kind, order them by when their faults started, as the recorded schedule
        // does.
        let order = sim_state.with_active_faults(ActiveFaults::order_by_start);
        let rank = |fault: u32| order.iter().position(|index| *index == fault as usize);
        sort_by_key(&mut self.transitions, |transition| {
            Reverse((transition.time, transition.kind, rank(transition.fault)))
        });
    }
}
