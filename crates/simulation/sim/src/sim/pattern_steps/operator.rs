//! The patterns for what only some systems declare: an operator's commands, and processes that have names.

use super::Steps;
use crate::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER, TRANSFER_LEADERSHIP};
use schism_faults::kinds::{Command, CrashProcess, FaultKindId, LeadershipTransfer, PauseProcess};
use schism_faults::schedule::FaultSubject;
use schism_trace::time::DurationExt;
use schism_trace::{Event, EventKind, HostId};
use std::time::Duration;

/// The number of attempts to find nodes for which a command succeeds. Many commands apply only to some roles.
const MAX_ATTEMPTS: usize = 8;

/// A command that has started.
struct RunningCommand {
    node: HostId,
    peer: HostId,
}

impl Steps<'_, '_> {
    /// Exposes state that an operation with several steps keeps on one node only, or only in memory.
    pub(super) async fn fault_during_command(&mut self) -> Option<()> {
        let context = self.context;
        let name = self.choose_command()?;

        // An undisturbed run shows how long the command takes. A later run is disturbed at a random point of that time.
        let mut measured_duration: Option<Duration> = None;
        for _ in 0..MAX_ATTEMPTS {
            let start = context.now.get();
            let command = self.start_command(&name).await?;
            let limit = match measured_duration {
                Some(duration) => self.sampler.duration_in([0, duration.whole_millis()]),
                None => context.schedule.max_wait(),
            };

            let result = self.wait_for_command_result(command.node, limit).await;
            let Some(succeeded) = result else {
                let is_at_chosen_point = measured_duration.is_some();
                if is_at_chosen_point {
                    return self.disturb(command).await;
                }
                // Even an undisturbed run does not finish in time.
                return None;
            };
            if succeeded {
                measured_duration = Some(context.now.get() - start);
            }
        }

        None
    }

    /// Samples one of the system's commands that this pattern may run.
    fn choose_command(&mut self) -> Option<String> {
        let context = self.context;
        let mut names: Vec<String> = context.sim_state.command_successes().into_keys().collect();
        if names.is_empty() {
            let reason = "fault_during_command has no effect: the system declares no commands";
            context
                .sim_state
                .report_ineffective_fault(FaultSubject::Pattern(FaultKindId::Command), reason);
        }

        let is_excluded = |kind| context.schedule.excluded_kinds.contains(&kind);
        names.retain(|name| match name.as_str() {
            // A `membership` fault runs these, because the checks must know the members.
            ADD_MEMBER | REMOVE_MEMBER => false,
            TRANSFER_LEADERSHIP => {
                !is_excluded(FaultKindId::LeadershipTransfer) && context.topology.member_nodes().len() > 1
            }
            _ => !is_excluded(FaultKindId::Command),
        });

        self.sampler.shuffle(&mut names);
        names.into_iter().next()
    }

    /// Injects a fault while `command` is in progress, most often on its own node.
    async fn disturb(&mut self, command: RunningCommand) -> Option<()> {
        let schedule = &self.context.schedule;
        let any_node = self.any_node();
        let node = self
            .sampler
            .choose(&[command.node, command.node, command.peer, any_node]);
        let sampled_kind = self.any_kind()?;

        // Half of the faults become crashes, if allowed. A crash also ends the command, if that runs on the same node.
        let allows_crashes = !schedule.excluded_kinds.contains(&FaultKindId::Crash);
        let becomes_crash = allows_crashes && !self.sampler.one_in(2);
        let kind = if becomes_crash {
            FaultKindId::Crash
        } else {
            sampled_kind
        };
        let _fault = self.start(kind, node);

        let is_brief = self.sampler.one_in(3);
        let range_ms = if is_brief {
            [1, schedule.failover_ms / 2 + 1]
        } else {
            [schedule.failover_ms, 2 * schedule.failover_ms]
        };
        self.sleep_random(range_ms).await;
        Some(())
    }

    /// Requests a command on a random node that accepts it, and waits until the command starts.
    async fn start_command(&mut self, name: &str) -> Option<RunningCommand> {
        let context = self.context;
        let nodes = context.sim_state.nodes_with_command(name);

        let prefers_leader = name == TRANSFER_LEADERSHIP || self.sampler.one_in(3);
        let any_node = self.sampler.choose(&nodes);
        let node = match context.sim_state.recorder().leader() {
            Some(leader) if prefers_leader && nodes.contains(&leader) => leader,
            _ => any_node,
        };

        let peers = context.other_members(node);
        let peer = if peers.is_empty() {
            node
        } else {
            self.sampler.choose(&peers)
        };

        let _request = match name {
            TRANSFER_LEADERSHIP => context.inject(LeadershipTransfer {
                target: self.target(peer),
            }),
            _ => {
                let mut command = Command::new(name, self.target(node));
                command.peer = Some(self.target(peer));
                context.inject(command)
            }
        };

        let is_start = |event: &Event| event.kind == EventKind::CommandStart;
        let started_on = context.wait_for_match(context.schedule.failover(), is_start).await?;
        Some(RunningCommand { node: started_on, peer })
    }

    /// Waits for at most `limit` until a command ends on `node`, and returns whether it has succeeded.
    async fn wait_for_command_result(&self, node: HostId, limit: Duration) -> Option<bool> {
        self.context
            .wait_for_event(limit, |event| match event.kind {
                EventKind::CommandEnd { succeeded } if event.host == node => Some(succeeded),
                _ => None,
            })
            .await
    }

    /// Exposes a server that keeps serving although the agent that would demote it has failed.
    pub(super) async fn process_outage(&mut self) -> Option<()> {
        let (node, process) = self.choose_process()?;
        let target = self.target(node);
        let _outage = if self.sampler.one_in(2) {
            self.context.inject(CrashProcess { target, process })
        } else {
            self.context.inject(PauseProcess { target, process })
        };

        if node == self.leader {
            self.context.wait_for_new_leader(self.leader).await;
        }

        let failover_ms = self.context.schedule.failover_ms;
        self.sleep_random([failover_ms / 4, failover_ms]).await;
        Some(())
    }

    /// Samples a named process, usually one of the leader.
    fn choose_process(&mut self) -> Option<(HostId, String)> {
        let context = self.context;
        let mut processes = context.sim_state.process_names();
        if processes.is_empty() {
            let reason = "process_outage has no effect: no process has a `name`";
            context
                .sim_state
                .report_ineffective_fault(FaultSubject::Pattern(FaultKindId::CrashProcess), reason);
        }

        self.sampler.shuffle(&mut processes);
        if let Some(on_leader) = processes.iter().find(|(node, _)| *node == self.leader) {
            let prefers_leader = !self.sampler.one_in(4);
            if prefers_leader {
                return Some(on_leader.clone());
            }
        }

        processes.into_iter().next()
    }
}
