//! Decides whether a fault explains the exit of a process. A fault does so only for as long as its effect can last.

use super::process_failures::{STARTUP_WINDOW_NS, follows_disk_error, start_times, targets};
use crate::clients::MemberAbsence;
use crate::executor::process_table::NodeExit;
use crate::fault::kinds::FaultKind;
use crate::history::{History, Operation};
use crate::metrics::fault_spans::fault_spans;
use crate::sim::{SimOutput, SimulationSpec};
use crate::trace::{Event, EventKind};

/// The records of a run that can explain an exit.
pub(crate) struct ExitCauses<'a> {
    pub output: &'a SimOutput,
    pub spec: &'a SimulationSpec,
    pub history: &'a History,
    pub absences: &'a [MemberAbsence],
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
        let earlier = self.absences.iter().filter(|absence| absence.from_ns <= exit.t_ns);
        let Some(absence) = earlier.clone().rfind(|absence| absence.node == exit.host) else { return false };
        if self.acknowledged_since(absence.until_ns, exit).next().is_some() {
            return false;
        }

        // Another fault can keep the node from joining for any length of time.
        let spans = fault_spans(&self.output.trace);
        let faults = spans.values().filter(|span| span.from_ns <= exit.t_ns && absence.from_ns <= span.until_ns);
        if faults.count() > 1 {
            return true;
        }

        // A follower may never acknowledge a request, so it has joined once it keeps running among stable members.
        let stable_from_ns = earlier.map(|absence| absence.until_ns).fold(self.process_start_ns(exit), u64::max);
        exit.t_ns < stable_from_ns.saturating_add(STARTUP_WINDOW_NS)
    }

    /// Returns whether the node has lost its disk, and may only now have learned that from its peers.
    fn follows_wipe(&self, exit: &NodeExit) -> bool {
        let Some(wipe_ns) = self.last_wipe_ns(exit) else { return false };

        let is_part_of_removal = self
            .absences
            .iter()
            .any(|absence| absence.node == exit.host && (absence.from_ns..absence.until_ns).contains(&wipe_ns));
        !is_part_of_removal && !self.acknowledged_since(wipe_ns, exit).any(Operation::is_acknowledged_write)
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
        start_times(self.output, exit.host).find(|start_ns| *start_ns <= exit.t_ns).unwrap_or(0)
    }

    fn last_wipe_ns(&self, exit: &NodeExit) -> Option<u64> {
        let wipes = self.events_until(exit).filter(|event| event.kind == EventKind::Wipe && event.host == exit.host);
        wipes.map(|event| event.t_ns).max()
    }

    fn events_until(&self, exit: &NodeExit) -> impl Iterator<Item = &Event> {
        self.output.trace.events.iter().take_while(|event| event.t_ns <= exit.t_ns)
    }
}
