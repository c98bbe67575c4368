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
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// The time that a new holder of a role gets before a waiting fault starts. A power loss at the moment of an election,
/// for example, would find no write to lose.
const TIME_IN_ROLE: Duration = Duration::from_millis(500);

/// A fault that has found one of its roles vacant.
struct WaitingFault {
    /// The fault as it was scheduled.
    scheduled: Fault,
    not_before: ScenarioTime,
}

/// The transitions that have not been applied yet.
pub struct TransitionQueue {
    /// In reverse chronological order.
    transitions: Vec<FaultTransition>,
    workload_end: ScenarioTime,
    /// The faults that wait for a holder. Only their starts are in the queue.
    waiting: BTreeMap<u32, WaitingFault>,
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
            let is_vacant = |role| sim_state.role_holder(role).is_none();
            if waits_for_roles(&fault) && fault.kind.roles().any(is_vacant) {
                let scheduled = self.waiting.remove(&index).map_or(fault, |waiting| waiting.scheduled);
                let not_before = now + TIME_IN_ROLE;
                self.postpone(index, WaitingFault { scheduled, not_before }, now, sim_state);
                continue;
            }

            if let Some(waiting) = self.waiting.remove(&index) {
                if now < waiting.not_before {
                    self.postpone(index, waiting, now, sim_state);
                    continue;
                }

                let mut later = FaultTimeline::fault_transitions(index, &fault, self.workload_end);
                later.retain(|later| later.kind != TransitionKind::Start);
                self.extend(later, sim_state);
            }
            return Some(transition);
        }
    }

    /// Moves the start of a fault to the millisecond after `now`. If the workload has ended by then, it never starts.
    fn postpone(&mut self, index: u32, waiting: WaitingFault, now: ScenarioTime, sim_state: &SimState) {
        self.transitions.retain(|transition| transition.fault != index);

        let at_ms = now.as_millis() + 1;
        let duration_ms = self.workload_end.as_millis();
        if at_ms >= duration_ms {
            // The fault stays in the schedule, so that it can start in a replay, or on the next system of a comparison.
            sim_state.with_active_faults(|active| active.reschedule(index, waiting.scheduled));
            return;
        }

        let postponed = starting_at(&waiting.scheduled, at_ms, duration_ms);
        let start = FaultTransition {
            time: postponed.start(),
            kind: TransitionKind::Start,
            fault: index,
        };
        let position = self.transitions.partition_point(|transition| *transition > start);
        self.transitions.insert(position, start);

        sim_state.with_active_faults(|active| active.reschedule(index, postponed));
        self.waiting.insert(index, waiting);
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
