//! Decides whether a fault explains the exit of a process. A fault does so only for as long as its effect can last.

use super::node_events::{STARTUP_WINDOW, follows_disk_error, start_times, targets};
use crate::clients::MemberAbsence;
use crate::metrics::fault_spans::fault_spans;
use schism_checks::history::{History, Operation};
use schism_faults::kinds::FaultKind;
use schism_sim::executor::process_table::NodeExit;
use schism_sim::sim::{SimOutput, SimulationSpec};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind};
use std::ops::Range;
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// The records of a run that can explain an exit.
pub(crate) struct ExitCauses<'a> {
    pub output: &'a SimOutput,
    pub spec: &'a SimulationSpec,
    pub history: &'a History,
    pub absences: &'a [MemberAbsence],
    /// The time within which a node must serve again after the faults.
    pub recovery: Duration,
}

impl ExitCauses<'_> {
    /// Returns `true` if the system intended `exit`, or if a fault explains it.
    pub(crate) fn is_explained(&self, exit: &NodeExit) -> bool {
        exit.is_intended
            || follows_disk_error(self.output, exit.host, self.process_start(exit), exit.time)
            || self.follows_removal(exit)
            || self.follows_wipe(exit)
            || self.has_damaged_disk(exit)
    }

    /// Returns whether the node has been removed from the cluster, and may not have finished joining it again.
    fn follows_removal(&self, exit: &NodeExit) -> bool {
        let mut earlier = self.absences.iter().filter(|absence| absence.from <= exit.time);
        let Some(absence) = earlier.rfind(|absence| absence.node == exit.host) else {
            return false;
        };
        if self.acknowledged_since(absence.until, exit).next().is_some() {
            return false;
        }

        // A follower may never acknowledge a request, so it has joined once it keeps running among stable members. That
        // takes longer if it must first recover from another fault.
        let joining = absence.from..absence.until + STARTUP_WINDOW;
        let faults = self.fault_periods();
        let was_interrupted = faults
            .iter()
            .any(|fault| fault.start <= joining.end && joining.start <= fault.end);
        let required = if was_interrupted { self.recovery } else { STARTUP_WINDOW };

        self.longest_stable_period(absence.from, exit) < required
    }

    /// Returns whether the node has lost its disk, and may only now have learned that from its peers.
    fn follows_wipe(&self, exit: &NodeExit) -> bool {
        let Some(wiped_at) = self.last_wipe(exit) else {
            return false;
        };

        let is_part_of_removal = self
            .absences
            .iter()
            .any(|absence| absence.node == exit.host && (absence.from..absence.until).contains(&wiped_at));
        if is_part_of_removal {
            return false;
        }

        let has_acknowledged = self
            .acknowledged_since(wiped_at, exit)
            .any(Operation::is_acknowledged_write);
        !has_acknowledged && self.longest_stable_period(wiped_at, exit) < self.recovery
    }

    /// Returns the length of the longest period between `from` and `exit` in which its node ran, no fault was active,
    /// and the members did not change.
    fn longest_stable_period(&self, from: ScenarioTime, exit: &NodeExit) -> Duration {
        let mut unstable = self.fault_periods();
        unstable.extend(self.absences.iter().map(|absence| absence.from..absence.until));
        unstable.extend(self.downtimes(exit));

        longest_gap(from..exit.time, unstable)
    }

    /// Returns the periods in which faults were active. For membership changes, the absences are more exact.
    fn fault_periods(&self) -> Vec<Range<ScenarioTime>> {
        let mut spans = fault_spans(&self.output.trace);
        spans.retain(|index, _| !matches!(self.spec.schedule.faults[*index].kind, FaultKind::Membership(_)));
        spans.values().map(|span| span.from..span.until).collect()
    }

    /// Returns the periods before `exit` in which its node had no process.
    fn downtimes(&self, exit: &NodeExit) -> Vec<Range<ScenarioTime>> {
        let mut downtimes = Vec::new();
        let mut down_from = None;

        for event in self.events_until(exit).filter(|event| event.host == exit.host) {
            match event.kind {
                EventKind::Crash => down_from = down_from.or(Some(event.time)),
                EventKind::Start => {
                    let from = down_from.take().unwrap_or(event.time);
                    downtimes.push(from..event.time);
                }
                _ => {}
            }
        }
        downtimes
    }

    /// Returns whether the node's current disk has a damaged file, or has lost power after it ignored a sync. A process
    /// can find such damage at any later time.
    fn has_damaged_disk(&self, exit: &NodeExit) -> bool {
        // A wipe gives the node a new disk.
        let disk_installed_at = self.last_wipe(exit).unwrap_or(ScenarioTime::ZERO);
        self.has_corrupt_file(exit, disk_installed_at)
            || self.has_power_loss_after_ignored_sync(exit, disk_installed_at)
    }

    fn has_corrupt_file(&self, exit: &NodeExit, disk_installed_at: ScenarioTime) -> bool {
        let is_corruption = |kind: &FaultKind| matches!(kind, FaultKind::CorruptFile(_));
        self.events_until(exit)
            .filter(|event| event.time >= disk_installed_at && matches!(event.kind, EventKind::FaultStart { .. }))
            .any(|event| targets(self.spec, event, is_corruption).contains(exit.host))
    }

    fn has_power_loss_after_ignored_sync(&self, exit: &NodeExit, disk_installed_at: ScenarioTime) -> bool {
        let spans = fault_spans(&self.output.trace);
        let starts_ignoring_syncs = |event: &Event| {
            let EventKind::FaultStart { fault, .. } = event.kind else {
                return false;
            };
            let unsynced = targets(self.spec, event, |kind| matches!(kind, FaultKind::LostSync(_)));
            // A fault that ignores syncs also affects a disk that is installed while it lasts.
            unsynced.contains(exit.host) && spans[&(fault as usize)].until > disk_installed_at
        };

        self.events_until(exit)
            .skip_while(|event| !starts_ignoring_syncs(event))
            .filter(|event| event.host == exit.host && event.time >= disk_installed_at)
            .any(|event| matches!(event.kind, EventKind::PowerOff { .. }))
    }

    /// Returns the operations between `from` and `exit` that its node has acknowledged.
    fn acknowledged_since(&self, from: ScenarioTime, exit: &NodeExit) -> impl Iterator<Item = &Operation> {
        self.history.operations.iter().filter(move |operation| {
            let is_between = from < operation.start && operation.end <= exit.time;
            is_between && operation.acknowledger().is_some_and(|by| by.node == exit.host)
        })
    }

    fn process_start(&self, exit: &NodeExit) -> ScenarioTime {
        start_times(self.output, exit.host)
            .find(|start| *start <= exit.time)
            .unwrap_or(ScenarioTime::ZERO)
    }

    fn last_wipe(&self, exit: &NodeExit) -> Option<ScenarioTime> {
        let wipes = self
            .events_until(exit)
            .filter(|event| event.kind == EventKind::Wipe && event.host == exit.host);
        wipes.map(|event| event.time).max()
    }

    fn events_until(&self, exit: &NodeExit) -> impl Iterator<Item = &Event> {
        self.output
            .trace
            .events
            .iter()
            .take_while(|event| event.time <= exit.time)
    }
}

