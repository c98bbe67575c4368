//! Changes the members of a cluster with the commands of a system file, one node at a time.
//!
//! As an operator would, this stops a node once it has been removed, and gives it an empty disk. To add the node, it
//! starts the node and repeats the command until that succeeds, or does the two in the opposite order.

use schism_faults::active_faults::ProcessState;
use schism_faults::schedule::FaultSubject;
use schism_run::systems::{ReconfigureRequest, ReconfigureResult};
use schism_sim::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER};
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::{HostId, HostSet};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// The delay after a command has failed. Each attempt starts a program.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The state of a node that is not known to be a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Absence {
    /// Its removal has an unknown outcome.
    Leaving,
    /// It has been removed, and still has its data.
    Removed,
    /// It has an empty disk, and runs nothing.
    Spare,
    /// Its addition has an unknown outcome.
    Joining { is_started: bool },
}

/// The command that adds or removes one node, with the states of that node.
struct Step {
    command: &'static str,
    during: Absence,
    after: Option<Absence>,
}

/// What the operator knows of the members.
#[derive(Default)]
pub(crate) struct Members {
    /// The nodes that are not known to be members.
    absent: watch::Sender<BTreeMap<HostId, Absence>>,
    /// The nodes that have been removed at any time.
    former: Cell<HostSet>,
}

impl Members {
    /// Returns the nodes that are certainly not members.
    pub(crate) fn removed(&self) -> HostSet {
        let absent = self.absent.borrow();
        absent
            .iter()
            .filter(|(_, state)| matches!(state, Absence::Removed | Absence::Spare))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Returns whether the node with this name may not be a member.
    pub(crate) fn is_absent(&self, node: &str) -> bool {
        self.absent.borrow().keys().any(|known| known.to_string() == node)
    }

    /// Returns whether `node` has ever been removed. It then has to join the cluster instead of founding it.
    pub(crate) fn has_left(&self, node: HostId) -> bool {
        self.former.get().contains(node)
    }

    fn set(&self, node: HostId, state: Option<Absence>) {
        self.absent.send_modify(|absent| {
            match state {
                Some(state) => absent.insert(node, state),
                None => absent.remove(&node),
            };
        });
    }

    /// Waits until `node` should run its processes.
    pub(crate) async fn wait_until_needed(&self, node: HostId) {
        let is_needed = |absent: &BTreeMap<_, _>| {
            matches!(
                absent.get(&node),
                None | Some(Absence::Leaving | Absence::Joining { is_started: true })
            )
        };
        drop(self.absent.subscribe().wait_for(is_needed).await);
    }

    /// Waits until `host` has been removed, and then ends its processes and replaces its disk.
    pub(crate) async fn erase_when_removed(&self, host: &Host) {
        let is_removed = |absent: &BTreeMap<_, _>| absent.get(&host.id()) == Some(&Absence::Removed);
        drop(self.absent.subscribe().wait_for(is_removed).await);

        self.set(host.id(), Some(Absence::Spare));
        self.former.update(|former| former.union(HostSet::singleton(host.id())));
        host.replace_disk("the node was removed from the cluster, and runs nothing until it is added again")
    }

    fn absence(&self, node: HostId) -> Option<Absence> {
        self.absent.borrow().get(&node).copied()
    }

    /// Returns the next node to add or remove: one that is in doubt, or else a missing voter, or else a surplus member.
    fn next_peer(&self, nodes: HostSet, voters: HostSet) -> Option<HostId> {
        let is_in_doubt =
            |node: &HostId| matches!(self.absence(*node), Some(Absence::Leaving | Absence::Joining { .. }));
        let is_missing = |node: &HostId| self.absence(*node).is_some() && voters.contains(*node);
        let is_surplus = |node: &HostId| self.absence(*node).is_none() && !voters.contains(*node);

        let all = || nodes.iter();
        all()
            .find(is_in_doubt)
            .or_else(|| all().find(is_missing))
            .or_else(|| all().find(is_surplus))
    }

    /// Returns the step that changes the membership of `peer`, or `None` if it has yet to erase its data.
    fn step_for(&self, peer: HostId, adds_first: bool) -> Option<Step> {
        match self.absence(peer) {
            None | Some(Absence::Leaving) => Some(Step {
                command: REMOVE_MEMBER,
                during: Absence::Leaving,
                after: Some(Absence::Removed),
            }),
            Some(Absence::Spare | Absence::Joining { .. }) => Some(Step {
                command: ADD_MEMBER,
                during: Absence::Joining {
                    is_started: !adds_first,
                },
                after: None,
            }),
            Some(Absence::Removed) => None,
        }
    }

    /// Takes steps towards the requested voters until one fails. A step with an unknown outcome is completed first, so at
    /// most one node is ever in doubt. With `adds_first`, a node starts only once it has been added.
    pub(crate) async fn reconfigure(&self, request: ReconfigureRequest<'_>, adds_first: bool) -> ReconfigureResult {
        let node = request.node;
        let sim_state = request.client.sim_state();
        let nodes = sim_state.with_active_faults(|active| active.topology().member_nodes());

        while let Some(peer) = self.next_peer(nodes, request.change.members.voters) {
            // The command that adds or removes `peer` runs on `node`, which must be a member and remain one.
            let is_running = sim_state.with_active_faults(|active| active.process_state(node) == ProcessState::Running);
            let remains_member = node != peer && self.absence(node).is_none();
            if !remains_member || !is_running {
                return ReconfigureResult::Refused { hint: None };
            }
            let Some(step) = self.step_for(peer, adds_first) else {
                // The peer has yet to erase its data.
                return ReconfigureResult::Refused { hint: None };
            };

            // If the command fails, the peer stays in this intermediate state.
            self.set(peer, Some(step.during));
            // There is no timeout here. A command that was still waiting on a paused node could undo a later step.
            let has_succeeded = sim_state
                .start_command(FaultSubject::Reconfigurations, node, step.command, peer)
                .await;
            if has_succeeded != Ok(true) {
                request.client.sleep(RETRY_DELAY).await;
                return ReconfigureResult::Unknown;
            }
            self.set(peer, step.after);
        }
        ReconfigureResult::Done
    }
}
