//! Faults that the code of a test begins and ends, where others follow a schedule that was made before the run.
//!
//! Links change at once, also for what is sent later at the same instant. Processes are the simulator's, which changes them once its
//! step is over. It gets each [`Change`](super::processes::Change), so that a process that is killed and started at one instant does both.

use super::fabric::Fabric;
use crate::fault::model::{Fault, FaultKind};
use crate::fault::state::ProcessState;
use crate::fault::topology::TargetRole;
use crate::fault::validate::ScheduleError;
use schism_trace::{HostId, What};

impl Fabric {
    /// Begins a fault, which lasts until [`Fabric::end`]. Returns its index in the schedule.
    ///
    /// # Errors
    /// When it makes no sense among these hosts.
    pub fn begin(&self, kind: FaultKind) -> Result<u32, ScheduleError> {
        let fault = Fault { at_ms: self.now_ms(), for_ms: None, when: None, kind };
        let (fault, role) = self.with_active(|active| {
            let fault = active.add(fault)?;
            Ok((fault, active.role(fault)))
        })?;
        let resolved = role.and_then(|role| self.holder(role));
        self.recorder().record(HostId::WORLD, What::FaultBegin { fault, resolved });
        self.change(|fabric| fabric.with_active(|active| active.begin(fault, resolved)));
        Ok(fault)
    }

    /// Ends a fault, if it is active.
    pub fn end(&self, fault: u32) {
        if self.with_active(|active| active.faults().any(|active| active == fault)) {
            self.recorder().record(HostId::WORLD, What::FaultEnd { fault });
            let now_ms = self.now_ms();
            self.change(|fabric| fabric.with_active(|active| active.end_at(fault, now_ms)));
        }
    }

    /// Lets a flapping fault cut its links, or leave them whole for a while.
    pub fn flap(&self, fault: u32, cut: bool) {
        self.change(|fabric| fabric.with_active(|active| active.flap(fault, cut)));
    }

    /// The host that holds a role now. The follower is the lowest running node that is not the leader.
    pub fn holder(&self, role: TargetRole) -> Option<HostId> {
        let leader = self.recorder().leader();
        match role {
            TargetRole::Leader => leader,
            // An aimed fault names the node itself by the time it begins.
            TargetRole::There => None,
            TargetRole::Follower => {
                let mut nodes = self.with_active(|active| active.topology().node_ids());
                nodes.find(|node| Some(*node) != leader && !self.is_down(*node))
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.recorder().now_ns() / 1_000_000
    }

    fn change(&self, change: impl FnOnce(&Fabric)) {
        let states = || -> Vec<ProcessState> {
            self.with_active(|active| {
                (0..active.topology().hosts() as u16).map(|host| active.process(HostId(host))).collect()
            })
        };
        let before = states();
        change(self);
        self.changed();
        let after = states();
        if before != after {
            self.processes().changed([before, after]);
        }
    }
}