/// Returns the length of the longest part of `window` that none of `periods` covers or divides.
fn longest_gap(window: Range<ScenarioTime>, mut periods: Vec<Range<ScenarioTime>>) -> Duration {
    periods.retain(|period| period.start < window.end);
    sort_by_key(&mut periods, |period| period.start);

    let mut longest = Duration::ZERO;
    let mut gap_start = window.start;
    for period in periods {
        longest = longest.max(period.start - gap_start);
        gap_start = gap_start.max(period.end);
    }
    longest.max(window.end - gap_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_lies_within_the_window_and_outside_every_period() {
        let at = ScenarioTime::from_secs;
        let cases = [
            (vec![], 90),
            (vec![at(0)..at(5), at(200)..at(300)], 90),
            (vec![at(60)..at(70), at(0)..at(20)], 40),
            (vec![at(20)..at(80), at(30)..at(40)], 20),
            (vec![at(50)..at(50), at(90)..ScenarioTime::NEVER], 40),
            (vec![at(0)..at(50), at(50)..ScenarioTime::NEVER], 0),
        ];
        for (periods, expected_s) in cases {
            let gap = longest_gap(at(10)..at(100), periods.clone());
            assert_eq!(gap, Duration::from_secs(expected_s), "{periods:?}");
        }
    }
}
