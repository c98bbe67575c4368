//! A schedule as an ordered list of fault transitions.

use super::definition::FlapIntervals;
use super::schedule::{Fault, FaultSchedule};
use schism_trace::time::{DurationExt, ScenarioTime};
use std::time::Duration;

/// The kind of a fault transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransitionKind {
    /// The fault ends. This variant sorts first, so ends precede starts at the same instant.
    End,
    /// The links of a flapping fault come up.
    FlapUp,
    /// The links of a flapping fault go down again.
    FlapDown,
    /// The fault starts. A flapping fault starts with its links down.
    Start,
}

/// A point in time at which a fault starts, ends or flaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultTransition {
    /// The time of the transition.
    pub time: ScenarioTime,
    /// The kind of transition.
    pub kind: TransitionKind,
    /// The fault's index in the schedule.
    pub fault: u32,
}

/// A compiled schedule: all fault transitions, sorted by time, kind and fault index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FaultTimeline {
    /// The sorted transitions.
    pub transitions: Vec<FaultTransition>,
}

impl FaultTimeline {
    /// Builds the timeline of `schedule`. A fault without a duration has no end transition. If such a fault flaps, it
    /// does so until `until`.
    pub fn from_schedule(schedule: &FaultSchedule, until: ScenarioTime) -> FaultTimeline {
        let mut transitions = Vec::new();
        // The start time of a triggered fault is unknown until its trigger fires.
        for (fault, spec) in (0u32..).zip(&schedule.faults).filter(|(_, spec)| spec.when.is_none()) {
            transitions.extend(FaultTimeline::fault_transitions(fault, spec, until));
        }

        transitions.sort_unstable();
        FaultTimeline { transitions }
    }

    /// Returns the transitions of the fault with index `fault`, in unspecified order. A flapping fault starts with its
    /// links down, and flaps until its end, or until `until` if it has none.
    pub fn fault_transitions(fault: u32, spec: &Fault, until: ScenarioTime) -> Vec<FaultTransition> {
        let mut transitions = Vec::new();
        let mut add = |time, kind| transitions.push(FaultTransition { time, kind, fault });

        add(spec.start(), TransitionKind::Start);

        if let Some(FlapIntervals { down, up }) = spec.kind.flap_intervals() {
            let end = spec.end().unwrap_or(until);
            let mut time = spec.start();
            let cycle = [(down, TransitionKind::FlapUp), (up, TransitionKind::FlapDown)];

            for (wait, next_transition) in cycle.into_iter().cycle() {
                // Advance by at least 1 ms so that the loop terminates even for invalid intervals.
                time += wait.max(Duration::from_millis(1));
                if time >= end {
                    break;
                }
                add(time, next_transition);
            }
        }

        if let Some(end) = spec.end() {
            add(end, TransitionKind::End);
        }

        transitions
    }

    /// Returns the start time of the first fault.
    pub fn first_start(&self) -> Option<ScenarioTime> {
        self.transitions.first().map(|transition| transition.time)
    }

    /// Returns the time of the last end transition.
    pub fn last_end(&self) -> Option<ScenarioTime> {
        self.transitions
            .iter()
            .rev()
            .find(|transition| transition.kind == TransitionKind::End)
            .map(|transition| transition.time)
    }
}

/// Returns an upper bound on the number of flap transitions in a run of `duration_ms`.
pub fn max_flap_transitions(schedule: &[Fault], duration_ms: u64) -> u64 {
    let count = |fault: &Fault| match fault.kind.flap_intervals() {
        Some(FlapIntervals { down, up }) => {
            let length_ms = fault.for_ms.unwrap_or(duration_ms).min(duration_ms);
            let period_ms = (down + up).whole_millis().max(1);
            2 * (length_ms / period_ms + 1)
        }
        None => 0,
    };
    schedule.iter().map(count).sum()
}

impl FaultSchedule {
    /// Returns whether every fault has an end, so that the cluster is expected to recover.
    pub fn all_faults_end(&self) -> bool {
        self.faults.iter().all(|fault| fault.end_ms().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{Crash, FaultKind, Flapping};
    use crate::schedule::{Fault, Target};

    fn transitions(schedule: FaultSchedule) -> Vec<(u64, TransitionKind, u32)> {
        let timeline = FaultTimeline::from_schedule(&schedule, ScenarioTime::from_secs(1));
        timeline
            .transitions
            .iter()
            .map(|transition| (transition.time.as_millis(), transition.kind, transition.fault))
            .collect()
    }

    fn fault_during(span_ms: std::ops::Range<u64>, kind: FaultKind) -> Fault {
        Fault::new(span_ms.start, Some(span_ms.end - span_ms.start), kind)
    }

    fn endless_fault_from(at_ms: u64, kind: FaultKind) -> Fault {
        Fault::new(at_ms, None, kind)
    }

    fn crash() -> FaultKind {
        Crash {
            target: Target("n1".into()),
        }
        .into()
    }

    #[test]
    fn transitions_are_sorted_with_ends_before_starts() {
        let faults = vec![
            fault_during(100..150, crash()),
            fault_during(150..160, crash()),
            endless_fault_from(20, crash()),
        ];
        let schedule = FaultSchedule { faults };
        assert!(!schedule.all_faults_end());

        use TransitionKind::{End, Start};
        // Each row has the time in milliseconds, the transition, and the index in `faults`.
        assert_eq!(
            transitions(schedule),
            [
                (20, Start, 2),
                (100, Start, 0),
                (150, End, 0),
                (150, Start, 1),
                (160, End, 1)
            ]
        );
    }

    #[test]
    fn flapping_expands_into_up_and_down_transitions() {
        let flapping = || {
            Flapping {
                groups: Vec::new(),
                down_ms: 30,
                up_ms: 20,
            }
            .into()
        };
        use TransitionKind::{End, FlapDown, FlapUp, Start};

        let bounded = transitions(FaultSchedule {
            faults: vec![fault_during(100..190, flapping())],
        });
        // Each row has the time in milliseconds, the transition, and the index of the fault.
        assert_eq!(
            bounded,
            [
                (100, Start, 0),
                (130, FlapUp, 0),
                (150, FlapDown, 0),
                (180, FlapUp, 0),
                (190, End, 0)
            ]
        );

        // Without an end, the fault flaps until the timeline ends at 1000 ms.
        let endless = transitions(FaultSchedule {
            faults: vec![endless_fault_from(900, flapping())],
        });
        assert_eq!(
            endless,
            [(900, Start, 0), (930, FlapUp, 0), (950, FlapDown, 0), (980, FlapUp, 0)]
        );
    }

    #[test]
    fn flap_at_end_time_is_omitted() {
        let flapping = Flapping {
            groups: Vec::new(),
            down_ms: 50,
            up_ms: 50,
        }
        .into();
        let actual = transitions(FaultSchedule {
            faults: vec![fault_during(0..50, flapping)],
        });
        assert_eq!(actual, [(0, TransitionKind::Start, 0), (50, TransitionKind::End, 0)]);
    }
}
