//! Delivers `election_timeout` faults to the nodes that support them.

use super::Host;
use super::sim_state::SimState;
use crate::fault::kinds::ElectionTimeout;
use crate::fault::schedule::IneffectiveFault;
use crate::mutex::lock;
use schism_trace::HostId;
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
    /// Notifies the target of an `election_timeout` fault.
    pub(crate) fn expire_election_timer(&self, node: HostId) {
        let problem = match lock(&self.processes().election_timers).get(&node) {
            None => "the system has not given the simulator access to its election timer",
            Some(_) if self.recorder().is_leader(node) => "a leader has no election timer",
            Some(process) if process.send(()).is_err() => "the node is down",
            Some(_) => return,
        };
        let reason = format!("election_timeout has no effect on {}: {problem}", self.host_name(node));
        self.report_ineffective_fault(IneffectiveFault::new::<ElectionTimeout>(reason));
    }
}
