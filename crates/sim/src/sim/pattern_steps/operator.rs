//! The patterns for what only some systems declare: an operator's commands, and processes that have names.

use super::Steps;
use crate::fault::kinds::{Command, CrashProcess, FaultKindId, LeadershipTransfer, PauseProcess};
use crate::fault::schedule::FaultSubject;
use crate::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER, TRANSFER_LEADERSHIP};
use schism_trace::{EventKind, HostId};

/// The number of attempts to find nodes for which a command succeeds. Many commands apply only to some roles.
const MAX_ATTEMPTS: usize = 8;

impl Steps<'_, '_> {
    /// Exposes state that an operation with several steps keeps on one node only, or only in memory.
    pub(super) async fn fault_during_command(&mut self) -> Option<()> {
        let (context, failover_ms) = (self.context, self.context.schedule.failover_ms);
        let mut names = Vec::from_iter(context.sim_state.command_successes().into_keys());
        let is_excluded = |kind| context.schedule.excluded_kinds.contains(&kind);
        names.retain(|name| match name.as_str() {
            // A `membership` fault runs these, because the checks must know the members.
            ADD_MEMBER | REMOVE_MEMBER => false,
            TRANSFER_LEADERSHIP => !is_excluded(FaultKindId::LeadershipTransfer) && context.topology.node_count > 1,
            _ => !is_excluded(FaultKindId::Command),
        });
        if context.sim_state.command_successes().is_empty() {
            let reason = "fault_during_command has no effect: the system declares no commands";
            context
                .sim_state
                .report_ineffective_fault(FaultSubject::Pattern(FaultKindId::Command), reason);
        }
        self.sampler.shuffle(&mut names);
        let name = names.first()?;
        let mut duration_ms = None;
        for _ in 0..MAX_ATTEMPTS {
            let (start_ms, nodes) = (context.now_ms.get(), self.start_command(name).await?);
            let limit_ms = duration_ms.map_or(context.schedule.max_wait_ms, |ms| self.sampler.uniform_between(0, ms));
            match (self.command_result(nodes[0], limit_ms).await, duration_ms) {
                (Some(true), _) => duration_ms = Some(context.now_ms.get() - start_ms),
                (Some(false), _) => {}
                (None, None) => return None,
                (None, Some(_)) => {
                    let any_node = self.any_node();
                    let (node, kind) = (
                        self.sampler.choose(&[nodes[0], nodes[0], nodes[1], any_node]),
                        self.any_kind()?,
                    );
                    // A crash also ends the command, if that runs on the same node.
                    let kind = if is_excluded(FaultKindId::Crash) || self.sampler.one_in(2) {
                        kind
                    } else {
                        FaultKindId::Crash
                    };
                    let _fault = self.start(kind, node);
                    let is_brief = self.sampler.one_in(3);
                    self.sleep(if is_brief {
                        [1, failover_ms / 2 + 1]
                    } else {
                        [failover_ms, 2 * failover_ms]
                    })
                    .await;
                    return Some(());
                }
            }
        }
        None
    }

    /// Starts a command, and returns the node on which it runs and its peer.
    async fn start_command(&mut self, name: &str) -> Option<[HostId; 2]> {
        let context = self.context;
        let (leader, nodes) = (
            context.sim_state.recorder().leader(),
            context.sim_state.nodes_with_command(name),
        );
        let prefers_leader = name == TRANSFER_LEADERSHIP || self.sampler.one_in(3);
        let node = leader
            .filter(|leader| prefers_leader && nodes.contains(leader))
            .unwrap_or(self.sampler.choose(&nodes));
        let peer = Some(context.peers(node))
            .filter(|peers| !peers.is_empty())
            .map_or(node, |peers| self.sampler.choose(&peers));
        let _request = match name {
            TRANSFER_LEADERSHIP => context.inject(LeadershipTransfer {
                target: self.target(peer),
            }),
            _ => context.inject(Command {
                name: name.to_owned(),
                target: self.target(node),
                peer: Some(self.target(peer)),
            }),
        };
        let has_started =
            |event: &schism_trace::Event| (event.kind == EventKind::CommandStart).then_some([event.host, peer]);
        context.event(context.schedule.failover_ms, has_started).await
    }

    /// Waits for at most `limit_ms` until a command ends on `node`, and returns whether it has succeeded.
    async fn command_result(&self, node: HostId, limit_ms: u64) -> Option<bool> {
        self.context
            .event(limit_ms, |event| match event.kind {
                EventKind::CommandEnd { succeeded } if event.host == node => Some(succeeded),
                _ => None,
            })
            .await
    }

    /// Exposes a server that keeps serving although the agent that would demote it has failed.
    pub(super) async fn process_outage(&mut self) -> Option<()> {
        let (context, leader) = (self.context, self.leader);
        let mut processes = context.sim_state.process_names();
        if processes.is_empty() {
            let reason = "process_outage has no effect: no process has a `name`";
            context
                .sim_state
                .report_ineffective_fault(FaultSubject::Pattern(FaultKindId::CrashProcess), reason);
        }
        self.sampler.shuffle(&mut processes);
        let on_leader = processes
            .iter()
            .find(|(node, _)| *node == leader)
            .filter(|_| !self.sampler.one_in(4));
        let (node, process) = on_leader.or(processes.first())?.clone();
        let _outage = match self.sampler.one_in(2) {
            true => context.inject(CrashProcess {
                target: self.target(node),
                process,
            }),
            false => context.inject(PauseProcess {
                target: self.target(node),
                process,
            }),
        };
        if node == leader {
            context.new_leader(leader).await;
        }
        self.sleep([context.schedule.failover_ms / 4, context.schedule.failover_ms])
            .await;
        Some(())
    }
}
