//! The pattern that assumes nothing about how a system may fail.
//!
//! Most failures in real systems need a few events in a specific order (Alquraan, Takruri, Alfatafta and Al-Kiswany, "An
//! Analysis of Network-Partitioning Failures in Cloud Systems", OSDI 2018), which independent faults rarely have. In a
//! sequence, each step therefore follows a reaction to the previous one, and favours the nodes that are involved in it.

use super::{FaultGuard, Steps};
use schism_faults::kinds::{FaultKind, FaultKindId, Hold, Latency, OneWay};
use schism_faults::schedule::Target;
use schism_faults::trigger::TriggerEvent;
use schism_trace::HostId;
use schism_trace::time::DurationExt;
use std::time::Duration;
use tiny_sort::stable::sort;

/// The range of the number of steps.
const STEPS: [u64; 2] = [2, 7];
/// The number of faults that may last from one step to the next.
const MAX_LASTING_FAULTS: usize = 2;
/// The longest wait between two steps, in failover times.
const MAX_WAIT_FAILOVERS: u32 = 2;
/// The time after which a sequence takes no more steps, in failover times.
const MAX_FAILOVERS: u32 = 4;
/// The last disk operation that a fault can select, counting from its start.
const MAX_DISK_OPERATION: u64 = 8;

/// What a step does to the faults.
enum Action {
    EndOldest,
    /// The leader fails just as the other nodes return.
    ReplaceAll,
    RunBrief,
    AddLasting,
}

/// What a sequence waits for between two steps.
enum Wait {
    Write,
    Request,
    Trigger(TriggerEvent),
    Time,
}

