//! Decides whether a fault explains the exit of a process. A fault does so only for as long as its effect can last.

use super::process_failures::{STARTUP_WINDOW_NS, follows_disk_error, start_times, targets};
use crate::clients::MemberAbsence;
use crate::executor::process_table::NodeExit;
use crate::fault::kinds::FaultKind;
use crate::history::{History, Operation};
use crate::metrics::fault_spans::fault_spans;
use crate::sim::{SimOutput, SimulationSpec};
use crate::trace::{Event, EventKind};
use std::ops::Range;

/// The records of a run that can explain an exit.
pub(crate) struct ExitCauses<'a> {
    pub output: &'a SimOutput,
    pub spec: &'a SimulationSpec,
    pub history: &'a History,
    pub absences: &'a [MemberAbsence],
    /// The time within which a node must serve again after the faults.
    pub recovery_ns: u64,
}

impl ExitCauses<'_> {
    /// Returns `true` if the system intended `exit`, or if a fault explains it.
    pub(crate) fn is_explained(&self, exit: &NodeExit) -> bool {
        exit.is_intended
            || follows_disk_error(self.output, exit.host, self.process_start_ns(exit), exit.t_ns)
            || self.follows_removal(exit)
            || self.follows_wipe(exit)
            || self.has_damaged_disk(exit)
    }

    /// Returns whether the node has been removed from the cluster, and may not have finished joining it again.
    fn follows_removal(&self, exit: &NodeExit) -> bool {
        let mut earlier = self.absences.iter().filter(|absence| absence.from_ns <= exit.t_ns);
        let Some(absence) = earlier.rfind(|absence| absence.node == exit.host) else {
            return false;
        };
        if self.acknowledged_since(absence.until_ns, exit).next().is_some() {
            return false;
        }

        // A follower may never acknowledge a request, so it has joined once it keeps running among stable members. That
        // takes longer if it must first recover from another fault.
        let joining = absence.from_ns..absence.until_ns.saturating_add(STARTUP_WINDOW_NS);
        let faults = self.fault_periods();
        let was_interrupted = faults
            .iter()
            .any(|fault| fault.start <= joining.end && joining.start <= fault.end);
        let required_ns = if was_interrupted {
            self.recovery_ns
        } else {
            STARTUP_WINDOW_NS
        };

        self.longest_stable_ns(absence.from_ns, exit) < required_ns
    }

    /// Returns whether the node has lost its disk, and may only now have learned that from its peers.
    fn follows_wipe(&self, exit: &NodeExit) -> bool {
        let Some(wipe_ns) = self.last_wipe_ns(exit) else {
            return false;
        };

        let is_part_of_removal = self
            .absences
            .iter()
            .any(|absence| absence.node == exit.host && (absence.from_ns..absence.until_ns).contains(&wipe_ns));
        if is_part_of_removal {
            return false;
        }

        let has_acknowledged = self
            .acknowledged_since(wipe_ns, exit)
            .any(Operation::is_acknowledged_write);
        !has_acknowledged && self.longest_stable_ns(wipe_ns, exit) < self.recovery_ns
    }

    /// Returns the length of the longest period between `from_ns` and `exit` in which its node ran, no fault was active,
    /// and the members did not change.
    fn longest_stable_ns(&self, from_ns: u64, exit: &NodeExit) -> u64 {
        let mut unstable = self.fault_periods();
        unstable.extend(self.absences.iter().map(|absence| absence.from_ns..absence.until_ns));
        unstable.extend(self.downtimes(exit));

        longest_gap(from_ns..exit.t_ns, unstable)
    }

    /// Returns the periods in which faults were active. For membership changes, the absences are more exact.
    fn fault_periods(&self) -> Vec<Range<u64>> {
        let mut spans = fault_spans(&self.output.trace);
        spans.retain(|index, _| !matches!(self.spec.schedule.faults[*index].kind, FaultKind::Membership(_)));
        spans.values().map(|span| span.from_ns..span.until_ns).collect()
    }

    /// Returns the periods before `exit` in which its node had no process.
    fn downtimes(&self, exit: &NodeExit) -> Vec<Range<u64>> {
        let mut downtimes = Vec::new();
        let mut down_from_ns = None;

        for event in self.events_until(exit).filter(|event| event.host == exit.host) {
            match event.kind {
                EventKind::Crash => down_from_ns = down_from_ns.or(Some(event.t_ns)),
                EventKind::Start => {
                    let from_ns = down_from_ns.take().unwrap_or(event.t_ns);
                    downtimes.push(from_ns..event.t_ns);
                }
                _ => {}
            }
        }
        downtimes
    }

    /// Returns whether the node's current disk has a damaged file, or has lost power after it ignored a sync. A process
    /// can find such damage at any later time.
    fn has_damaged_disk(&self, exit: &NodeExit) -> bool {
        let disk_from_ns = self.last_wipe_ns(exit).unwrap_or(0);
        let spans = fault_spans(&self.output.trace);
        let mut has_ignored_sync = false;

        for event in self.events_until(exit) {
            let is_current_disk = event.t_ns >= disk_from_ns;
            match event.kind {
                EventKind::FaultStart { fault, .. } => {
                    let damaged = targets(self.spec, event, |kind| matches!(kind, FaultKind::CorruptFile(_)));
                    if is_current_disk && damaged.contains(exit.host) {
                        return true;
                    }

                    let unsynced = targets(self.spec, event, |kind| matches!(kind, FaultKind::LostSync(_)));
                    let until_ns = spans[&(fault as usize)].until_ns;
                    has_ignored_sync |= unsynced.contains(exit.host) && until_ns > disk_from_ns;
                }
                EventKind::PowerOff { .. } if event.host == exit.host && is_current_disk && has_ignored_sync => {
                    return true;
                }
                _ => {}
            }
        }
        false
    }

    /// Returns the operations between `from_ns` and `exit` that its node has acknowledged.
    fn acknowledged_since(&self, from_ns: u64, exit: &NodeExit) -> impl Iterator<Item = &Operation> {
        self.history.operations.iter().filter(move |operation| {
            let is_between = from_ns < operation.start_ns && operation.end_ns <= exit.t_ns;
            is_between && operation.acknowledger().is_some_and(|by| by.node == exit.host)
        })
    }

    fn process_start_ns(&self, exit: &NodeExit) -> u64 {
        start_times(self.output, exit.host)
            .find(|start_ns| *start_ns <= exit.t_ns)
            .unwrap_or(0)
    }

    fn last_wipe_ns(&self, exit: &NodeExit) -> Option<u64> {
        let wipes = self
            .events_until(exit)
            .filter(|event| event.kind == EventKind::Wipe && event.host == exit.host);
        wipes.map(|event| event.t_ns).max()
    }

    fn events_until(&self, exit: &NodeExit) -> impl Iterator<Item = &Event> {
        self.output
            .trace
            .events
            .iter()
            .take_while(|event| event.t_ns <= exit.t_ns)
    }
}

/// Returns the length of the longest part of `window` that none of `periods` covers or divides.
fn longest_gap(window: Range<u64>, mut periods: Vec<Range<u64>>) -> u64 {
    periods.retain(|period| period.start < window.end);
    periods.sort_by_key(|period| period.start);

    let mut longest = 0;
    let mut gap_start = window.start;
    for period in periods {
        longest = longest.max(period.start.saturating_sub(gap_start));
        gap_start = gap_start.max(period.end);
    }
    longest.max(window.end.saturating_sub(gap_start))
}

#[cfg(test)]
mod tests {
    use super::longest_gap;

    #[test]
    fn gap_lies_within_the_window_and_outside_every_period() {
        let cases = [
            (vec![], 90),
            (vec![0..5, 200..300], 90),
            (vec![60..70, 0..20], 40),
            (vec![20..80, 30..40], 20),
            (vec![50..50, 90..u64::MAX], 40),
            (vec![0..50, 50..u64::MAX], 0),
        ];
        for (periods, expected) in cases {
            assert_eq!(longest_gap(10..100, periods.clone()), expected, "{periods:?}");
        }
    }
}
