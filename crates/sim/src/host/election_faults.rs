//! Delivers `election_timeout` and `leadership_transfer` faults to the nodes that support them.

use super::Host;
use super::operator_commands::TRANSFER_LEADERSHIP;
use super::sim_state::SimState;
use crate::fault::effect::ElectionFault;
use crate::fault::schedule::FaultSubject;
use crate::mutex::lock;
use schism_trace::HostId;
use tokio::sync::mpsc;

impl Host {
    /// Returns a channel that receives this node's election faults. Without this call, they are reported as ineffective.
    pub fn election_faults(&self) -> mpsc::UnboundedReceiver<ElectionFault> {
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&self.sim_state().processes().election_faults).insert(self.id(), sender);
        receiver
    }
}

impl SimState {
    /// Notifies the target of an `election_timeout` fault.
    pub(crate) fn expire_election_timer(&self, fault: FaultSubject, node: HostId) {
        let problem = match lock(&self.processes().election_faults).get(&node) {
            None => "the system has not given the simulator access to its election timer",
            Some(_) if self.recorder().is_leader(node) => "a leader has no election timer",
            Some(process) if process.send(ElectionFault::Timeout).is_err() => "the node is down",
            Some(_) => return,
        };
        let reason = format!("election_timeout has no effect on {}: {problem}", self.host_name(node));
        self.report_ineffective_fault(fault, reason);
    }

    /// Asks the leader to transfer its leadership to `successor`.
    pub(crate) fn transfer_leadership(&self, fault: FaultSubject, successor: HostId) {
        let (leader, channels) = (self.recorder().leader(), lock(&self.processes().election_faults));
        let has_command = !self.nodes_with_command(TRANSFER_LEADERSHIP).is_empty();
        let problem = match (leader, leader.and_then(|leader| channels.get(&leader))) {
            _ if channels.is_empty() && !has_command => "the system has not given the simulator a way to request one",
            _ if leader == Some(successor) => "it is already the leader",
            (Some(leader), _) if has_command => {
                return drop(self.start_command(fault, leader, TRANSFER_LEADERSHIP, successor));
            }
            (_, Some(process)) if process.send(ElectionFault::Transfer(successor)).is_ok() => return,
            _ => "there is no leader",
        };
        let reason = format!(
            "leadership_transfer to {} has no effect: {problem}",
            self.host_name(successor)
        );
        self.report_ineffective_fault(fault, reason);
    }
}
