//! Delivers `election_timeout` and `leadership_transfer` faults to the nodes that support them.

use super::operator_commands::TRANSFER_LEADERSHIP;
use super::sim_state::SimState;
use super::{Host, SimStateAccess};
use crate::mutex::lock;
use schism_faults::effect::ElectionFault;
use schism_faults::schedule::FaultSubject;
use schism_trace::HostId;
use tokio::sync::mpsc;

#[doc(hidden)]
impl Host {
    /// Returns a channel that receives this node's election faults. Without this call, they are reported as ineffective.
    pub fn election_faults(&self) -> mpsc::UnboundedReceiver<ElectionFault> {
        let (sender, receiver) = mpsc::unbounded_channel();
        lock(&self.sim_state().processes().election_faults).insert(self.id(), sender);
        receiver
    }
}

/// The reason why an election fault has no effect.
#[derive(Debug, thiserror::Error)]
enum ElectionFaultError {
    #[error("the system has not given the simulator access to its election timer")]
    TimeoutUnsupported,
    #[error("a leader has no election timer")]
    LeaderHasNoTimer,
    #[error("the node is down")]
    NodeDown,
    #[error("the system has not given the simulator a way to request one")]
    TransferUnsupported,
    #[error("it is already the leader")]
    AlreadyLeader,
    #[error("there is no leader")]
    NoLeader,
}

impl SimState {
    /// Notifies the target of an `election_timeout` fault.
    pub(crate) fn expire_election_timer(&self, fault: FaultSubject, node: HostId) {
        if let Err(problem) = self.try_expire_election_timer(node) {
            let reason = format!("election_timeout has no effect on {}: {problem}", self.host_name(node));
            self.report_ineffective_fault(fault, reason);
        }
    }

    fn try_expire_election_timer(&self, node: HostId) -> Result<(), ElectionFaultError> {
        let channels = lock(&self.processes().election_faults);
        let channel = channels.get(&node).ok_or(ElectionFaultError::TimeoutUnsupported)?;
        if self.recorder().is_leader(node) {
            return Err(ElectionFaultError::LeaderHasNoTimer);
        }

        channel
            .send(ElectionFault::Timeout)
            .map_err(|_| ElectionFaultError::NodeDown)
    }

    /// Asks the leader to transfer its leadership to `successor`.
    pub(crate) fn transfer_leadership(&self, fault: FaultSubject, successor: HostId) {
        if let Err(problem) = self.try_transfer_leadership(fault, successor) {
            let reason = format!(
                "leadership_transfer to {} has no effect: {problem}",
                self.host_name(successor)
            );
            self.report_ineffective_fault(fault, reason);
        }
    }

    /// Asks the leader to hand over to `successor`: by the operator's command if the system has one, and otherwise
    /// through the leader's channel for election faults.
    fn try_transfer_leadership(&self, fault: FaultSubject, successor: HostId) -> Result<(), ElectionFaultError> {
        let channels = lock(&self.processes().election_faults);
        let has_command = !self.nodes_with_command(TRANSFER_LEADERSHIP).is_empty();
        if channels.is_empty() && !has_command {
            return Err(ElectionFaultError::TransferUnsupported);
        }

        let leader = self.recorder().leader().ok_or(ElectionFaultError::NoLeader)?;
        if leader == successor {
            return Err(ElectionFaultError::AlreadyLeader);
        }

        if has_command {
            // The command runs without anyone waiting for its result.
            drop(self.start_command(fault, leader, TRANSFER_LEADERSHIP, successor));
            return Ok(());
        }

        let channel = channels.get(&leader).ok_or(ElectionFaultError::NoLeader)?;
        channel
            .send(ElectionFault::Transfer(successor))
            .map_err(|_| ElectionFaultError::NoLeader)
    }
}
