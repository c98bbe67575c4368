//! Delivers `election_timeout` faults to the nodes that support them.

use crate::fault::effect::TargetResolver;
use crate::fault::kinds::{ElectionTimeout, FaultKind};
use crate::fault::schedule::IneffectiveFault;
use crate::fault::topology::RoleHolders;
use crate::host::sim_state::SimState;
use crate::host::{Host, lock};
use schism_trace::HostSet;
use tokio::sync::mpsc;

impl Host {
    /// Returns a channel that receives a message whenever an `election_timeout` fault targets this node. The node
    /// should then act as if its election timer had expired. Without this call, such a fault is reported as ineffective.
    pub fn election_timeout_faults(&self) -> mpsc::UnboundedReceiver<()> {
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&self.sim_state().processes().election_timers).insert(self.id(), sender);
        receiver
    }
}

impl SimState {
    /// Notifies the targets of a fault that is starting, if it is an `election_timeout`.
    pub(crate) fn expire_election_timers(&self, fault: u32, role_holders: RoleHolders) {
        let nodes = self.with_active_faults(|active| match &active.schedule().faults[fault as usize].kind {
            FaultKind::ElectionTimeout(ElectionTimeout { target }) => {
                TargetResolver { topology: active.topology(), role_holders }.resolve(target)
            }
            _ => HostSet::EMPTY,
        });
        for node in nodes.iter() {
            let problem = match lock(&self.processes().election_timers).get(&node) {
                None => "the system has not given the simulator access to its election timer",
                Some(_) if self.recorder().is_leader(node) => "a leader has no election timer",
                Some(process) if process.send(()).is_err() => "the node is down",
                Some(_) => continue,
            };
            let reason = format!("election_timeout has no effect on {}: {problem}", self.host_name(node));
            self.report_ineffective_fault(IneffectiveFault::new::<ElectionTimeout>(reason));
        }
    }
}
