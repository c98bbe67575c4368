//! A schedule as an ordered list of fault transitions.

use super::definition::FlapIntervals;
use super::schedule::{Fault, FaultSchedule};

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
    /// The time, in nanoseconds since the start of the run.
    pub t_ns: u64,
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

const NS_PER_MS: u64 = 1_000_000;

impl FaultTimeline {
    /// Builds the timeline of `schedule`. A fault without a duration has no end transition. If such a fault flaps, it
    /// does so until `until_ms`.
    pub fn from_schedule(schedule: &FaultSchedule, until_ms: u64) -> FaultTimeline {
        let mut transitions = Vec::new();
        // The start time of a triggered fault is unknown until its trigger fires.
        for (fault, spec) in (0u32..).zip(&schedule.faults).filter(|(_, spec)| spec.when.is_none()) {
            transitions.extend(FaultTimeline::fault_transitions(fault, spec, until_ms));
        }

        transitions.sort_unstable();
        FaultTimeline { transitions }
    }

    /// Returns the transitions of the fault with index `fault`, in unspecified order.
    pub(crate) fn fault_transitions(fault: u32, spec: &Fault, until_ms: u64) -> Vec<FaultTransition> {
        let mut transitions = Vec::new();
        let mut add = |at_ms: u64, kind| {
            transitions.push(FaultTransition {
                t_ns: at_ms.saturating_mul(NS_PER_MS),
                kind,
                fault,
            })
        };

        add(spec.at_ms, TransitionKind::Start);

        if let Some(FlapIntervals { down_ms, up_ms }) = spec.kind.flap_intervals() {
            let end_ms = spec.end_ms().unwrap_or(until_ms);
            let mut at_ms = spec.at_ms;
            let cycle = [(down_ms, TransitionKind::FlapUp), (up_ms, TransitionKind::FlapDown)];

            for (wait_ms, next_transition) in cycle.into_iter().cycle() {
                // Advance by at least 1 ms so that the loop terminates even for invalid intervals.
                at_ms = at_ms.saturating_add(wait_ms.max(1));
                if at_ms >= end_ms {
                    break;
                }
                add(at_ms, next_transition);
            }
        }

        if let Some(end_ms) = spec.end_ms() {
            add(end_ms, TransitionKind::End);
        }

        transitions
    }

    /// Returns the start time of the first fault, in nanoseconds.
    pub fn first_start_ns(&self) -> Option<u64> {
        self.transitions.first().map(|transition| transition.t_ns)
    }

    /// Returns the time of the last end transition, in nanoseconds.
    pub fn last_end_ns(&self) -> Option<u64> {
        self.transitions
            .iter()
            .rev()
            .find(|transition| transition.kind == TransitionKind::End)
            .map(|transition| transition.t_ns)
    }
}

/// Returns an upper bound on the number of flap transitions in a run of `duration_ms`.
pub fn max_flap_transitions(schedule: &[Fault], duration_ms: u64) -> u64 {
    let count = |fault: &Fault| match fault.kind.flap_intervals() {
        Some(FlapIntervals { down_ms, up_ms }) => {
            let duration = fault.for_ms.unwrap_or(duration_ms).min(duration_ms);
            let period_ms = down_ms.saturating_add(up_ms).max(1);
            2 * (duration / period_ms + 1)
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
    use crate::fault::kinds::{Crash, FaultKind, Flapping};
    use crate::fault::schedule::{Fault, Target};

    fn transitions(schedule: FaultSchedule) -> Vec<(u64, TransitionKind, u32)> {
        let timeline = FaultTimeline::from_schedule(&schedule, 1000);
        timeline
            .transitions
            .iter()
            .map(|transition| (transition.t_ns / NS_PER_MS, transition.kind, transition.fault))
            .collect()
    }

    fn fault(at_ms: u64, for_ms: Option<u64>, kind: FaultKind) -> Fault {
        Fault::new(at_ms, for_ms, kind)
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
            fault(100, Some(50), crash()),
            fault(150, Some(10), crash()),
            fault(20, None, crash()),
        ];
        let schedule = FaultSchedule { faults };
        assert!(!schedule.all_faults_end());

        use TransitionKind::{End, Start};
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
            faults: vec![fault(100, Some(90), flapping())],
        });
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

        let open = transitions(FaultSchedule {
            faults: vec![fault(900, None, flapping())],
        });
        assert_eq!(
            open,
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
            faults: vec![fault(0, Some(50), flapping)],
        });
        assert_eq!(actual, [(0, TransitionKind::Start, 0), (50, TransitionKind::End, 0)]);
    }
}