impl<'a> Steps<'a, '_> {
    /// Takes a few random steps. Each starts or ends faults, and then waits for a reaction.
    pub(super) async fn random_sequence(&mut self) -> Option<()> {
        let context = self.context;
        let deadline = context.now.get() + MAX_FAILOVERS * context.schedule.failover();
        // The active faults, oldest first. Removing one from the list ends it.
        let mut lasting = Vec::new();
        // The node that reacted to the previous step, or else that step's target.
        let mut involved = self.leader;

        for _ in 0..self.sampler.uniform_in(STEPS) {
            self.leader = context.sim_state.recorder().leader().unwrap_or(self.leader);
            let any_node = self.any_node();
            let node = self.sampler.choose(&[self.leader, involved, any_node]);
            let kind = self.any_kind()?;

            match self.sample_action(lasting.len()) {
                Action::EndOldest => drop(lasting.remove(0)),
                Action::ReplaceAll => lasting = vec![self.start(kind, self.leader)],
                Action::RunBrief => self.run_brief_fault(kind, node).await,
                Action::AddLasting => lasting.push(self.start(kind, node)),
            }
            if lasting.len() > MAX_LASTING_FAULTS {
                drop(lasting.remove(0));
            }

            // A fault lasts for at least a millisecond.
            context.sleep(Duration::from_millis(1)).await;
            involved = self.wait_for_anything(node).await.unwrap_or(node);
            if context.now.get() >= deadline {
                break;
            }
        }

        Some(())
    }

    /// Samples an action. If there is no fault to end or replace, one is added instead.
    fn sample_action(&mut self, active_faults: usize) -> Action {
        match self.sampler.uniform_between(1, 6) {
            1 | 2 if active_faults == 0 => Action::AddLasting,
            1 => Action::EndOldest,
            2 => Action::ReplaceAll,
            3 | 4 => Action::RunBrief,
            _ => Action::AddLasting,
        }
    }

    /// Starts a fault on `node` or on all nodes, and ends it within one failover time.
    async fn run_brief_fault(&mut self, kind: FaultKindId, node: HostId) {
        let context = self.context;

        // The faults of processes and disks often have a common cause.
        let is_common = self.sampler.one_in(2) && kind_has_one_node(kind);
        let nodes = if is_common {
            context.topology.node_ids().collect()
        } else {
            vec![node]
        };

        let mut faults = Vec::new();
        for node in nodes {
            faults.push(self.start(kind, node));
        }

        let duration_ms = self.sampler.log_uniform_in([1, context.schedule.failover_ms]);
        context.sleep(Duration::from_millis(duration_ms)).await;
        drop(faults);
    }

    /// Samples a kind of fault. Flapping and membership changes must be known before a run starts.
    pub(super) fn any_kind(&mut self) -> Option<FaultKindId> {
        let mut kinds = self.context.schedule.kinds.clone();
        kinds.retain(|kind| ![FaultKindId::Flapping, FaultKindId::Membership].contains(kind));
        if kinds.is_empty() {
            return None;
        }

        Some(self.sampler.choose(&kinds))
    }

    /// Starts a random fault of the kind `kind_id` that involves `node`.
    pub(super) fn start(&mut self, kind_id: FaultKindId, node: HostId) -> FaultGuard<'a> {
        let mut kind = FaultKind::sample(kind_id, self.sampler).with_target(&self.target(node));
        let own = vec![self.target(node)];
        let others = self.any_hosts_except(node);
        let max_delay_ms = (MAX_WAIT_FAILOVERS * self.context.schedule.failover()).whole_millis();
        let operation = self.sampler.log_uniform_in([1, MAX_DISK_OPERATION]);

        // Put a network fault between `node` and the others, and replace the sampled delays and disk operations.
        match &mut kind {
            FaultKind::Partition(partition) => partition.groups = vec![own, others],
            FaultKind::OneWay(one_way) => {
                let is_outgoing = self.sampler.one_in(2);
                *one_way = if is_outgoing {
                    OneWay { from: own, to: others }
                } else {
                    OneWay { from: others, to: own }
                };
            }
            FaultKind::Hold(hold) => *hold = Hold { a: own, b: others },
            FaultKind::Latency(latency) => {
                *latency = Latency {
                    a: own,
                    b: others,
                    extra_ms: self.sampler.log_uniform_in([1, max_delay_ms]),
                }
            }
            FaultKind::SlowDisk(disk) => disk.extra_ms = self.sampler.log_uniform_in([1, max_delay_ms]),
            FaultKind::DiskErrors(errors) => {
                let fails_once = !self.sampler.one_in(4);
                errors.at_operation = fails_once.then_some(operation);
            }
            FaultKind::PowerLoss(loss) => {
                let is_deferred = self.sampler.one_in(3);
                loss.at_operation = is_deferred.then_some(operation);
                loss.from_seek = false;
            }
            _ => {}
        }

        self.context.inject(kind)
    }

    /// Samples a non-empty set of the other nodes, or sometimes the client hosts.
    fn any_hosts_except(&mut self, node: HostId) -> Vec<Target> {
        let mut hosts = self.context.peers(node);
        if hosts.is_empty() || self.sampler.one_in(6) {
            hosts = self.context.topology.all_clients().iter().collect();
        } else if self.sampler.one_in(2) {
            self.sampler.shuffle(&mut hosts);
            let count = self.sampler.uniform_between(1, hosts.len() as u64);
            hosts.truncate(count as usize);
            sort(&mut hosts);
        }

        hosts.into_iter().map(|host| self.target(host)).collect()
    }

    /// Samples what to wait for. Only a trigger that has occurred before is selected.
    fn sample_wait(&mut self) -> Wait {
        let triggers = self.context.seen_triggers();
        match self.sampler.uniform_between(1, 10) {
            1..=4 => Wait::Write,
            5 => Wait::Request,
            6..=8 if !triggers.is_empty() => Wait::Trigger(self.sampler.choose(&triggers)),
            _ => Wait::Time,
        }
    }

    /// Waits for a random time or a random kind of event, and returns the node on which the event occurred.
    async fn wait_for_anything(&mut self, node: HostId) -> Option<HostId> {
        let context = self.context;
        let limit = MAX_WAIT_FAILOVERS * context.schedule.failover();

        match self.sample_wait() {
            Wait::Write => context.wait_for_write_ack_within(limit, None).await,
            Wait::Request => {
                context.wait_for_request(node).await?;
                Some(node)
            }
            Wait::Trigger(trigger) => {
                context
                    .wait_for_event(limit, |event| context.firing_node(trigger, event))
                    .await
            }
            Wait::Time => {
                let duration_ms = self.sampler.log_uniform_in([1, limit.whole_millis()]);
                context.sleep(Duration::from_millis(duration_ms)).await;
                None
            }
        }
    }
}

fn kind_has_one_node(kind: FaultKindId) -> bool {
    !kind.descriptor().family.affects_links()
}
